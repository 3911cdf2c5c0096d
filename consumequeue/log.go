package consumequeue

import (
	"context"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
)

// Log is the commit log of a queue. examples/engine implements it for package commitlog.
type Log interface {
	// Min returns the physical offset of the oldest byte.
	Min() int64
	// Dispatched returns the physical offset below which every message is in its queue.
	Dispatched() int64
	// Holds reports whether the record of an entry is message off of a queue.
	Holds(topic string, id int32, off int64, e Entry) bool
	// Scan calls found for the messages of a queue between two physical offsets, in physical order. It stops at an
	// error of found and returns it.
	Scan(ctx context.Context, topic string, id int32, from, to int64, found func(off int64, e Entry) error) error
}

// innerLog is a Log with the entries of the implementation.
type innerLog struct{ Log }

func (l innerLog) Holds(topic string, id int32, off int64, e consumequeue.Entry) bool {
	return l.Log.Holds(topic, id, off, Entry(e))
}

func (l innerLog) Scan(
	ctx context.Context, topic string, id int32, from, to int64, found func(int64, consumequeue.Entry) error,
) error {
	return l.Log.Scan(ctx, topic, id, from, to, func(off int64, e Entry) error {
		return found(off, consumequeue.Entry(e))
	})
}
