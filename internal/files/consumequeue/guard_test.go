package consumequeue_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// overFiles writes 20 entries to files of 8, and returns a new queue with another or the same number of entries per
// file. The files must still have those entries when the test ends.
func overFiles(t *testing.T, entries int64) (*consumequeue.Queue, *consumequeue.Options, *commitLog) {
	log, dir := &commitLog{}, t.TempDir()
	first, _ := newQueue(dir, log, 8)
	put(t, first, log, 20, 0)
	flush(t, first, log)
	first.Close()
	want := slices.Clone(log.records)
	q, o := newQueue(dir, log, entries)
	t.Cleanup(func() {
		q.Close()
		last, _ := newQueue(dir, log, 8)
		defer last.Close()
		for _, r := range want {
			if e := last.FileEntry(r.off); e != r.entry {
				t.Fatalf("offset %d: %v, want %v", r.off, e, r.entry)
			}
		}
	})
	return q, o, log
}

func TestQueueThatEndsTooEarlyOverwritesNothing(t *testing.T) {
	type mistake func(*consumequeue.Queue, *consumequeue.Options)
	storetest.Each(t, map[string]mistake{
		"no Recovered":  func(*consumequeue.Queue, *consumequeue.Options) {},
		"low Recovered": func(_ *consumequeue.Queue, o *consumequeue.Options) { o.Recovered = o.Log.Dispatched() / 2 },
		"old bounds": func(q *consumequeue.Queue, _ *consumequeue.Options) {
			q.SetBounds(consumequeue.Bounds{Max: 8})
		},
	}, func(t *testing.T, apply mistake) {
		q, o, log := overFiles(t, 8)
		apply(q, o)
		_, err := q.Mend(t.Context(), time.Time{}, 1<<30)
		storetest.Must(t, err)
		flush(t, q, log)
		put(t, q, log, 1, 0)
		for range 2 {
			if _, left, err := q.Flush(log.end, nil); !left || !strings.Contains(fmt.Sprint(err), "Options.Recovered") {
				t.Errorf("flush: %v, entries left: %v", err, left)
			}
		}
	})
}

func TestReplayMayFlushAfterEachEntry(t *testing.T) {
	q, _, log := overFiles(t, 8)
	mustBeginAt(t, q, 0)
	for _, r := range log.records {
		q.Append(r.entry.AppendTo(nil))
		flush(t, q, log)
	}
	put(t, q, log, 1, 0)
	flush(t, q, log)
}

func TestWrongFileSizeIsRefused(t *testing.T) {
	for _, entries := range []int64{0, 4, 5, 16, 1000} {
		q, o, log := overFiles(t, entries)
		o.Recovered = log.end
		refused := func(call string, err error) {
			t.Helper()
			if !errors.Is(err, layout.ErrFileSize) || !strings.Contains(err.Error(), "FindFileSize") {
				t.Errorf("%s with %d entries per file: %v", call, entries, err)
			}
		}
		_, _, err := q.Bounds(t.Context())
		refused("Bounds", err)
		q.SetBounds(consumequeue.Bounds{Max: 20})
		_, err = q.Mend(t.Context(), time.Time{}, 1<<30)
		refused("Mend", err)
		_, err = q.Expire()
		refused("Expire", err)
		refused("Rebuild", q.Rebuild(t.Context(), 13, true))
		q.Resize(2 * consumequeue.EntrySize)
		_, _, err = q.Flush(log.end, nil)
		refused("Flush", err)
	}
}

func TestReadOnlyQueueChangesNoFile(t *testing.T) {
	q, o, log := overFiles(t, 8)
	o.ReadOnly, o.Recovered = true, log.end
	log.expire(log.records[10].entry.Offset)
	mustBeginAt(t, q, 10)
	q.Rewind(15)
	_, _, flushErr := q.Flush(log.end, nil)
	_, expireErr := q.Expire()
	_, mendErr := q.Mend(t.Context(), time.Time{}, 1<<30)
	if flushErr == nil || expireErr == nil || mendErr == nil {
		t.Error(flushErr, expireErr, mendErr)
	}
}
