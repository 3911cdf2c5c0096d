package dispatch

import (
	"math"
	"sync/atomic"

	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/files/generation"
)

// Rewind is a truncation or deletion, after which offsets are used again. Without it, a slow reader of the log would
// skip the new records below its position. Rewinds form a list. The dispatcher refers to the last one, and each reader
// to the last one that it has applied. A rewind is added before new records are visible, so readers check for one after
// each read. Readers of a queue use package generation instead.
type Rewind struct {
	logEnd int64
	next   atomic.Pointer[Rewind]
}

// noTruncation is the LogEnd of a deletion.
const noTruncation = math.MaxInt64

// LogEnd returns the new end of the log, or math.MaxInt64 if the log is unchanged.
func (r *Rewind) LogEnd() int64 { return r.logEnd }

// Next returns the rewind after r, or nil.
func (r *Rewind) Next() *Rewind { return r.next.Load() }

// Outdated reports whether there is a rewind after r.
func (r *Rewind) Outdated() bool { return r.next.Load() != nil }

// LastRewind returns the rewind with which a new reader begins.
func (d *Dispatcher) LastRewind() *Rewind { return d.rewind.Load() }

// addRewind publishes the new ends of the log and of queues. The caller holds mu.
func (d *Dispatcher) addRewind(logEnd int64, queues []*consumequeue.Queue) {
	for _, q := range queues {
		if known, ok := q.Known(); ok {
			generation.End(q, known.Max)
		}
	}
	r := &Rewind{logEnd: logEnd}
	d.LastRewind().next.Store(r)
	d.rewind.Store(r)
}

// rewindTo moves the dispatched offset and the pending deletions back after a truncation. The caller holds mu.
func (d *Dispatcher) rewindTo(off int64) {
	d.options.Truncated()
	clear(d.unconfirmed)
	d.offset.Store(min(d.offset.Load(), off))
	d.addRewind(off, d.queues.All())
	d.limitPending(off)
}
