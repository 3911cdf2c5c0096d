package archive_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/bubble"
)

// interrupting is a context that calls a function in the middle of a call: when that asks for the second time whether
// it has ended.
type interrupting struct {
	context.Context
	asked     atomic.Int64
	interrupt func()
}

func (c *interrupting) Err() error {
	if c.asked.Add(1) == 2 {
		c.interrupt()
	}
	return c.Context.Err()
}

func TestSearchByTimeFollowsMessagesThatLeaveTheLog(t *testing.T) {
	bounds := map[string]consumequeue.Bound{"lower": consumequeue.Lower, "upper": consumequeue.Upper}
	want := map[consumequeue.Bound]int64{consumequeue.Lower: 10, consumequeue.Upper: 19}
	bubble.Each(t, bounds, func(t *testing.T, bound consumequeue.Bound) {
		r := newRig(t, func(o *warmlog.Options) { o.Retention = warmlog.Retention{} })
		stored := time.Now().Add(time.Second)
		for _, count := range []int{10, 10, 200} {
			r.add(count, "a")
			time.Sleep(time.Second)
		}
		r.settle()
		ctx := &interrupting{Context: t.Context(), interrupt: func() {
			must(t, r.SetRetention(warmlog.Retention{MaxBytes: segment}))
			r.retain()
		}}
		got, err := r.OffsetByTime(ctx, "a", 0, stored.UnixMilli(), bound)
		if begin := r.Stats().Min; err != nil || got != want[bound] || begin == 0 {
			t.Errorf("offset %d while the log was deleted up to %d, want %d: %v", got, begin, want[bound], err)
		}
	})
}

func TestSearchByTimeReturnsNoOffsetOfAQueueThatWasEmptiedMeanwhile(t *testing.T) {
	removals := map[string]func(*testing.T, *rig){
		"deletion": func(t *testing.T, r *rig) { must(t, r.DeleteTopic(t.Context(), "a")) },
		"start over": func(t *testing.T, r *rig) {
			must(t, r.SetRole(t.Context(), getmessage.Slave))
			must(t, parts.Of(r).StartOver(t.Context()))
		},
	}
	bubble.Each(t, removals, func(t *testing.T, remove func(*testing.T, *rig)) {
		r := newRig(t)
		r.add(300, "a")
		r.settle()
		ctx := &interrupting{Context: t.Context(), interrupt: func() { remove(t, r) }}
		if got, err := r.OffsetByTime(ctx, "a", 0, 1, consumequeue.Lower); got != 0 || err != nil {
			t.Errorf("the search finds %d in an empty queue: %v", got, err)
		}
	})
}
