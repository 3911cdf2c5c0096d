package store_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// tickingClock returns a clock that gives each message a store time of its own.
func tickingClock() func() time.Time {
	var ticks atomic.Int64
	began := time.Now().Add(-time.Hour)
	return func() time.Time { return began.Add(time.Duration(ticks.Add(1)) * time.Millisecond) }
}

// The first call after an append finds the message, also in a segment that the read-only store has not listed.
func TestReadOnlyLookupsFindEveryAppendedMessage(t *testing.T) {
	t.Parallel()
	w := storetest.Create(t, t.TempDir(), warmlog.Options{Clock: tickingClock()})
	r := storetest.Open(t, w.Dir(), warmlog.Options{})
	for name := range lookups(r, warmlog.Appended{}, warmlog.Position{}) {
		for _, others := range []int{1, 450} {
			at, position := appendKeyed(t, w, others)
			if err := lookups(r, at, position)[name](); err != nil {
				t.Errorf("%s after %d messages: %v", name, others, err)
			}
		}
	}
	at, _ := appendKeyed(t, w, 450)
	if off, err := parts.Of(r).QueueOffset(t.Context(), "orders", 0, at.PhysicalOffset); off != at.QueueOffset {
		t.Errorf("QueueOffset is %d instead of %d: %v", off, at.QueueOffset, err)
	}
}

// Each reader finds its own batches at once, while other readers scan the log.
func TestReadOnlyFindsBatchesAcrossSegments(t *testing.T) {
	t.Parallel()
	w := storetest.Create(t, t.TempDir(), warmlog.Options{})
	r := storetest.Open(t, w.Dir(), warmlog.Options{})
	var readers sync.WaitGroup
	for id := range int32(4) {
		readers.Go(func() {
			m := &message.Message{Topic: "orders", QueueID: id, Body: make([]byte, 20<<10)}
			for want := int64(2); want < 40; want += 2 {
				_, err := w.Put(t.Context(), warmlog.PutOptions{}, m, m)
				if err == nil {
					var end int64
					if end, err = r.QueueEnd(t.Context(), "orders", id); err == nil && end != want {
						err = fmt.Errorf("the queue ends at %d instead of %d", end, want)
					}
				}
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	waitfor.Return(t, "the readers", readers.Wait)
}

func TestReadOnlyFindsADeletionAtOnce(t *testing.T) {
	t.Parallel()
	w := storetest.Create(t, t.TempDir(), warmlog.Options{})
	storetest.Append(t, w, "orders", 0, 0, 3)
	r := storetest.Open(t, w.Dir(), warmlog.Options{})
	storetest.Whole(t, r, "orders", 0, 3)
	must(t, w.DeleteTopic(t.Context(), "orders"))
	if end, err := r.QueueEnd(t.Context(), "orders", 0); end != 0 {
		t.Errorf("the deleted queue ends at %d: %v", end, err)
	}
}
