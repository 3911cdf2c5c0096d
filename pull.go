package warmlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/store/dispatch"
	"github.com/warmlog/warmlog/message"
)

// Pull is [Store.Get] that waits. It returns with records, or with Lost or Corrupt set in the batch. Continue at the
// batch's NextOffset.
//
// Pull keeps req.Offset current. It moves it past messages that the filter rejects, and back if the queue is deleted or
// truncated. That includes the time between two calls, because the request and the batch remember the generation of
// their last pull: reuse one of them. An offset outside of that pull is taken literally. For a position that outlasts
// the process, see [Position].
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
// failed, else -1. Set the Offset of that request to the batch's NextOffset, and call it again with the same batch:
// queues with messages then take turns. A call that waits takes time for each request; for thousands of queues use
// [Store.Register].
func (s *Store) PullAny(ctx context.Context, reqs []getmessage.Request, b *getmessage.Batch) (index int, err error) {
	if len(reqs) == 0 || b == nil {
		return -1, errors.New("pull: there is no request, or the batch is nil")
	}
	first := b.Turn
	if first <= 0 || first > len(reqs) {
		first = rand.IntN(len(reqs))
	}
	marks := generation.MarksOf(b)
	for isFirstRound := true; ; isFirstRound = false {
		b.Release()
		if err := ctx.Err(); err != nil {
			return -1, err
		}
		idle := true
		for n := range reqs {
			i := (first + n) % len(reqs)
			req := &reqs[i]
			mark := generation.MarkOf(req)
			if isFirstRound {
				req.Offset = marks.Adopt(mark, readerOf(req), req.Offset)
			}
			from := req.Offset
			done, err := s.tryPull(ctx, req, b)
			marks.Remember(mark)
			if done || err != nil {
				if len(reqs) > 1 {
					b.Turn = i + 1
				}
				return i, err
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
	if rewind(req) {
		return false, nil
	}
	read, err := s.answer(ctx, req, b)
	if err == nil && b.NextOffset < req.Offset {
		s.dispatch.Synchronize(ctx)
		read, err = s.answer(ctx, req, b)
	}
	if rewind(req) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	mark := generation.MarkOf(req)
	mark.Generation = cmp.Or(read, mark.Generation) // a deleted queue leaves the table
	switch b.Status {
	case getmessage.NoMatchedLogicQueue:
		return false, fmt.Errorf("pull: %w: %q/%d", ErrUnknownQueue, req.Topic, req.QueueID)
	case getmessage.OffsetTooSmall:
		b.NextOffset = b.MinOffset // on a slave, too
	case getmessage.MessageWasRemoving:
		if len(b.Corrupt) == 0 {
			b.Lost = b.NextOffset - req.Offset
		}
	case getmessage.OffsetOverflowBadly, getmessage.NoMessageInQueue:
		if b.NextOffset < req.Offset && s.mayPrecedeDeletion(req) {
			b.NextOffset = 0
			mark.Abandon(0)
		}
	}
	if b.Status == getmessage.Found || b.Lost > 0 || len(b.Corrupt) > 0 {
		mark.Answer(b.NextOffset)
		return true, nil
	}
	req.Offset = b.NextOffset
	mark.Move(req.Offset)
	return false, nil
}

func readerOf(req *getmessage.Request) *generation.Reader {
	return &generation.Reader{Group: req.Group, Topic: req.Topic, QueueID: req.QueueID}
}

// rewind moves a request back if its queue was deleted or truncated below its offset, and reports whether it did.
func rewind(req *getmessage.Request) bool {
	mark := generation.MarkOf(req)
	to := mark.Generation.Rewind(req.Offset)
	if to == req.Offset {
		return false
	}
	req.Offset = to
	mark.Abandon(to)
	return true
}

// mayPrecedeDeletion reports whether a deleted generation of a queue can have reached the offset of a request. A higher
// offset is a caller's way to ask for the end of the queue.
func (s *Store) mayPrecedeDeletion(req *getmessage.Request) bool {
	return req.Offset <= s.dispatch.DeletedBelow(req.Topic, req.QueueID)/message.MinSize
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
		if generation.MarkOf(req).Generation.Rewind(req.Offset) != req.Offset { // since the pull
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
	mark := generation.MarkOf(req)
	if q := s.queues.Get(req.Topic, req.QueueID); q != nil && generation.Of(q) == mark.Generation {
		req.Offset = to
		mark.Move(to)
	}
}

// Register calls fn once, when a pull that found nothing yet should be repeated, or at the deadline (the
// zero time is none). [getmessage.Waiters.Register] has the details. fn runs on another goroutine. It
// should not block, and must not close this store. cancel reports whether it was in time.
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
	return s.waiters.Register(req, deadline, fn)
}

// findQueue returns a queue for waiters, nil for an unknown one.
func (s *Store) findQueue(topic string, id int32) getmessage.Queue {
	if q := s.queues.Get(topic, id); q != nil {
		return q
	}
	return nil // a nil *Queue would not be a nil Queue
}

// Item is a record of [Store.Follow] or [Store.FollowLog]. Its view is valid until the next iteration: keep it with
// [message.View.Clone]. An item that comes with an error has no view.
type Item struct {
	message.View
	// Next is the offset to resume from, also beside an error. After a deletion or truncation, a saved offset can name
	// another message.
	Next int64
	// Position is the same place in a form that is safe to save.
	Position Position
}

// Follow iterates over the messages of a queue from a queue offset on, and waits for new ones. 0 is the oldest message
// that the queue still has. Follow verifies checksums. After these errors the iteration continues, at the item's Next:
//
//   - [ErrCorrupt]: a record was skipped. With Options.Strict the iteration ends instead.
//   - [ErrGone]: messages expired before they were read.
//   - [ErrBeyond]: the position has moved back, because the queue was deleted or truncated. A read-only store
//     goes back to the beginning of the truncated segment, and so repeats messages.
//
// Any other error ends it, such as that of ctx or [ErrClosed].
func (s *Store) Follow(ctx context.Context, topic string, queue int32, from int64) iter.Seq2[Item, error] {
	return s.FollowFrom(ctx, topic, queue, Position{next: max(from, 0)})
}

// FollowFrom is [Store.Follow] from a saved position. If the reader cannot continue exactly there, the first item has
// the report of [Store.Resume] as its error, and the iteration continues.
func (s *Store) FollowFrom(ctx context.Context, topic string, queue int32, from Position) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		var b getmessage.Batch
		defer b.Release()
		c := s.newCursor(ctx, fmt.Sprintf("%s/%d", topic, queue), from, yield)
		reqs := []getmessage.Request{{Topic: topic, QueueID: queue, CheckAll: true}}
		c.begin(s.resumeQueue(ctx, &reqs[0], from))
		for req := &reqs[0]; c.active(); {
			req.Offset = c.next
			done, err := s.tryPull(ctx, req, &b)
			switch {
			case err != nil:
				c.fail(err)
			case done && b.Lost == 0:
				c.emitBatch(req, &b)
			case done:
				c.jump(b.NextOffset)
			case req.Offset != c.next:
				c.jump(req.Offset)
			default:
				s.waitAny(ctx, reqs)
			}
		}
	}
}

// FollowLog iterates over the records of all topics in physical order, and waits for new ones. from is 0 for the oldest
// record, or the Next of an item, which is a physical offset. Like [Store.Records] it includes records that are in no
// queue, and those of deleted topics. The errors are those of [Store.Follow].
func (s *Store) FollowLog(ctx context.Context, from int64) iter.Seq2[Item, error] {
	return s.FollowLogFrom(ctx, Position{next: max(from, 0)})
}

// FollowLogFrom is [Store.FollowLog] from the position of one of its items: see [Store.FollowFrom].
func (s *Store) FollowLogFrom(ctx context.Context, from Position) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		c := s.newCursor(ctx, "the log", from, yield)
		c.begin(c.resumeLog())
		beyond := func() bool {
			return c.next > s.log.Max() && s.Role() == getmessage.Master && c.next > s.Replica().Ends().Written
		}
		for c.active() {
			err := s.Replica().Await(ctx, func() bool { return s.log.Max() > c.next || c.seen.Outdated() || beyond() })
			if beyond() {
				s.dispatch.Synchronize(ctx)
			}
			switch {
			case err != nil:
				c.fail(err)
			case c.seen.Outdated():
				c.seen = c.seen.Next()
				c.jump(min(c.next, c.seen.LogEnd()))
			case beyond():
				c.jump(s.log.Max())
			case c.next < s.log.Min():
				c.skipExpired()
			default:
				c.emitLog()
			}
		}
	}
}

