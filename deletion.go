package warmlog

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/queueids"
	"github.com/warmlog/warmlog/internal/files/reserve"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/tombstone"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// Deletion is a tombstone: records of a queue below a physical offset are deleted.
type Deletion = consumequeue.Deletion

// AllQueues is the QueueID of the tombstone by which [Store.DeleteTopic] deletes the messages that wait for a topic,
// also for queues that never had a message. Only a store with timers, delay levels, transactions or groups has such
// tombstones. Events.Deleted does not report them.
const AllQueues int32 = tombstone.AllQueues

// Deletions returns the tombstones of deleted queues whose records may still be in the log, sorted by position. See
// also [AllQueues].
func (s *Store) Deletions() []Deletion { return s.tombstones.List() }

// DeleteTopic deletes all queues of a topic, the messages that wait for it, and the state of groups in it. New messages
// get offsets from 0 on. The deleted records stay in the log, hidden, until retention deletes their segments.
// DeleteTopic returns once everything is on disk. Slices that callers hold stay valid.
//
// The error is [ErrUnknownQueue] if the store knows nothing of the topic. After [ErrFailed] nothing can be deleted.
func (s *Store) DeleteTopic(ctx context.Context, topic string) error {
	return s.deleteQueues(ctx, scope{topic: topic, isTopic: true})
}

// DeleteQueue deletes one queue: see [Store.DeleteTopic]. A queue with the id [AllQueues] can only be deleted with its
// topic.
func (s *Store) DeleteQueue(ctx context.Context, topic string, id int32) error {
	return s.deleteQueues(ctx, scope{topic: topic, id: id})
}

// scope is the topic or queue that a deletion concerns.
type scope struct {
	topic   string
	id      int32
	isTopic bool
}

// includes never includes the records of trims and commits, whose deletion would bring back the messages of other
// topics.
func (w scope) includes(topic string, id int32) bool {
	isKept := topic == JournalTopic && (id == work.TrimQueue || id == work.OffsetQueue)
	return topic == w.topic && (w.isTopic || id == w.id) && !isKept
}

// String describes the scope in errors.
func (w scope) String() string {
	if w.isTopic {
		return w.topic
	}
	return fmt.Sprintf("%s/%d", w.topic, w.id)
}

// deleteQueues deletes a topic or queue.
func (s *Store) deleteQueues(ctx context.Context, what scope) error {
	if s.readOnly {
		return ErrReadOnly
	}
	hasWork := false
	if len(s.usedQueues(what)) == 0 {
		hasWork = s.work.HasCursor(what.topic, what.includes) || s.mayBeAwaited(ctx, what)
	}
	var list []Deletion
	var pos int64
	err := s.whileOpen(func() (err error) {
		if s.Role() != getmessage.Master {
			s.dispatch.CatchUp() // a slave knows only the queues that it has dispatched
		}
		choose := func() ([]*consumequeue.Queue, error) { return s.queuesToDelete(what, hasWork) }
		list, pos, err = s.dispatch.DeleteQueues(choose, s.work.Delete)
		return err
	})
	if err != nil {
		return err
	}
	for _, one := range list {
		if one.QueueID != AllQueues {
			s.options.Events.Deleted(one)
		}
	}
	// Earlier messages are dispatched first. The high watermark may have to rise before, so no lock is held.
	if err := s.appender.Commit(ctx, pos); err != nil {
		return s.explained(err)
	}
	if err := s.dispatch.AwaitDeletions(ctx, pos); err != nil {
		return err
	}
	return s.whileOpen(func() error {
		if err := s.dispatch.RemoveFiles(list); err != nil {
			return fmt.Errorf("delete %s: %w", what, err)
		}
		s.recountInodes(ctx)
		return nil
	})
}

// awaitDeletion waits until the tombstones that are in effect are on disk. An append to a queue that is being deleted
// calls it before it tries again.
func (s *Store) awaitDeletion(ctx context.Context) error {
	if err := s.tombstones.AwaitDeletion(ctx); err != nil {
		return err
	}
	return s.health.DispatchFailure() // a deletion that cannot be saved fails the store
}

