package broker_test

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

func TestTrimConsumedRespectsAConsumerFromBeforeAKill(t *testing.T) {
	storetest.Each(t, map[string]bool{"alone": false, "beside other readers": true}, trimAfterAKill)
}

func trimAfterAKill(t *testing.T, hasReaders bool) {
	var o broker.Options
	o.Store.Retention = warmlog.Retention{TrimConsumed: []string{"Orders"}, Interval: time.Hour}
	if hasReaders {
		o.Store.Retention.Readers = storetest.StuckAt("Orders", 0, map[string]int64{"export": 4})
	}
	b := open(t, o)
	c := connect(t, b)
	for range 5 {
		c.send("Orders", 0, "order")
	}
	c.consumer("billing", "Orders")
	c.commit("billing", "Orders", 0, 5)
	c.consumer("new", "Orders")
	c.ask(remoting.QueryConsumerOffset, "", "consumerGroup", "new", "topic", "Orders", "queueId", 0)

	o.Dir = storetest.CopyRunning(t, b.Store().Dir())
	killed := open(t, o)
	retainsFrom := func(want int64) {
		t.Helper()
		_, err := killed.Store().Retain(t.Context())
		must(t, err)
		if first, _, err := killed.Store().QueueBounds(t.Context(), "Orders", 0); first != want || err != nil {
			t.Fatalf("the queue begins at %d, want %d: %v", first, want, err)
		}
	}
	retainsFrom(0)
	connect(t, killed).commit("new", "Orders", 0, 2)
	retainsFrom(2)
}
