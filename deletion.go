package warmlog

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"sync"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/files/reserve"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/tombstone"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// Deletion is a tombstone: records of a queue below a physical offset are deleted. It is a
// struct { Topic string; QueueID int32; Position int64 }, whose Position is that offset.
type Deletion = consumequeue.Deletion

// AllQueues is the QueueID of the tombstone by which [Store.DeleteTopic] deletes the messages that wait for a topic,
// also for queues that never had a message. Only a store with timers, delay levels, transactions or groups has such
// tombstones. Events.Deleted does not report them.
const AllQueues int32 = tombstone.AllQueues

// Deletions returns the tombstones of deleted queues whose records may still be in the log, sorted by position. It
// includes deletions that replicas have not confirmed yet. See also [AllQueues].
func (s *Store) Deletions() []Deletion { return s.tombstones.Written().List() }

// DeleteTopic deletes all queues of a topic, the messages that wait for it, and the state of groups in it. New messages
// get offsets from 0 on. The deleted records stay in the log, hidden, until retention deletes their segments.
// Slices that callers hold stay valid.
//
// The deletion is a record in the log, like a [Store.Trim], so a crash or a fail-over keeps all of it or none.
// DeleteTopic returns once that record is on disk, and as many replicas have it as an append needs. It fails like an
// append if there are too few, but works on a full disk. After an error of the wait the deletion can still take effect,
// at its place in the log. Messages that were appended after that place stay.
//
// On a full disk, the store has space to delete each queue with messages or waiting work once. Deletions that free
// nothing share their space with the trims that free nothing, and fail with [ErrNoSpace] after a few hundred.
//
// [Store.QueueBounds] reports a deleted queue as empty while the log has its records, and [ErrUnknownQueue] later.
//
// One step deletes up to one queue for each 8 bytes of a segment: about 8,000 with segments of 64 KiB. A topic
// with more queues is deleted in several steps.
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

func (w scope) includes(topic string, id int32) bool {
	return topic == w.topic && (w.isTopic || id == w.id) && !work.IsPermanent(topic, id)
}

// String describes the scope in errors.
func (w scope) String() string {
	if w.isTopic {
		return fmt.Sprintf("%.300s", w.topic)
	}
	return fmt.Sprintf("%.300s/%d", w.topic, w.id)
}

// deleteQueues deletes a topic or queue.
func (s *Store) deleteQueues(ctx context.Context, what scope) error {
	ctx, err := s.admitContext(ctx)
	if err != nil {
		return fmt.Errorf("delete %s: %w", what, err)
	}
	x, err := s.submitDeletion(ctx, what, work.Deletion{Term: s.term()})
	if err != nil {
		return err
	}
	return x.wait(ctx)
}

// SubmitDeletion implements [parts.Appends].
func (s inner) SubmitDeletion(
	ctx context.Context, d work.Deletion,
) (end int64, wait func(context.Context) error, err error) {
	x, err := s.submitDeletion(ctx, scope{topic: d.Topic, isTopic: true}, d)
	if err != nil {
		return 0, nil, err
	}
	return x.written.end, x.wait, nil
}

// submitDeletion appends the records that delete a topic or queue, in one batch after some others.
func (s *Store) submitDeletion(ctx context.Context, what scope, d work.Deletion) (*submittedDeletion, error) {
	if s.readOnly {
		return nil, ErrReadOnly
	}
	hasWork := false
	if len(s.usedQueues(what)) == 0 {
		hasWork = s.work.HasCursor(what.topic, what.includes) || s.mayBeAwaited(ctx, what)
	}
	if err := s.refresh(ctx); err != nil { // a slave knows only the queues that it has dispatched
		return nil, err
	}
	x := &submittedDeletion{s: s, what: what, term: d.Term, call: d.Call}
	submit := func() error {
		ids, err := s.queuesToDelete(what, hasWork || len(d.With) > 0)
		if err != nil {
			return s.explained(err) // Close does not wait for this step
		}
		if len(s.usedQueues(what)) == 0 && !hasWork {
			ids = nil
		}
		return x.append(ctx, ids, d.With)
	}
	err := s.work.Delete(submit)
	for errors.Is(err, ErrBusy) && s.appender.Commit(ctx, s.appender.End()) == nil { // it would sync the log anyway
		err = s.work.Delete(submit)
	}
	if err != nil {
		x.report(false)
	}
	return x, err
}

// originOfDeletion returns which disk space the records that delete some queues may take. They need less than the trims
// that the reserve holds for those queues.
func (s *Store) originOfDeletion(what scope, ids []int32) work.Origin {
	written, dispatched := s.tombstones.Written(), s.dispatch.Offset()
	isRepeated := func(id int32) bool { return written.Below(what.topic, id) > dispatched }
	switch {
	case !slices.ContainsFunc(ids, func(id int32) bool { return !isRepeated(id) }):
		return work.Partial
	case len(s.usedQueues(what)) == 0: // only work waits for them
		return work.Passing
	}
	return work.Releasing
}

// effectOfDeletion returns what a master does when it appends a deletion record. deleted may be nil.
func (s *Store) effectOfDeletion(deleted func([]Deletion)) generation.Effect {
	return func(record []byte) {
		if list := s.dispatch.BeginGenerations(record); deleted != nil {
			deleted(list)
		}
	}
}

