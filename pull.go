package warmlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/files/memo"
	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/pulls"
	"github.com/warmlog/warmlog/internal/store/view"
	"github.com/warmlog/warmlog/message"
)

// Get answers one pull. It reuses the caller's batch. Package getmessage describes statuses, errors and the
// lifetime of the records.
//
// Near the end of a queue, Get first dispatches the rest of the log: it finds every message whose append has returned.
// If a batch reaches the end only by a filter or with its last message, its MaxOffset still counts those messages. A
// read-only store looks at its writer only at the end: it learns of new messages, trims and deletions there, or by a
// call such as [Store.QueueBounds].
//
// The master of a node fetches a backlog, and messages that it no longer has, from a slave: see
// docs/page-cache.md#fetching-from-the-slave.
//
// A reader that continues at the NextOffset of its batch notices if the queue was deleted or truncated below it since.
// It gets no records, but getmessage.OffsetOverflowBadly with the offset of the first new message, also on a slave.
func (s *Store) Get(ctx context.Context, req *getmessage.Request, b *getmessage.Batch) error {
	if req == nil || b == nil {
		return errors.New("get: the request or the batch is nil")
	}
	return s.getWith(ctx, req, b, pulls.Options{})
}

// GetWith implements [parts.Reads].
func (s inner) GetWith(ctx context.Context, req getmessage.Request, b *getmessage.Batch, o pulls.Options) error {
	return s.getWith(ctx, &req, b, o)
}

// getWith answers a pull, and compares it with the last one of its batch.
func (s *Store) getWith(ctx context.Context, req *getmessage.Request, b *getmessage.Batch, o pulls.Options) error {
	read, err := s.answer(ctx, req, b, o)
	if err != nil {
		return err
	}
	if to := pulls.Continuation(req, b); to < req.Offset && to < b.NextOffset {
		if err := s.moveBack(ctx, *req, b, to); err != nil {
			return s.explained(err)
		}
	}
	if b.NextOffset > b.MaxOffset { // the reader has its offset from another node
		read = nil
	}
	if req.Group == "" || !o.IsOwn {
		s.reportBatch(ctx, req, read, b.MinOffset, req.Offset, b.NextOffset)
	}
	pulls.Remember(b, &getmessage.Mark{Generation: read, Group: req.Group, From: b.NextOffset, Next: b.NextOffset})
	return nil
}

// moveBack replaces an answer by one without records, which sends the reader to a lower offset.
func (s *Store) moveBack(ctx context.Context, req getmessage.Request, b *getmessage.Batch, to int64) error {
	req.Offset = math.MaxInt64
	_, err := s.get(ctx, &req, b, pulls.Options{})
	b.Status, b.Hint, b.NextOffset = getmessage.OffsetOverflowBadly, getmessage.NoHint, to
	return err
}

// answer answers a pull whose offset belongs to the present generation of the queue. It returns the generation of the
// answer, or nil if the queue is unknown.
func (s *Store) answer(
	ctx context.Context, req *getmessage.Request, b *getmessage.Batch, o pulls.Options,
) (*generation.Generation, error) {
	if s.closed.Load() {
		return nil, ErrClosed
	}
	// A watched reader leaves dispatch to the background. Any other one needs it only once, before or after its read.
	skipsDispatch := o.IsWatched || s.dispatchFor(req)
	read, err := s.get(ctx, req, b, o)
	if err != nil {
		return nil, s.explained(err)
	}
	switch b.Status {
	case getmessage.OffsetOverflowOne, getmessage.OffsetOverflowBadly, getmessage.NoMessageInQueue:
		if read, err = s.retryAtEnd(ctx, req, b, o, read); err != nil {
			return nil, s.explained(err)
		}
	default:
		if b.NextOffset >= b.MaxOffset && !skipsDispatch {
			s.updateEnd(ctx, req, b, read)
		}
	}
	for observer := s.observers.Load(); observer != nil; observer = observer.next {
		observer.Pulled(b)
	}
	if s.groups != nil && req.Group != "" && !o.IsOwn {
		s.noteRead(req, b)
	}
	return read, nil
}

// dispatchFor dispatches the rest of the log if a request has room for more messages than its queue has so far, and
// reports whether it did. An append does not wait for dispatch, so a program that appends three messages and pulls once
// would otherwise get one, two or three of them.
func (s *Store) dispatchFor(req *getmessage.Request) bool {
	if s.readOnly || s.dispatch.Offset() >= s.log.Max() {
		return false
	}
	q, ok := s.view.Find(req.Topic, req.QueueID)
	if !ok {
		return false
	}
	if end, _ := q.KnownEnd(); end-max(req.Offset, 0) >= int64(cmp.Or(req.MaxMessages, memo.DefaultMessages)) {
		return false
	}
	s.dispatch.CatchUp()
	return true
}

