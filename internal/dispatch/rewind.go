package dispatch

import (
	"math"
	"sync/atomic"

	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
)

// Rewind is a truncation or deletion, after which offsets are used again. Without it, a slow reader would skip the new
// records below its position. Rewinds form a list. The dispatcher refers to the last one, and each reader to the last
// one that it has applied. A rewind is added before new records are visible, so readers check for one after each read.
type Rewind struct {
	logEnd    int64
	queueEnds map[consumequeue.Named]int64
	next      atomic.Pointer[Rewind]
}

// noTruncation is the LogEnd of a deletion.
const noTruncation = math.MaxInt64

// LogEnd returns the new end of the log, or math.MaxInt64 if the log is unchanged.
func (r *Rewind) LogEnd() int64 { return r.logEnd }

// Next returns the rewind after r, or nil.
func (r *Rewind) Next() *Rewind { return r.next.Load() }

// Outdated reports whether there is a rewind after r.
func (r *Rewind) Outdated() bool { return r.next.Load() != nil }

// ApplyTo applies the rewinds after r to requests, and returns the last one.
func (r *Rewind) ApplyTo(reqs []getmessage.Request) *Rewind {
	for r.Outdated() {
		r = r.Next()
		for i, req := range reqs {
			if end, ok := r.queueEnds[consumequeue.Named{Topic: req.Topic, ID: req.QueueID}]; ok {
				reqs[i].Offset = min(req.Offset, end)
			}
		}
	}
	return r
}

// LastRewind returns the rewind with which a new reader begins.
func (d *Dispatcher) LastRewind() *Rewind { return d.rewind.Load() }

// addRewind publishes the new ends of the log and of queues. The caller holds mu.
func (d *Dispatcher) addRewind(logEnd int64, queues []*consumequeue.Queue) {
	r := &Rewind{logEnd: logEnd, queueEnds: map[consumequeue.Named]int64{}}
	for _, q := range queues {
		if known, ok := q.Known(); ok {
			r.queueEnds[consumequeue.Named{Topic: q.Topic(), ID: q.ID()}] = known.Max
		}
	}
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