// queuesToDelete returns the ids of the queues of a topic or queue that get tombstones, or the reason why it cannot be
// deleted. isKnown is set if there is more to delete than messages.
func (s *Store) queuesToDelete(what scope, isKnown bool) (ids []int32, err error) {
	if err := s.health.Failure(); err != nil {
		return nil, err
	}
	queues := s.usedQueues(what)
	switch {
	case len(queues) == 0 && !isKnown:
		return nil, fmt.Errorf("%w: %s", ErrUnknownQueue, what)
	case s.Role() != getmessage.Master:
		return nil, parts.Of(s).RefuseAsSlave(fmt.Errorf("delete %s: %w: only the master deletes", what, ErrRole))
	case what.topic == JournalTopic && s.work.Journal() != nil:
		return nil, fmt.Errorf("delete %s: %w: close the scheduler first", what, ErrInvalid)
	case !what.isTopic && what.id == AllQueues:
		return nil, fmt.Errorf("delete %s: %w: this queue can only be deleted with its topic", what, ErrInvalid)
	case !what.isTopic:
		return []int32{what.id}, nil
	}
	for _, q := range queues {
		ids = append(ids, q.ID())
	}
	if len(s.waitingQueues()) > 0 {
		ids = slices.Compact(append(ids, AllQueues))
	}
	return ids, nil
}

// submittedDeletion is a deletion whose records a master has appended.
type submittedDeletion struct {
	s       *Store
	what    scope
	term    int64
	call    work.Call
	written submitted
	list    []Deletion // set by claim

	reported sync.Once
}

// append appends the records that delete some queues. Some others precede those of the last batch.
func (x *submittedDeletion) append(ctx context.Context, ids []int32, with []*message.Message) (err error) {
	s := x.s
	a := admission{class: work.Class{Origin: s.originOfDeletion(x.what, ids)}, deleted: x.claim}
	a.isDrop = consumequeue.IsTable(x.what.topic)
	frees := a.class.Origin != work.Partial
	a.class.ReplicasOptional = frees && s.hasFullSlave() // the slave cannot return before it has these records
	batches := tombstone.Batches(x.what.topic, ids, s.SegmentSize())
	for i, batch := range batches {
		if frees {
			batch[len(batch)-1].Flag = trim.FlagFrees
		}
		if i == len(batches)-1 {
			a.class.Call = x.call
			batch = slices.Concat(with, batch)
		}
		if _, x.written, err = s.submitInTerm(ctx, a, x.term, batch); err != nil {
			return fmt.Errorf("delete %s: %w", x.what, s.explained(err))
		}
	}
	return nil
}

// report calls Events.Deleted if the deletion is confirmed or applied. Otherwise it leaves that to the store.
func (x *submittedDeletion) report(isConfirmed bool) {
	x.reported.Do(func() { x.s.reportDeleted(x.s.deletions.release(x.list, isConfirmed)) })
}

// claim makes the caller of the deletion report the tombstones of one of its records.
func (x *submittedDeletion) claim(list []Deletion) {
	x.list = append(x.list, list...)
	x.s.deletions.claim(list)
}

// wait waits until the deletion is confirmed, and removes the files of its queues.
func (x *submittedDeletion) wait(ctx context.Context) error {
	s, end := x.s, x.written.end
	_, err := s.commitAll(ctx, end, x.written.replicas, Flushed)
	x.report(err == nil)
	if err == nil {
		err = s.inner().Await(ctx, func() bool { return s.log.Max() >= end || s.appender.End() < end })
	}
	if err == nil {
		err = s.dispatch.AwaitVisible(ctx)
	}
	isApplied := len(x.list) > 0 && s.tombstones.Below(x.what.topic, x.list[0].QueueID) == x.list[0].Position
	if err == nil && !isApplied {
		err = s.checkTerm(x.term) // else it was deleted again, or has expired
	}
	if err == nil {
		err = s.whileOpen(func() error { return s.removeDeletedFiles(ctx, x.list) })
	}
	if err != nil {
		return fmt.Errorf("delete %s: %w", x.what, s.explained(err))
	}
	return nil
}

// removeDeletedFiles saves the snapshot of the deletions, and removes the files of some deleted queues. The records
// make the deletions durable. So the files go also if the snapshot fails: it may need their space or inodes.
func (s *Store) removeDeletedFiles(ctx context.Context, list []Deletion) error {
	_ = s.tombstones.Save() // the next checkpoint tries again, and reports a failure
	if err := s.dispatch.RemoveFiles(list); err != nil {
		return err
	}
	s.recountInodes(ctx)
	return nil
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
	for _, id := range s.queues.PossibleIDs(topic) {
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
		return work.IsPermanent(JournalTopic, q.ID())
	})
	return slices.Concat(journal, s.queuesOf(message.ScheduleTopic), s.queuesOf(halfTopic))
}

// maxAwaitedSearch limits the messages that mayBeAwaited reads.
const maxAwaitedSearch = 4096

// mayBeAwaited reports whether messages may wait for a topic or queue. It reads them, so that it needs no scheduler. In
// doubt it returns true: a needless tombstone does no harm while the disk has space.
func (s *Store) mayBeAwaited(ctx context.Context, what scope) bool {
	if !trim.IsQueueName(what.topic, what.id) {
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
		for v, err := range s.inner().LocalMessages(ctx, q.Topic(), q.ID(), low) {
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
	deleted := s.tombstones.Written()
	return v.PhysicalOffset() >= max(deleted.Below(what.topic, int32(id)), deleted.Below(what.topic, AllQueues))
}