// noteRead tells the node of a group that reads here, although no pull of the node has sent it.
func (s *Store) noteRead(req *getmessage.Request, b *getmessage.Batch) {
	if router := parts.Of(s).Router; router != nil {
		router.NoteRead(remote.Name{Group: req.Group, Topic: req.Topic, QueueID: req.QueueID}, b)
	}
}

// retryAtEnd repeats a pull that has found nothing, if the queue has another end after dispatch. An append does not
// wait for dispatch, so its message may be only in the log. The result is the generation of the batch.
func (s *Store) retryAtEnd(
	ctx context.Context, req *getmessage.Request, b *getmessage.Batch, o pulls.Options, read *generation.Generation,
) (_ *generation.Generation, err error) {
	if err := s.dispatch.Refresh(ctx); err != nil {
		return nil, err
	}
	q, ok := s.view.Find(req.Topic, req.QueueID)
	if !ok {
		return read, nil
	}
	if end, _ := q.KnownEnd(); end != b.MaxOffset {
		if read, err = s.get(ctx, req, b, o); err != nil {
			return nil, err
		}
	}
	if req.Offset > b.MaxOffset && s.log.Max() < s.inherited.Load() && req.Offset <= q.NextOffset() {
		// The last master has shown the reader messages that this one still hides.
		b.Status, b.NextOffset = getmessage.OffsetOverflowOne, req.Offset
	}
	return read, nil
}

// updateEnd raises the MaxOffset of a batch that has reached it, if the queue has more messages after dispatch. The
// reader would otherwise stop before messages whose appends have returned.
func (s *Store) updateEnd(
	ctx context.Context, req *getmessage.Request, b *getmessage.Batch, read *generation.Generation,
) {
	_ = s.dispatch.Refresh(ctx) // the batch is valid, and the next pull returns the error
	if q, ok := s.view.Find(req.Topic, req.QueueID); ok {
		if end, _ := q.KnownEnd(); q.Generation() == read && !read.Ended() {
			b.MaxOffset = max(b.MaxOffset, end)
		}
	}
}

// get reads a batch from one generation of a queue, and returns that generation.
func (s *Store) get(
	ctx context.Context, req *getmessage.Request, b *getmessage.Batch, o pulls.Options,
) (*generation.Generation, error) {
	for {
		found, ok := s.view.Find(req.Topic, req.QueueID)
		if !ok {
			return nil, s.reader.GetWith(ctx, nil, req, b, o.Fetch)
		}
		read := found.Generation()
		shown, err := found.ForPulls(ctx)
		if err != nil {
			b.Release()
			return read, fmt.Errorf("get %s/%d at %d: %w", req.Topic, req.QueueID, req.Offset, err)
		}
		err = s.reader.GetWith(ctx, shown, req, b, o.Fetch)
		if err != nil && s.outOfService(err, found) {
			err = s.reader.GetWith(ctx, shown, req, b, o.Fetch)
		}
		if err == nil && b.Status == getmessage.OffsetTooSmall && s.mayRepeat(ctx, found, req, o, b.MinOffset) {
			err = s.getRepeated(ctx, found, req, b, o.Fetch)
		}
		if !read.Ended() {
			return read, err
		}
	}
}

// outOfService stops the use of a file whose mapping faulted. It returns true if the pull should be repeated:
// queue entries are rebuilt from the log, and records before a bad segment can be returned.
func (s *Store) outOfService(err error, q view.Queue) (again bool) {
	var corruption *message.CorruptionError
	if !errors.Is(err, mapfile.ErrFault) || !errors.As(err, &corruption) {
		return false
	}
	s.logLimited(slog.LevelError, "file out of service", "file", corruption.File, "offset", corruption.Offset)
	return s.log.Quarantine(corruption) || q.Quarantine(corruption)
}

// After a crash or a fail-over, a group gets messages again that the MaxMessages of its topic hides from all other
// readers. repeats.go in internal/store/retention has the reason and the bounds.

// mayRepeat reports whether a request is that of such a group. first is where the queue begins for other readers.
func (s *Store) mayRepeat(
	ctx context.Context, q view.Queue, req *getmessage.Request, o pulls.Options, first int64,
) bool {
	if s.catalog == nil || s.readOnly || req.Group == "" || s.Role() != getmessage.Master {
		return false
	}
	lost := s.retention.LostCommits()
	if lost <= s.log.Min() {
		return false
	}
	// After an error the group is told of the loss.
	if trimmed, _, err := q.Recorded().Bounds(ctx); err != nil || req.Offset < trimmed {
		return false
	}
	if formerEnd, err := q.NumberAt(lost); err != nil || first > formerEnd {
		return false
	}
	return o.IsOfWorkQueue || s.groups.HasOffsetUpTo(req.Topic, req.Group, req.QueueID, req.Offset)
}

