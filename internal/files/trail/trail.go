// Package trail records which messages of a queue were handed to readers that name no consumer group. After a group was
// moved, a table of offsets uses that to tell the commit of a consumer that has read the present messages from a stale
// one. Readers take no lock and allocate nothing.
//
// Invariant: a trail has no holes. It grows only by a read that begins within it.
package trail

import (
	"slices"
	"sync/atomic"
)

// none is the end of a trail that no read can extend.
const none = -1

// Trail is the reads of a queue from an offset on. All methods may be called concurrently.
type Trail struct {
	start     int64
	end       atomic.Int64 // of all reads
	markedEnd atomic.Int64 // of the reads since Mark
	hasJump   atomic.Bool
	isClosed  atomic.Bool
}

// New returns a trail that begins at a queue offset.
func New(start int64) *Trail {
	t := &Trail{start: start}
	t.end.Store(start)
	t.markedEnd.Store(none)
	return t
}

// Mark begins a second trail at the same offset, which has only the later reads. A further call does nothing.
func (t *Trail) Mark() { t.markedEnd.CompareAndSwap(none, t.start) }

// Discard forgets the reads so far. Later ones count only for the second trail, which begins again.
func (t *Trail) Discard() {
	t.end.Store(none)
	t.markedEnd.Store(t.start)
}

// Close takes the trail out of its [Watch].
func (t *Trail) Close() { t.isClosed.Store(true) }

// End returns the offset below which all messages were read. It is negative after Discard.
func (t *Trail) End() int64 { return t.end.Load() }

// MarkedEnd is End for the reads since Mark. It is negative before Mark.
func (t *Trail) MarkedEnd() int64 { return t.markedEnd.Load() }

// HasJump reports whether a read has begun beyond End, so that its reader has left messages out.
func (t *Trail) HasJump() bool { return t.hasJump.Load() }

func (t *Trail) add(from, to int64) {
	if !extend(&t.end, from, to) && !t.HasJump() {
		t.hasJump.Store(true)
	}
	extend(&t.markedEnd, from, to)
}

// extend raises an end to the end of a read. It returns false if the read begins beyond that end.
func extend(end *atomic.Int64, from, to int64) bool {
	for {
		at := end.Load()
		if from > at {
			return false
		}
		if to <= at || end.CompareAndSwap(at, to) {
			return true
		}
	}
}

// Watch has the trails of one queue, so that a read need not look for them in the table of offsets. The table gives
// each state a version. The zero value has none.
type Watch struct{ current atomic.Pointer[watched] }

type watched struct {
	version int64
	trails  []*Trail
}

// Set replaces the trails, and adds a read of the messages between two offsets to them.
func (w *Watch) Set(version int64, trails []*Trail, from, to int64) {
	w.current.Store(&watched{version, trails})
	for _, t := range trails {
		t.add(from, to)
	}
}

// Add adds a read to the trails. It returns false instead if they are of another version, or one of them is closed. The
// caller then uses Set.
func (w *Watch) Add(version, from, to int64) bool {
	now := w.current.Load()
	isClosed := func(t *Trail) bool { return t.isClosed.Load() }
	if now == nil || now.version != version || slices.ContainsFunc(now.trails, isClosed) {
		return false
	}
	for _, t := range now.trails {
		t.add(from, to)
	}
	return true
}
