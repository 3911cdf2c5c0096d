package trim

import (
	"context"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
)

// A topic can limit the number of messages in each of its queues. A trim record for each append would double the
// records of that topic. So readers derive the beginning of such a queue from its end, and retention writes one trim
// record for each check. A change that raises the limit writes one first.

// Counts has these limits.
type Counts interface {
	// MaxMessages returns the limit of a topic after all dispatched records, or 0 for none.
	MaxMessages(ctx context.Context, topic string) int64
}

// FirstCounted returns the offset at which a limit lets a queue of a topic begin. The caller has read the end of the
// queue before, so that no limit applies to messages that follow its removal.
func FirstCounted(ctx context.Context, counts Counts, topic string, end int64) int64 {
	if count := counts.MaxMessages(ctx, topic); count > 0 {
		return max(end-count, 0)
	}
	return 0
}

// countedQueue is a queue that begins at its trim point or its limit, whichever is later. It is immutable.
type countedQueue struct {
	*consumequeue.Queue
	table  *Table
	counts Counts
}

// Bounds returns the offset of the first message that readers get, and the offset after the last one.
func (q *countedQueue) Bounds(ctx context.Context) (low, end int64, err error) {
	if _, end, err = q.Queue.Bounds(ctx); err != nil {
		return 0, 0, err
	}
	first := FirstCounted(ctx, q.counts, q.Topic(), end)
	trimmed, err := q.table.Apply(ctx, q.Queue) // after the limit, whose place a trim may just have taken
	if err != nil {
		return 0, 0, err
	}
	low, present, err := trimmed.Bounds(ctx)
	if present < end { // the queue was deleted or truncated
		return low, present, err
	}
	low = max(low, first)
	return low, max(low, end), err
}

// ApplyCount is [Table.Apply] for a queue with a limit.
func (t *Table) ApplyCount(q *consumequeue.Queue, counts Counts) getmessage.Queue {
	known, ok := t.counted.Load(q)
	if !ok {
		known, _ = t.counted.LoadOrStore(q, &countedQueue{q, t, counts})
	}
	return known.(*countedQueue)
}
