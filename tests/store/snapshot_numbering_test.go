package store_test

import (
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/store/snapshot"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/pagecache"
)

// The queues are copied before the log. In between, retention deletes a segment with messages that they lack.
func TestSnapshotKeepsTheNumberingOfMessagesDeletedDuringIt(t *testing.T) {
	t.Parallel()
	s, dir := storetest.Create(t, t.TempDir(), trimOptions()), filepath.Join(t.TempDir(), "snapshot")
	addKeyed(t, s, "orders", 0, 5)
	must(t, s.Checkpoint(t.Context()))
	addKeyed(t, s, "orders", 5, 5)
	addKeyed(t, s, "filler", 0, 50)
	files, calls := mapfile.NewCache(16), 0
	files.SetProber(func() *pagecache.Prober { return pagecache.NewProber(s.Dir()) })
	must(t, snapshot.Take(t.Context(), snapshot.Source{
		Paths: layout.Store(s.Dir()), Files: files,
		Log: func() (low, end, segmentSize int64, err error) {
			if calls++; calls == 2 {
				must(t, s.Trim(t.Context(), "orders", 0, 10))
				must(t, s.Trim(t.Context(), "filler", 0, 50))
				if retain(t, s) == 0 {
					t.Error("no segment was deleted")
				}
			}
			low, end = s.Bounds()
			return low, end, trimSegment, nil
		},
		Recover: func(dir string) (int64, error) {
			copied := storetest.Create(t, dir, warmlog.Options{SegmentSize: trimSegment, PauseRetention: true})
			_, end := copied.Bounds()
			return end, copied.Close()
		},
		Compare: func(_, _ layout.Store) error { return nil },
	}, dir))
	hasBounds(t, storetest.Create(t, dir, trimOptions()), "orders", 0, 10, 10)
}
