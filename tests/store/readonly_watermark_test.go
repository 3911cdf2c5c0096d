package store_test

import (
	"bytes"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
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
	must(t, parts.Of(s).SetVisibleLimit(s.Stats().Written))
	ends := withKeys(t, s, 2, 12)
	storetest.Whole(t, follower, "orders", 0, 2)
	shows(s.Dir(), 2)

	must(t, parts.Of(s).SetVisibleLimit(ends[1]-1))
	storetest.Whole(t, follower, "orders", 0, 3)
	shows(storetest.CopyRunning(t, s.Dir()), 3) // killed
	must(t, s.Close())
	shows(s.Dir(), 3)
	must(t, parts.Of(follower).IgnoreWatermark(t.Context()))
	storetest.Whole(t, follower, "orders", 0, 14)

	// A RocketMQ broker knows no limit. It has taken the store over once the checkpoint is its own.
	path := layout.Store(s.Dir()).Checkpoint()
	checkpoint, err := layout.ReadCheckpoint(path)
	must(t, err)
	checkpoint.PhysicTime++
	must(t, layout.WriteCheckpoint(path, checkpoint))
	storetest.Whole(t, storetest.Open(t, s.Dir(), warmlog.Options{}), "orders", 0, 14)
}

func TestReadOnlyStoreWaitsForSyncOfFlushedWriter(t *testing.T) {
	t.Parallel()
	l := newBatchLog(t)
	o := batchOptions(getmessage.Slave)
	o.Durability = warmlog.Flushed
	s := l.slave(t, o, l.end)
	must(t, parts.Of(s).Truncate(t.Context(), 0)) // lowers the durable offset
	first := l.cuts[0] / beforeBatch
	must(t, parts.Of(s).AppendRaw(t.Context(), 0, l.bytes(t, 0, first)))
	follower := storetest.Open(t, s.Dir(), warmlog.Options{})

	second := l.bytes(t, first, l.cuts[0])
	var killed string
	// The writer zero-fills the rest of its segment once, in the background, and can thereby erase the record.
	waitfor.True(t, "the record stays in the log", func() bool {
		writeLog(t, s.Dir(), first, second) // as between the write and the sync
		storetest.Whole(t, follower, "orders", 0, 1)
		storetest.Whole(t, storetest.Open(t, s.Dir(), warmlog.Options{}), "orders", 0, 1)
		killed = storetest.CopyRunning(t, s.Dir())
		segment := filepath.Join(layout.Store(killed).CommitLog(), layout.FileName(0))
		return bytes.Equal(storetest.ReadAt(t, segment, first, len(second)), second)
	})
	// After a kill, the next writer keeps the record.
	storetest.Whole(t, storetest.Open(t, killed, warmlog.Options{}), "orders", 0, 2)

	must(t, parts.Of(s).AppendRaw(t.Context(), first, second))
	storetest.Whole(t, follower, "orders", 0, 2)
}
