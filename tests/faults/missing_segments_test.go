package faults_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/offline"
)

// Segments in the middle of the log were deleted by hand. The log then begins after the last gap.
func TestMissingSegments(t *testing.T) {
	const size, segments = 8 << 10, 12
	holes := map[string]struct {
		deleted []int64 // segments
		begin   int64   // first segment of the log now
		end     int64   // end of the last segment with records
	}{
		"one":                            {[]int64{5}, 6, segments},
		"two in a row":                   {[]int64{5, 6}, 7, segments},
		"two apart":                      {[]int64{3, 8}, 9, segments},
		"the second":                     {[]int64{1}, 2, segments},
		"the second-last with records":   {[]int64{segments - 2}, segments - 1, segments},
		"the last with records":          {[]int64{segments - 1}, 0, segments - 1},
		"the last and one before":        {[]int64{4, segments - 1}, 5, segments - 1},
		"the two last with records":      {[]int64{segments - 2, segments - 1}, 0, segments - 2},
		"the head and one in the middle": {[]int64{0, 1, 6}, 7, segments},
	}
	storetest.Each(t, modes, func(t *testing.T, leave func(*storetest.Store)) {
		for name, hole := range holes {
			t.Run(name, func(t *testing.T) {
				s := storetest.New(t, t.TempDir(), storetest.Options{SegmentSize: size, QueueFileSize: 400, Premake: true}) // the segment after the last one exists in advance
				s.Fill("early", 1, 2*size)
				s.Fill("orders", 3, segments*size-100)
				leave(s)
				named := "" // the first missing file of the last gap
				for i, seg := range hole.deleted {
					path, _ := s.Segment(seg * size)
					must(t, os.Remove(path))
					if i == 0 || seg != hole.deleted[i-1]+1 {
						named = path
					}
				}
				checkHole(t, s, hole.begin*size, hole.end*size, named)
			})
		}
	})
}

func checkHole(t *testing.T, s *storetest.Store, begin, end int64, missing string) {
	var left []storetest.Record
	for _, r := range s.All {
		if r.Offset >= begin && r.Offset < end {
			left = append(left, r)
		}
	}
	if _, err := warmlog.Open(s.Dir(), warmlog.Options{ReadOnly: true, RefuseHoles: true}); !errors.Is(err, layout.ErrHole) || !isCorruptionAt(err, missing, 0) {
		t.Errorf("RefuseHoles: %v, want %s named", err, missing)
	}
	store := storetest.Open(t, s.Dir(), warmlog.Options{})
	if !mentions(store.Notes(), missing) {
		t.Errorf("no note about %s: %q", missing, store.Notes())
	}
	if low, high := store.Bounds(); low != begin || high < left[len(left)-1].End() || high > end {
		t.Errorf("log from %d to %d, want %d to %d at most", low, high, begin, end)
	}
	for _, info := range store.Segments() {
		if info.From < begin || info.From >= end+8<<10 {
			t.Errorf("segment %+v is outside of [%d, %d)", info, begin, end)
		}
	}
	v, err := offline.Verify(context.Background(), store, nil, func(*message.CorruptionError) {})
	must(t, err)
	if !mentions(v.Notes, missing) {
		t.Errorf("verify does not report %s: %q", missing, v.Notes)
	}
	n := 0
	for v, err := range store.Records(context.Background(), 0) {
		must(t, err)
		if n >= len(left) || v.PhysicalOffset() != left[n].Offset {
			t.Fatalf("record %d of %d at %d", n, len(left), v.PhysicalOffset())
		}
		n++
	}
	if n != len(left) {
		t.Errorf("%d records, want %d", n, len(left))
	}
	var b getmessage.Batch
	defer b.Release()
	ctx := context.Background()
	for _, q := range []queueID{{"orders", 0}, {"orders", 1}, {"orders", 2}, {"early", 0}} {
		all := s.Of(q.topic, q.id)
		var want []int64
		low := int64(len(all)) // the next offset, if the queue has no message left
		for _, r := range all {
			if r.Offset >= begin && r.Offset < end {
				low = min(low, r.QueueOffset)
				want = append(want, r.QueueOffset)
			}
		}
		// Any offset below is corrected to the first remaining message in one step.
		for _, from := range []int64{0, low / 2, low - 1} {
			if from < 0 || from >= low {
				continue
			}
			must(t, store.Get(ctx, &getmessage.Request{Topic: q.topic, QueueID: q.id, Offset: from}, &b))
			if b.Status != getmessage.OffsetTooSmall || b.NextOffset != low || b.MinOffset != low {
				t.Errorf("%s/%d at %d: %v, next %d, min %d; want %d", q.topic, q.id, from, b.Status, b.NextOffset, b.MinOffset, low)
			}
		}
		if got := storetest.Drain(t, store, q.topic, q.id, low); fmt.Sprint(got.Offsets) != fmt.Sprint(want) || len(got.Corrupt) > 0 {
			t.Errorf("%s/%d: %v, want %v; corrupt %v", q.topic, q.id, storetest.Short(got.Offsets), storetest.Short(want), got.Corrupt)
		}
	}
}