// cursor is the position of an iteration that follows a queue or the log.
type cursor struct {
	store  *Store
	ctx    context.Context
	name   string // for errors
	yield  func(Item, error) bool
	seen   *dispatch.Rewind // in the log
	next   int64
	saved  Position // of the last item
	oldest bool     // the caller asked for the oldest record, and has had no item yet
	ended  bool
}

func (s *Store) newCursor(ctx context.Context, name string, from Position, yield func(Item, error) bool) *cursor {
	return &cursor{
		store: s, ctx: ctx, name: name, yield: yield,
		next: from.next, saved: from, oldest: from == Position{},
	}
}

// begin moves the cursor to the place where its position resumes, and reports a difference to the caller.
func (c *cursor) begin(at resumption, err error) {
	if err != nil {
		c.fail(err)
		return
	}
	c.next = at.offset
	if at.report != nil {
		c.emit(Item{Position: at.position, Next: at.offset}, fmt.Errorf("follow %s %w", c.name, at.report))
	}
}

// active reports whether the iteration continues. It ends it if the context has ended or the store is closed.
func (c *cursor) active() bool {
	if err := c.ctx.Err(); err != nil {
		c.fail(err)
	} else if c.store.closed.Load() {
		c.fail(ErrClosed)
	}
	return !c.ended
}

