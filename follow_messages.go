package warmlog

import (
	"context"
	"iter"

	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/message"
)

// FollowMessages iterates over the messages of all topics in the order of their appends, and waits for new ones. The
// zero Position is the oldest message. Items and errors are those of [Store.FollowLogFrom].
//
// It yields the messages that consumers of the queues get. A delayed message appears when it is delivered, and a
// transaction when it is committed. It skips deleted, trimmed and expired messages, and the records that the store and
// the broker keep for themselves, such as those of [JournalTopic]. [ErrGone] and [ErrCorrupt] can also concern such a
// record.
func (s *Store) FollowMessages(ctx context.Context, from Position) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		last := Item{Position: from, Next: from.next}
		for item, err := range s.FollowLogFrom(ctx, from) {
			if err == nil {
				isForConsumers, failed := s.isForConsumers(ctx, &item.View)
				if failed != nil {
					yield(Item{Position: last.Position, Next: last.Next}, s.explained(failed))
					return
				}
				if !isForConsumers {
					continue
				}
			}
			last = item
			if !yield(item, err) {
				return
			}
		}
	}
}

// isForConsumers reports whether the consumers of a queue get a record.
func (s *Store) isForConsumers(ctx context.Context, v *message.View) (bool, error) {
	if !v.Queued() || trim.IsInternalTopic(string(v.Topic())) {
		return false, nil
	}
	isRemoved, err := s.view.IsRemoved(ctx, v)
	return !isRemoved, err
}
