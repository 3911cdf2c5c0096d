package store_test

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// Another engine flushes at second 310, appends to a new queue at second 500, has its clock set back, and is killed.
func TestAdoptionAfterTheClockWasSetBack(t *testing.T) {
	t.Parallel()
	const segment, stepped = 1 << 14, 1
	for name, firstSeconds := range map[string][]int64{ // of the segments
		"a segment begins after the flush":   {100, 500, 150, 160, 400},
		"the first times fall":               {100, 200, 150, 160, 400},
		"the log ends before its last flush": {100, 120, 150, 160, 170},
	} {
		t.Run(name, func(t *testing.T) {
			at := func(second int64) int64 { return time.Unix(1_800_000_000+second, 0).UnixMilli() }
			made := storetest.New(t, t.TempDir(), storetest.Options{SegmentSize: segment, QueueFileSize: 2000})
			for i, second := range firstSeconds {
				made.Time = at(second)
				made.Add("orders", 0, segment*2/3)
				if i == stepped {
					made.Time = at(500)
					made.Add("once", 0, 10)
				}
			}
			made.Close()
			paths := layout.Store(made.Dir())
			flushed := layout.Checkpoint{PhysicTime: at(310), LogicsTime: at(310)}
			must(t, layout.WriteCheckpoint(paths.Checkpoint(), flushed))
			must(t, layout.CreateAbort(paths.Abort()))
			removeAll(t, filepath.Join(paths.ConsumeQueue(), "once"))
			o := warmlog.Options{SegmentSize: segment, CheckBytes: segment}
			reader := storetest.Open(t, made.Dir(), o)
			if end, err := reader.QueueEnd(t.Context(), "once", 0); end != 1 {
				t.Errorf("read-only: the queue ends at %d: %v", end, err)
			}
			if end, err := storetest.Create(t, made.Dir(), o).QueueEnd(t.Context(), "once", 0); end != 1 {
				t.Errorf("adopted: the queue ends at %d: %v", end, err)
			}
		})
	}
}
