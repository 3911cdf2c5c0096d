package warmlog

import (
	"context"
	"errors"
	"fmt"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/generation"
)

// Deletion is a tombstone: records of a queue below a physical offset are deleted.
type Deletion = consumequeue.Deletion

// Deletions returns the tombstones of deleted queues whose records may still be in the log, sorted by position.
func (s *Store) Deletions() []Deletion { return s.dispatch.Tombstones() }

// DeleteTopic deletes all queues of a topic. New messages in them get offsets from 0 on. The deleted records
// stay in the log, hidden, until retention deletes their segments. DeleteTopic returns once everything is on
// disk. Slices that callers hold stay valid. After [ErrFailed] nothing can be deleted.
func (s *Store) DeleteTopic(ctx context.Context, topic string) error {
	var queues []*consumequeue.Queue
	for _, q := range s.queues.All() {
		if q.Topic() == topic && q.Exists() {
			queues = append(queues, q)
		}
	}
	return s.deleteQueues(ctx, queues, topic)
}

// DeleteQueue deletes one queue: see [Store.DeleteTopic].
func (s *Store) DeleteQueue(ctx context.Context, topic string, id int32) error {
	var queues []*consumequeue.Queue
	if q := s.queues.Get(topic, id); q != nil && q.Exists() {
		queues = append(queues, q)
	}
	return s.deleteQueues(ctx, queues, fmt.Sprintf("%s/%d", topic, id))
}

// deleteQueues deletes queues. what describes them in errors.
func (s *Store) deleteQueues(ctx context.Context, queues []*consumequeue.Queue, what string) error {
	list, pos, err := s.beginDeletion(ctx, queues, what)
	if err != nil {
		return err
	}
	for _, one := range list {
		s.options.Events.Deleted(one)
	}
	// Earlier messages are dispatched first. The high watermark may have to rise before, so no lock is held.
	if err := s.appender.Commit(ctx, pos); err != nil {
		return s.explained(err)
	}
	if err := s.dispatch.AwaitDeletions(ctx, pos); err != nil {
		return err
	}
	return s.whileOpen(func() error {
		for _, q := range queues { // remove the files
			if _, _, err := q.Flush(0, nil); err != nil {
				return fmt.Errorf("delete %s: %w", what, err)
			}
		}
		return nil
	})
}

// beginDeletion writes the tombstones of queues, and returns them with their position.
func (s *Store) beginDeletion(ctx context.Context, queues []*consumequeue.Queue, what string) (list []Deletion, pos int64, err error) {
	if err := s.enter(); err != nil {
		return nil, 0, err
	}
	defer s.leave()
	if err := s.appender.Failed(); err != nil {
		return nil, 0, err // before anything changes
	}
	if len(queues) == 0 {
		return nil, 0, fmt.Errorf("%w: %s", ErrUnknownQueue, what)
	}
	for _, q := range queues {
		if _, err := s.writable(ctx, q.Topic(), q.ID()); err != nil {
			return nil, 0, err
		}
	}
	if s.Role() != getmessage.Master {
		return nil, 0, fmt.Errorf("delete %s: %w: only the master deletes", what, ErrRole)
	}
	return s.dispatch.DeleteQueues(queues)
}

// putRecords passes the records of a batch to the appender. Their queues may have been deleted, and removed from the
// table, since they were looked up.
func (s *Store) putRecords(
	ctx context.Context, b *appendBatch, put func(*commitlog.Appender, []commitlog.Record, int64) error, now int64,
) error {
	for {
		err := put(s.appender, b.records, now)
		if !errors.Is(err, generation.ErrRemoved) {
			return err
		}
		for i, q := range b.queues {
			if q == nil {
				continue
			}
			b.queues[i], err = s.writable(ctx, q.Topic(), q.ID())
			if err != nil {
				return err
			}
			b.records[i].Queue = b.queues[i].Next()
		}
	}
}