// queuesToDelete returns the queues of a topic or queue that get tombstones, or the reason why it cannot be deleted.
// hasWork is set if it has no message, but waiting messages or groups.
func (s *Store) queuesToDelete(what scope, hasWork bool) ([]*consumequeue.Queue, error) {
	if err := s.health.Failure(); err != nil {
		return nil, err // before anything changes
	}
	queues := s.usedQueues(what)
	switch {
	case len(queues) == 0 && !hasWork:
		return nil, fmt.Errorf("%w: %s", ErrUnknownQueue, what)
	case s.Role() != getmessage.Master:
		return nil, parts.Of(s).RefuseAsSlave(fmt.Errorf("delete %s: %w: only the master deletes", what, ErrRole))
	case what.topic == JournalTopic && s.work.Journal() != nil:
		return nil, fmt.Errorf("delete %s: %w: close the scheduler first", what, ErrInvalid)
	case !what.isTopic && what.id == AllQueues:
		return nil, fmt.Errorf("delete %s: %w: this queue can only be deleted with its topic", what, ErrInvalid)
	}
	if !what.isTopic {
		queues = []*consumequeue.Queue{s.dispatch.EnsureQueue(what.topic, what.id)}
	} else if len(s.waitingQueues()) > 0 {
		queues = slices.Compact(append(queues, s.dispatch.EnsureQueue(what.topic, AllQueues)))
	}
	return queues, nil
}

// usedQueues returns the queues that have a directory or a message, sorted by id.
func (s *Store) usedQueues(what scope) []*consumequeue.Queue {
	queues := []*consumequeue.Queue{s.queues.Get(what.topic, what.id)}
	if what.isTopic {
		queues = s.queuesOf(what.topic)
	}
	return slices.DeleteFunc(queues, func(q *consumequeue.Queue) bool {
		return q == nil || !what.includes(q.Topic(), q.ID()) || !q.Exists() && s.nextOffset(q) <= 0
	})
}

// queuesOf returns the queues of a topic, sorted by id. It includes those that do not exist.
func (s *Store) queuesOf(topic string) []*consumequeue.Queue {
	var queues []*consumequeue.Queue
	for _, id := range queueids.Possible(s.queues, topic) {
		if q := s.queues.Get(topic, id); q != nil {
			queues = append(queues, q)
		}
	}
	return queues
}

// nextOffset returns the offset of a master's next message in a queue, or 0 if it has not numbered one.
func (s *Store) nextOffset(q *consumequeue.Queue) int64 {
	s.appender.Lock()
	defer s.appender.Unlock()
	if next := q.Next(); next != nil && s.Role() == getmessage.Master {
		return *next
	}
	return 0
}

// halfTopic is the topic in which a broker keeps open transactions. Source: TopicValidator.
const halfTopic = trim.HalfTopic

// waitingQueues returns the queues in which messages wait for other queues, and those of the journal.
func (s *Store) waitingQueues() []*consumequeue.Queue {
	journal := slices.DeleteFunc(s.queuesOf(JournalTopic), func(q *consumequeue.Queue) bool {
		return q.ID() == work.SettingsQueue || q.ID() == work.TrimQueue || q.ID() == work.OffsetQueue
	})
	return slices.Concat(journal, s.queuesOf(message.ScheduleTopic), s.queuesOf(halfTopic))
}

// maxAwaitedSearch limits the messages that mayBeAwaited reads.
const maxAwaitedSearch = 4096

// mayBeAwaited reports whether messages may wait for a topic or queue. It reads them, so that it needs no scheduler. In
// doubt it returns true: a needless tombstone does no harm while the disk has space.
func (s *Store) mayBeAwaited(ctx context.Context, what scope) bool {
	if !consumequeue.Valid([]byte(what.topic), what.id) {
		return false
	}
	left := int64(maxAwaitedSearch)
	if !s.reserve.Admits(reserve.Allowance, 0) { // tombstones that free nothing must not take the rest of the reserve
		left = math.MaxInt64
	}
	for _, q := range s.waitingQueues() {
		if q.Topic() == JournalTopic && q.ID() == 0 { // the changes of the journal
			continue
		}
		low, high, err := s.QueueBounds(ctx, q.Topic(), q.ID())
		left -= high - low
		if err != nil || left < 0 || s.nextOffset(q) > high {
			return true
		}
		for v, err := range s.Messages(ctx, q.Topic(), q.ID(), low) {
			if err != nil || s.waitsFor(v, what) {
				return true
			}
		}
	}
	return false
}

// waitsFor reports whether a record has its destination in a topic or queue, which was not deleted since.
func (s *Store) waitsFor(v *message.View, what scope) bool {
	id, _ := strconv.ParseInt(string(v.Property(work.PropQueue)), 10, 32) // 0 if it is invalid
	if !what.includes(string(v.Property(work.PropTopic)), int32(id)) {
		return false
	}
	deleted := max(s.tombstones.Below(what.topic, int32(id)), s.tombstones.Below(what.topic, AllQueues))
	return v.PhysicalOffset() >= deleted
}
