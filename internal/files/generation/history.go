// Package generation lets a reader notice that the offsets of its queue were used again, after a deletion or a
// truncation. Without it, the reader would skip the new messages below its offset.
//
// Each queue has a [History] of [Generation] values. Requests and batches have a memo.Mark with the generation of
// their last pull.
//
// Invariant: a generation ends before a message of the next one is visible. So a reader that finds its generation
// current after a read has read no later one.
package generation

import (
	"errors"
	"sync/atomic"

	"github.com/warmlog/warmlog/internal/files/trail"
)

// Removed is the next offset of a deleted queue that has left the table of queues. An append that refers to that queue
// fails with [ErrRemoved], and looks the queue up again.
const Removed = -1

// ErrRemoved is the error of an append to a queue whose next offset is [Removed]. Nothing was written.
var ErrRemoved = errors.New("the queue has left the table of queues")

// Generation is the time between two deletions or truncations of a queue. It refers only to later generations of that
// queue and to its trails, so an idle reader holds little memory.
type Generation struct {
	topic string
	id    int32
	end   atomic.Pointer[end] // nil while it lasts
	watch trail.Watch
}

// Queue returns the name of the queue.
func (g *Generation) Queue() (topic string, id int32) { return g.topic, g.id }

// IsOf reports whether the generation belongs to a queue. g may be nil.
func (g *Generation) IsOf(topic string, id int32) bool {
	return g != nil && g.id == id && g.topic == topic
}

// Watch returns the trails of the reads in this generation.
func (g *Generation) Watch() *trail.Watch { return &g.watch }

// end is the end of a generation.
type end struct {
	kept int64       // the messages below this queue offset stay
	next *Generation // nil if none stays: later generations then cannot move a reader further
}

// Ended reports whether the queue was deleted or truncated since. g may be nil.
func (g *Generation) Ended() bool { return g != nil && g.end.Load() != nil }

// Rewind returns the offset at which a reader of this generation continues now. g may be nil.
func (g *Generation) Rewind(offset int64) int64 {
	for g.Ended() {
		e := g.end.Load()
		offset = min(offset, e.kept)
		g = e.next
	}
	return offset
}

// History is the present generation of a queue.
type History struct{ current atomic.Pointer[Generation] }

// Begin begins the first generation of a queue.
func (h *History) Begin(topic string, id int32) { h.current.Store(&Generation{topic: topic, id: id}) }

// Present returns the present generation.
func (h *History) Present() *Generation { return h.current.Load() }

// End begins the next generation, which keeps the messages below an offset. One goroutine at a time may call it.
func (h *History) End(kept int64) {
	last := h.Present()
	next := &Generation{topic: last.topic, id: last.id}
	e := &end{kept: kept}
	if kept > 0 {
		e.next = next
	}
	last.end.Store(e) // first: a reader that finds the next generation must find the end of its own
	h.current.Store(next)
}
