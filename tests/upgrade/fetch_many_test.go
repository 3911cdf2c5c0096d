package upgrade_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/nodeproc"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	embedded "github.com/warmlog/warmlog/node"
)

// A slave ends the connection for fetches if more requests are open than it allows.
func TestNewGroupReadsManyQueuesFromASlaveOfLastRelease(t *testing.T) {
	t.Parallel()
	const segment, queues, count = 64 << 10, 200, 4
	o := embedded.Options{ClientAddress: "master"}
	o.Replication.Listen, o.Store.SegmentSize = testport.Address(t), segment
	c := embeddedConfig(t)
	c.Listen, c.Master = testport.Address(t), o.Replication.Listen
	slave := lastRelease.embed(t, c)
	master, err := embedded.Open(t.Context(), t.TempDir(), o)
	storetest.Must(t, err)
	defer master.Close()
	waitfor.True(t, "the slave", func() bool { return len(master.Status().Others) > 0 })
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

	waitfor.True(t, "the source", func() bool { return len(master.Status().Sources) == 1 })
	next, left := make([]int64, queues), queues*count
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
	if cold := master.Store().Stats().Cold; cold.FetchedBytes == 0 || cold.FetchFailures > 0 {
		t.Errorf("the connection for fetches has ended, or was not used: %+v", cold)
	}
}

func TestMasterOfLastReleaseFetchesFromASlave(t *testing.T) {
	t.Parallel()
	c, s := embeddedConfig(t), embeddedConfig(t)
	c.Listen, c.Acks, c.MaxBytes = testport.Address(t), 1, 128<<10
	s.Listen, s.Master = testport.Address(t), c.Listen
	master := lastRelease.embed(t, c)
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
