package replication_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/replication"
)

// The master rolls a nearly empty segment. Its slave follows, expires the segment, too, and keeps the numbering of its
// queues when it reconnects without a record.
func TestSlaveFollowsRolledSegments(t *testing.T) {
	for protocol, size := range map[replication.Protocol]int64{0: 1 << 30, replication.RocketMQ: 16 << 20} {
		var hours atomic.Int64
		began, o := time.Now(), storeOptions
		o.Clock = func() time.Time { return began.Add(time.Duration(hours.Load()) * time.Hour) }
		o.SegmentSize, o.Retention.MaxAge, o.Retention.Interval = size, time.Hour, time.Hour
		dir, slaveDir := t.TempDir(), t.TempDir()
		master := startOn(t, dir, openWith(t, dir, o), masterOptions(replication.Options{}))
		awaitReady(t, master)
		follow := slaveOf(master, "slave")
		follow.Protocol = protocol
		slave := startOn(t, slaveDir, openWith(t, slaveDir, o), follow)
		retain := func(e *end) int64 {
			_, err := e.store.Retain(t.Context())
			must(t, err)
			return parts.Of(e.store).Ends().Min
		}
		storetest.Append(t, master.store, "quiet", 0, 0, 5)
		caughtUp(t, slave, master)
		hours.Add(2)
		if retain(slave) != 0 || retain(master) != 0 || len(master.store.Segments()) != 2 {
			t.Fatalf("the master has %v, the slave %v", master.store.Segments(), slave.store.Segments())
		}
		caughtUp(t, slave, master)
		if n := slave.node.Status().Master.Bytes; protocol != replication.RocketMQ && n > 1<<20 {
			t.Errorf("the slave has received %d bytes", n)
		}
		storetest.Await(t, "both have deleted the segment", func() bool {
			if hours.Load() < 1000 && parts.Of(slave.store).Ends().Visible == size {
				hours.Add(1)
			}
			return retain(master) == size && retain(slave) == size
		})
		slave.stop()
		slave = startOn(t, slaveDir, openWith(t, slaveDir, o), follow)
		master.fill(0, 3)
		caughtUp(t, slave, master)
		if low, high, err := slave.store.QueueBounds(t.Context(), "quiet", 0); low != 5 || high != 5 {
			t.Errorf("the queue has the bounds %d and %d: %v", low, high, err)
		}
	}
}
