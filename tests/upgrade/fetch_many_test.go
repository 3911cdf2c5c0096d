package upgrade_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/base/private"
	"github.com/warmlog/warmlog/internal/node/router"
	"github.com/warmlog/warmlog/internal/testing/nodeproc"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	embedded "github.com/warmlog/warmlog/node"
)

// A slave of 0.5 ends the connection for fetches if more than 16 requests are open.
func TestNewGroupReadsManyQueuesFromASlaveOfARelease(t *testing.T) {
	t.Parallel()
	eachOf(t, []release{release05, lastRelease}, readManyQueuesFrom)
}

func readManyQueuesFrom(t *testing.T, old release) {
	const segment, queues, count = 64 << 10, 200, 4
	o := embedded.Options{ClientAddress: "master"}
	o.Replication.Listen, o.Store.SegmentSize = testport.Address(t), segment
	c := embeddedConfig(t)
	c.Listen, c.Master = testport.Address(t), o.Replication.Listen
	slave := old.embed(t, c)
	master, err := embedded.Open(t.Context(), t.TempDir(), o)
	storetest.Must(t, err)
	defer master.Close()
	waitfor.True(t, "the slave", func() bool {
		return len(router.ViewOf(master).Router.Known()) > 0 &&
			private.Of(master.Replication()).Supplier(c.Listen) != nil
	})
	for i := range queues * count {
		_, err := master.Append(t.Context(), storetest.Message("orders", int32(i%queues), int64(i/queues), 1024))
		storetest.Must(t, err)
	}
	waitfor.True(t, "the copy", func() bool {
		copied, err := slave.Read("orders", queues-1)
		return err == nil && copied.End() == count
	})
	storetest.Must(t, master.Store().SetRetention(warmlog.Retention{MaxBytes: 2 * segment, Interval: time.Hour}))
	_, err = master.Store().Retain(t.Context())
	storetest.Must(t, err)

	supplier, next, left := private.Of(master.Replication()).Supplier(c.Listen), make([]int64, queues), queues*count
	errDone := errors.New("all messages are read")
	handle := func(records []message.View) error {
		for i := range records {
			queue := records[i].QueueID()
			if err := storetest.Check(&records[i], "orders", queue, next[queue]); err != nil {
				return err
			}
			next[queue]++
		}
		if left -= len(records); left == 0 {
			return errDone
		}
		return nil
	}
	waitfor.Call(t, "the reader", func(ctx context.Context) error {
		err := master.Consume(ctx, embedded.ConsumeOptions{Topic: "orders", Group: "billing"}, handle)
		if errors.Is(err, errDone) {
			return nil
		}
		return err
	})
	if private.Of(master.Replication()).Supplier(c.Listen) != supplier ||
		master.Store().Stats().Cold.FetchedBytes == 0 {
		t.Error("the connection for fetches has ended, or was not used")
	}
}

func TestMasterOfAReleaseFetchesFromASlave(t *testing.T) {
	t.Parallel()
	eachOf(t, []release{release05, lastRelease}, fetchAtMasterOf)
}

func fetchAtMasterOf(t *testing.T, old release) {
	c, s := embeddedConfig(t), embeddedConfig(t)
	c.Listen, c.Acks, c.MaxBytes = testport.Address(t), 1, 128<<10
	s.Listen, s.Master = testport.Address(t), c.Listen
	master := old.embed(t, c)
	master.AwaitLeading(today.embed(t, s))
	for range 8 {
		storetest.Must(t, master.Append(nodeproc.Message{Topic: "orders", Body: strings.Repeat("x", 40<<10)}))
	}
	waitfor.True(t, "retention", func() bool {
		start, err := master.LogStart()
		return err == nil && start > 0
	})
	waitfor.State(t, "the first message", func() (nodeproc.Batch, bool) {
		b, err := master.Pull("orders", "billing", 0, 1)
		return b, err == nil && b.First == 0 && len(b.Bodies) == 1
	})
}