// getRepeated answers a request for which mayRepeat holds. Slaves hide those messages, so it involves none.
func (s *Store) getRepeated(
	ctx context.Context, q view.Queue, req *getmessage.Request, b *getmessage.Batch, f getmessage.Fetch,
) error {
	shown, err := q.Recorded().ForPulls(ctx)
	if err != nil {
		return err
	}
	f.Movable = true // so that the master does not fetch
	err = s.reader.GetWith(ctx, shown, req, b, f)
	b.Decision.SuggestSlave = false
	return err
}

// Pull is [Store.Get] that waits. It returns with records, or with Lost or Corrupt set in the batch.
//
// In a loop, set req.Advance: Pull then moves req.Offset past each batch that it returns. Without it, the caller sets
// req.Offset to the batch's NextOffset, or gets the same batch again.
//
//	req := getmessage.Request{Topic: "orders", Advance: true}
//	for store.Pull(ctx, &req, &batch) == nil {
//		for _, record := range batch.Records() { … }
//	}
//
// In both cases Pull moves req.Offset past messages that the filter rejects while it waits, and back if the queue is
// deleted or truncated. That includes the time between two calls, because the request and the batch remember the
// generation of their last pull: reuse one of them. An offset outside of that pull is taken literally. For a position
// that outlasts the process, see [Position].
//
// Give each reader its own batch. A shared one can have the generation of another reader's pull, and then makes this
// reader repeat messages after a deletion.
//
// A master moves an offset beyond the end of the queue to that end, or to 0 if the offset can be from before a deletion
// of the queue. A slave waits for it. If a slave reports Lost, its master may still have the messages.
//
// The errors are those of Get and of ctx, and [ErrUnknownQueue] for an empty topic or a negative queue id.
func (s *Store) Pull(ctx context.Context, req *getmessage.Request, b *getmessage.Batch) error {
	if req == nil {
		return errors.New("pull: the request is nil")
	}
	one := [1]getmessage.Request{*req}
	_, err := s.PullAny(ctx, one[:], b)
	*req = one[0]
	return err
}

// PullAny is [Store.Pull] for several queues. It returns the index of the request that it has answered or that has
// failed, else -1. Set Advance in the requests, or else set the Offset of the answered one to the batch's NextOffset.
// Call it again with the same batch: queues with messages then take turns, and those on disk are read in the order of
// the log. A call that waits takes time for each request; for thousands of queues use [Store.Register].
func (s *Store) PullAny(ctx context.Context, reqs []getmessage.Request, b *getmessage.Batch) (index int, err error) {
	if len(reqs) == 0 || b == nil {
		return -1, errors.New("pull: there is no request, or the batch is nil")
	}
	for isFirstRound := true; ; isFirstRound = false {
		b.Release()
		if err := ctx.Err(); err != nil {
			return -1, err
		}
		idle := true
		for round := pulls.Round(b, len(reqs)); round.Next(); {
			req := &reqs[round.Queue]
			mark := &req.Mark
			if isFirstRound {
				pulls.Adopt(req, b)
			}
			from := req.Offset
			done, err := s.tryPull(ctx, req, b)
			pulls.Remember(b, mark)
			if len(reqs) > 1 && pulls.TakeMissed(b) {
				s.sweep(reqs, round.Queue)
			}
			if err == nil && mark.Next == b.NextOffset {
				s.reportBatch(ctx, req, mark.Generation, b.MinOffset, from, mark.Next)
			}
			if done && req.Advance {
				req.Offset = b.NextOffset
			}
			if done || err != nil {
				if len(reqs) > 1 {
					pulls.EndRound(b, &round)
				}
				return round.Queue, err
			}
			idle = idle && req.Offset == from
		}
		if idle {
			s.waitAny(ctx, reqs)
		}
	}
}

