package broker_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

func TestTrimConsumedRespectsAConsumerFromBeforeAKill(t *testing.T) {
	storetest.Each(t, map[string]bool{"alone": false, "beside other readers": true}, func(t *testing.T, others bool) {
		var readers map[string]int64
		if others {
			readers = map[string]int64{"export": 4}
		}
		killed := killAfterAJoin(t, readers)
		retainsOrdersFrom(t, killed, 0)
		c := connect(t, killed)
		c.consumer("new", "Orders")
		c.commit("new", "Orders", 0, 2)
		retainsOrdersFrom(t, killed, 2)
	})
}

func TestDeletionEndsAGroupWhoseSettingsAKillHasLost(t *testing.T) {
	killed := killAfterAJoin(t, nil)
	c := connect(t, killed)
	c.succeeds(c.ask(remoting.DeleteGroup, "", "groupName", "new"))
	retainsOrdersFrom(t, killed, 5)
}

// killAfterAJoin returns a broker that was killed just after the group "new" has joined "billing", which has consumed
// all 5 messages. Only the log has the new group: the files of groups and offsets are saved in the background.
func killAfterAJoin(t *testing.T, otherReaders map[string]int64) *broker.Broker {
	var o broker.Options
	o.Store.Retention = warmlog.Retention{TrimConsumed: []string{"Orders"}, Interval: time.Hour}
	b := open(t, broker.Options{Store: storetest.ManualRetention(o.Store)})
	c := connect(t, b)
	for range 5 {
		c.send("Orders", 0, "order")
	}
	c.succeeds(c.setRetries("billing", 3))
	c.commit("billing", "Orders", 0, 5)
	before := storetest.CopyRunning(t, filepath.Join(b.Store().Dir(), "config"))
	c.consumer("new", "Orders")
	c.do(brokertest.Committed("new", "Orders", 0))

	o.Dir = storetest.CopyRunning(t, b.Store().Dir())
	must(t, os.RemoveAll(filepath.Join(o.Dir, "config")))
	must(t, os.Rename(before, filepath.Join(o.Dir, "config")))
	if otherReaders != nil {
		o.Store.Retention.Readers = storetest.StuckAt("Orders", 0, otherReaders)
	}
	return open(t, o)
}

// retainsOrdersFrom applies retention, and checks the first offset of queue 0 of Orders.
func retainsOrdersFrom(t *testing.T, b *broker.Broker, want int64) {
	t.Helper()
	_, err := b.Store().Retain(t.Context())
	must(t, err)
	if first, _, err := b.Store().QueueBounds(t.Context(), "Orders", 0); first != want || err != nil {
		t.Fatalf("the queue begins at %d, want %d: %v", first, want, err)
	}
}
