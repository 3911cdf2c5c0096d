package store_test

import (
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/layout"
	"github.com/warmlog/warmlog/internal/storetest"
)

func TestReadOnlyStoreKeepsToHighWatermark(t *testing.T) {
	t.Parallel()
	shows := func(dir string, n int64) {
		t.Helper()
		storetest.Whole(t, storetest.Open(t, dir, warmlog.Options{}), "orders", 0, n)
		storetest.Whole(t, storetest.Open(t, dir, warmlog.Options{CheckBytes: 1}), "orders", 0, n)
	}
	s := storetest.Create(t, t.TempDir(), warmlog.Options{SegmentSize: 4096})
	withKeys(t, s, 0, 2)
	follower := storetest.Open(t, s.Dir(), warmlog.Options{})
	must(t, s.Replica().SetVisibleLimit(s.Stats().Written))
	ends := withKeys(t, s, 2, 12)
	storetest.Whole(t, follower, "orders", 0, 2)
	shows(s.Dir(), 2)

	must(t, s.Replica().SetVisibleLimit(ends[1]-1))
	storetest.Whole(t, follower, "orders", 0, 3)
	shows(copyOf(t, s.Dir()), 3) // killed
	must(t, s.Close())
	shows(s.Dir(), 3)

	// A RocketMQ broker knows no limit. It has taken the store over once the checkpoint is its own.
	path := layout.Store(s.Dir()).Checkpoint()
	checkpoint, err := layout.ReadCheckpoint(path)
	must(t, err)
	checkpoint.PhysicTime++
	must(t, layout.WriteCheckpoint(path, checkpoint))
	storetest.Whole(t, storetest.Open(t, s.Dir(), warmlog.Options{}), "orders", 0, 14)
}