// tryPull pulls once, and reports whether the batch is an answer of [Store.Pull]. If not, it moves req.Offset. The
// offset belongs to the generation in the request's mark, which tryPull updates.
func (s *Store) tryPull(ctx context.Context, req *getmessage.Request, b *getmessage.Batch) (done bool, err error) {
	if pulls.Rewind(req) {
		return false, nil
	}
	read, err := s.answer(ctx, req, b, pulls.Options{})
	if err == nil && b.NextOffset < req.Offset {
		s.dispatch.Synchronize(ctx)
		read, err = s.answer(ctx, req, b, pulls.Options{})
	}
	if pulls.Rewind(req) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	req.Mark.Generation = cmp.Or(read, req.Mark.Generation) // a deleted queue leaves the table
	switch b.Status {
	case getmessage.NoMatchedLogicQueue:
		return false, fmt.Errorf("pull: %w: %.300q/%d", ErrUnknownQueue, req.Topic, req.QueueID)
	case getmessage.OffsetTooSmall:
		b.NextOffset = b.MinOffset // on a slave, too
	case getmessage.MessageWasRemoving:
		if len(b.Corrupt) == 0 {
			b.Lost = b.NextOffset - req.Offset
		}
	case getmessage.OffsetOverflowBadly, getmessage.NoMessageInQueue:
		if b.NextOffset < req.Offset && s.mayPrecedeDeletion(req) {
			b.NextOffset = 0
			pulls.Abandon(req, 0)
		}
	}
	if b.Status == getmessage.Found || b.Lost > 0 || len(b.Corrupt) > 0 {
		pulls.Answer(req, b.NextOffset)
		return true, nil
	}
	pulls.Move(req, b.NextOffset)
	return false, nil
}

// mayPrecedeDeletion reports whether a deleted generation of a queue can have reached the offset of a request. A higher
// offset is a caller's way to ask for the end of the queue.
func (s *Store) mayPrecedeDeletion(req *getmessage.Request) bool {
	return req.Offset <= s.view.DeletedBelow(req.Topic, req.QueueID)/framing.MinSize
}

// waitAny returns when one of the pulls should be repeated, or ctx has ended.
func (s *Store) waitAny(ctx context.Context, reqs []getmessage.Request) {
	type wakeup struct {
		index  int
		offset int64
	}
	woken := make(chan wakeup, len(reqs))
	for i := range reqs {
		req := &reqs[i]
		cancel := s.Register(req, time.Time{}, func(w getmessage.Woken) { woken <- wakeup{i, w.Offset} })
		defer cancel()
		if req.Mark.Generation.Rewind(req.Offset) != req.Offset { // since the pull
			return
		}
	}
	select {
	case w := <-woken:
		s.skipRejected(&reqs[w.index], w.offset)
	case <-ctx.Done():
	}
}

// skipRejected moves a request past the messages that its waiter has rejected, unless they are of another generation.
func (s *Store) skipRejected(req *getmessage.Request, to int64) {
	if q, ok := s.view.Find(req.Topic, req.QueueID); ok && q.Generation() == req.Mark.Generation {
		s.reportRequest(req, req.Mark.Generation, 0, req.Offset, to)
		pulls.Move(req, to)
	}
}

// Register calls fn once, when a pull that found nothing yet should be repeated, or at the deadline (the zero time is
// none). The request's offset is the NextOffset of the caller's last pull. A message wakes the waiter if its queue
// entry may match the filter, or if it became visible since that pull. So the next pull can still find nothing. The
// request is not retained.
//
// fn runs on another goroutine and without a lock: it may register, cancel and pull. It should not block, because
// waiters that are woken together are called one after the other, and it must not close this store. The filter's
// MatchEntry is called under a lock, and must not call the store.
//
// cancel removes the waiter. It returns false if fn was called or is about to be. It may be called again, and by fn.
//
// These events wake waiters, or do not:
//
//	no message can arrive at the offset       Changed, at once: below the queue's minimum; on a
//	                                          master above its end, or not 0 in an unknown queue
//	Append, AppendRaw, SetVisibleLimit up     Arrived, when the message is visible in its queue
//	SetVisibleLimit down, retention           not woken: visible messages stay visible
//	DeleteTopic, DeleteQueue, ApplyDeletions  Deleted, when the queue was cleared
//	Truncate, SetRole                         Changed, all waiters: the answer may be another one
//	a failure (ErrFailed)                     not woken: a pull would find nothing new
//	Close                                     Closed, also for later registrations
//
// A store that was opened for reading only polls for another process's messages every 50 ms while there
// are waiters. An error wakes all of them with Changed, and Get returns it.
func (s *Store) Register(req *getmessage.Request, deadline time.Time, fn func(getmessage.Woken)) (cancel func() bool) {
	return s.waiters.Register(req, deadline, s.reportWait(req, fn))
}

// findQueue returns a queue for waiters, nil for an unknown one.
func (s *Store) findQueue(topic string, id int32) getmessage.Queue {
	q, ok := s.view.Find(topic, id)
	if !ok {
		return nil
	}
	shown, _ := q.ForPulls(s.run) // the next pull returns the error
	return shown
}
