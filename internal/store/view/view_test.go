package view_test

import (
	"slices"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/view"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// tests/readers has the methods that the store passes on. These tests have those that only other packages call.

const (
	topic       = "orders"
	segmentSize = 1 << 16
)

// newQueue returns a queue of six messages, and their physical offsets followed by the end of the log.
func newQueue(t *testing.T) (s *warmlog.Store, q view.Queue, places []int64) {
	s = storetest.Create(t, t.TempDir(), warmlog.Options{SegmentSize: segmentSize})
	places = []int64{0}
	for off := range int64(6) {
		storetest.Append(t, s, topic, 0, off, 1)
		places = append(places, s.Stats().Written)
	}
	q, _ = parts.Of(s).Queues.Find(topic, 0)
	return s, q, places
}

func TestTrimRaisesOffsetsButNotTheNumbering(t *testing.T) {
	s, q, places := newQueue(t)
	ctx, began := t.Context(), q.Generation()
	storetest.Must(t, s.Trim(ctx, topic, 0, 2))
	for i, physical := range places {
		off := int64(i)
		if got, err := q.OffsetAt(ctx, physical); err != nil || got != max(off, 2) {
			t.Errorf("OffsetAt message %d: %d, %v", off, got, err)
		}
		if got, err := q.NumberAt(physical); err != nil || got != off {
			t.Errorf("NumberAt message %d: %d, %v", off, got, err)
		}
	}
	if point, err := q.TrimPoint(ctx); err != nil || point != places[2] || began.Ended() {
		t.Errorf("trim point %d, want %d in the same generation; error: %v", point, places[2], err)
	}
}

func TestRemovedRecordsAreThoseBelowTrimPointOrTombstone(t *testing.T) {
	s, q, _ := newQueue(t)
	ctx, all, began := t.Context(), parts.Of(s).Queues, q.Generation()
	removes := func(want ...bool) {
		t.Helper()
		var got []bool
		for v, err := range s.Records(ctx, 0) {
			if storetest.Must(t, err); string(v.Topic()) == topic {
				isRemoved, err := all.IsRemoved(ctx, v)
				storetest.Must(t, err)
				got = append(got, isRemoved)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("removed: %v, want %v", got, want)
		}
	}
	storetest.Must(t, s.Trim(ctx, topic, 0, 2))
	removes(true, true, false, false, false, false)

	storetest.Must(t, s.DeleteTopic(ctx, topic))
	if q, ok := all.Lookup(topic, 0); !ok || !began.Ended() || len(all.IDs(topic)) > 0 {
		t.Errorf("after the deletion: found: %v, queues: %v", ok, all.IDs(topic))
	} else if low, end, err := q.Bounds(ctx); err != nil || low != 0 || end != 0 {
		t.Errorf("the deleted queue has %d to %d; error: %v", low, end, err)
	}
	storetest.Append(t, s, topic, 0, 0, 1) // the trim point does not concern the next generation
	removes(true, true, true, true, true, true, false)
}

func TestPointAtBeginsAQueueAtAnOffsetWhateverIsCorrupt(t *testing.T) {
	storetest.Each(t, map[string][]int{"intact": nil, "middle": {2}, "last": {5}}, func(t *testing.T, corrupt []int) {
		s, q, places := newQueue(t)
		for _, off := range corrupt {
			storetest.FlipInLog(t, s.Dir(), segmentSize, places[off]+storetest.InBody)
		}
		for off := int64(1); off <= 6; off++ {
			if p, ok, err := q.PointAt(t.Context(), off); !ok || p.Physical != places[off] {
				t.Errorf("point at %d: %+v, want %d; error: %v", off, p, places[off], err)
			}
		}
		storetest.Must(t, s.DeleteTopic(t.Context(), topic))
		if p, ok, err := q.PointAt(t.Context(), 3); ok || err != nil {
			t.Errorf("point in a deleted queue: %+v; error: %v", p, err)
		}
	})
}
