package dispatch

import (
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/store/rewinds"
)

// LastRewind returns the rewind with which a new reader begins.
func (d *Dispatcher) LastRewind() *rewinds.Rewind { return d.rewinds.Last() }

// addRewind publishes the new ends of the log and of queues. The caller holds mu.
func (d *Dispatcher) addRewind(logEnd int64, queues []*consumequeue.Queue) {
	for _, q := range queues {
		if known, ok := q.Known(); ok {
			q.History.End(known.Max)
		}
	}
	d.rewinds.Add(logEnd)
}

// rewindTo moves the dispatched offset and the pending deletions back after a truncation. The caller holds mu.
func (d *Dispatcher) rewindTo(off int64) {
	d.scans.Forget()
	d.knownFrom.Store(min(d.knownFrom.Load(), off))
	clear(d.unconfirmed)
	d.offset.Store(min(d.offset.Load(), off))
	d.options.Truncated(off)
	d.addRewind(off, d.queues.All())
	d.limitPending(off)
}