// fail ends the iteration with an error.
func (c *cursor) fail(err error) {
	if !c.ended {
		c.yield(Item{Position: c.saved, Next: c.next}, c.store.explained(err))
	}
	c.ended = true
}

// emit passes an item to the caller, unless the iteration has ended.
func (c *cursor) emit(item Item, err error) {
	if c.store.options.Strict && errors.Is(err, ErrCorrupt) {
		c.fail(err)
	}
	if c.active() {
		c.saved = item.Position
		c.next, c.oldest, c.ended = item.Next, false, !c.yield(item, err)
	}
}

// jump moves the cursor without a record, and reports that to the caller.
func (c *cursor) jump(to int64) {
	if to == c.next || c.oldest {
		c.next = to
		return
	}
	reason := ErrGone
	if to < c.next {
		reason = ErrBeyond
	}
	item := Item{Position: c.saved.movedTo(to), Next: to}
	c.emit(item, fmt.Errorf("follow %s at %d: %w; continuing at %d", c.name, c.next, reason, to))
}

// emitBatch emits the records and corruptions of a batch in the order of their offsets.
func (c *cursor) emitBatch(req *getmessage.Request, b *getmessage.Batch) {
	records, corrupt := b.Records(), b.Corrupt
	for off := req.Offset; off < b.NextOffset; off++ {
		if c.ended || generation.MarkOf(req).Generation.Ended() {
			return
		}
		var found, fails bool
		var last anchored
		var err error
		item := Item{Next: off + 1}
		fault := getmessage.Guard(func() {
			if found = len(records) > 0 && records[0].Is(req.Topic, req.QueueID, off); !found {
				return
			}
			fails = !b.Decision.Cold && records[0].Check() != nil
			item.View, last = records[0], anchorOf(&records[0])
		})
		switch {
		case fails: // the next pull finds that too, and has the record repaired or skips it
			c.store.reader.Distrust()
			return
		case fault != nil:
			records, item.View, err = records[1:], message.View{}, fault
		case found:
			records = records[1:]
		case len(corrupt) > 0:
			corrupt, err = corrupt[1:], corrupt[0]
		default:
			continue // expired during the pull
		}
		c.jump(off)
		item.Position = c.saved
		if err == nil {
			item.Position.advance(last, item.Next)
		}
		c.emit(item, err)
	}
	c.jump(b.NextOffset)
}

// errInterrupted ends the scan of emitLog.
var errInterrupted = errors.New("interrupted")

// emitLog emits records up to the high watermark, or until the cursor has to jump.
func (c *cursor) emitLog() {
	s, end := c.store, c.store.log.Max()
	interrupted := func() bool { return c.ended || c.seen.Outdated() || c.next < s.log.Min() }
	emit := func(item Item, err error) error {
		if interrupted() {
			return errInterrupted
		}
		c.emit(item, err)
		return nil
	}
	err := s.records.Read(c.ctx, c.next, end, func(v *message.View, pos int64) error {
		item := Item{View: *v, Position: c.saved, Next: pos + int64(v.Size())}
		item.Position.advance(anchorOf(v), item.Next)
		return emit(item, nil)
	}, func(corruption *message.CorruptionError, _, to int64) error {
		s.dispatch.Synchronize(c.ctx)
		return emit(Item{Position: c.saved, Next: min(to, end)}, corruption)
	})
	if err != nil && err != errInterrupted {
		s.dispatch.Synchronize(c.ctx)
	}
	switch {
	case err == errInterrupted || interrupted():
	case err != nil:
		c.fail(err)
	default:
		c.next = max(c.next, end) // after a blank
	}
}
