package trim

import (
	"context"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/generation"
)

// trimmedQueue is a queue that begins at its trim point. It is immutable.
type trimmedQueue struct {
	*consumequeue.Queue
	generation *generation.Generation // in which first was found
	first      int64                  // offset of the first message at or above the point
}

// Bounds returns the offset of the first message that readers get, and the offset after the last one.
func (q *trimmedQueue) Bounds(ctx context.Context) (low, end int64, err error) {
	low, end, err = q.Queue.Bounds(ctx)
	return max(low, min(q.first, end)), end, err
}

// Apply returns a queue that begins at its trim point. Only its bounds differ from those of q. After an error it is q.
func (t *Table) Apply(ctx context.Context, q *consumequeue.Queue) (getmessage.Queue, error) {
	if t.options.Dispatcher.TrimQueue() == nil { // saves each pull of such a store a call
		return q, nil
	}
	p, err := t.pointOf(ctx, q.Topic(), q.ID())
	if p == nil || max(p.physical, p.partial.physical) <= t.log.Min() {
		return q, err
	}
	present := q.History.Present()
	if known := p.queue.Load(); known != nil && known.Queue == q && known.generation == present {
		return known, nil
	}
	// Dispatch fills one queue after the other, so a trim record can arrive before the messages that it hides. A queue
	// also lacks them while its deletion is taken back.
	isComplete := t.options.Dispatcher.HasEntries(max(p.physical, p.partial.physical))
	trimmed := &trimmedQueue{Queue: q, generation: present}
	if trimmed.first, err = q.Boundary(p.physical); err != nil {
		return q, err
	}
	if p.partial.offset > trimmed.first {
		limit, err := q.Boundary(p.partial.physical)
		if err != nil {
			return q, err
		}
		trimmed.first = max(trimmed.first, min(limit, p.partial.offset))
	}
	if isComplete {
		p.queue.Store(trimmed)
	}
	return trimmed, nil
}
