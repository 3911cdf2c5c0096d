package node

import (
	"cmp"
	"context"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/node/offsets"
	"github.com/warmlog/warmlog/message"
)

// Results collects the messages that the function of [Node.Consume] makes of one batch: see [ConsumeOptions].Results.
// The zero value is ready for use. Each loop needs its own.
type Results struct{ messages []*message.Message }

// Add adds results, for any topics and queues. They may refer to the bytes of the batch, and must not change until the
// next call of the function. They are dropped if the function fails.
func (r *Results) Add(ms ...*message.Message) { r.messages = append(r.messages, ms...) }

// reset drops the results. r may be nil.
func (r *Results) reset() {
	if r != nil {
		clear(r.messages)
		r.messages = r.messages[:0]
	}
}

// commitResults stores the results of a batch, and moves the group past it. If the group was moved in the meantime, or
// this node is no longer the master, it drops them.
func (l *consumeLoop) commitResults(ctx context.Context, p offsets.Position, from cursor, next int64) error {
	o := warmlog.PutOptions{
		Commit: &warmlog.Commit{Topic: p.Topic, QueueID: p.Queue, Group: p.Group, From: from.offset, To: next},
	}
	if l.options.Durable {
		o.Durability = warmlog.Flushed
	}
	err := l.persist(ctx, func() (err error) {
		if from.generation.Rewind(next) < next {
			return warmlog.ErrMoved
		}
		fault := getmessage.Guard(func() { _, err = l.node.store.Put(ctx, o, l.options.Results.messages...) })
		return cmp.Or(fault, err)
	})
	if offsets.IsOvertaken(err) { // perhaps by an earlier attempt, whose wait has failed
		return l.flush(ctx, p)
	}
	return err
}
