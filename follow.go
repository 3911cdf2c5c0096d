package warmlog

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/store/rewinds"
	"github.com/warmlog/warmlog/message"
)

// Item is a record of [Store.FollowFrom], [Store.FollowMessages] or [Store.FollowLogFrom]. Its view is read-only, and
// valid until the next iteration: keep it with [message.View.Clone]. An item that comes with an error has no view.
type Item struct {
	message.View
	// Next is the offset to resume from, also beside an error. After a deletion or truncation, a saved offset can name
	// another message.
	Next int64
	// Position is the same place in a form that is safe to save.
	Position Position
}

// FollowFrom iterates over the messages of a queue from a position on, and waits for new ones. The zero Position is the
// oldest message that the queue still has, and [PositionAt] makes one of an offset. FollowFrom verifies checksums.
// After these errors the iteration continues, at the item's Next:
//
//   - [ErrCorrupt]: a record was skipped. With Options.Strict the iteration ends instead.
//   - [ErrGone]: messages expired before they were read.
//   - [ErrBeyond]: the position has moved back, because the queue was deleted or truncated. A read-only store
//     goes back to the beginning of the truncated segment, and so repeats messages.
//
// Any other error ends it, such as that of ctx or [ErrClosed].
//
// If the reader cannot continue exactly at a saved position, the first item has the report of [Store.Resume] as its
// error, and the iteration continues.
func (s *Store) FollowFrom(ctx context.Context, topic string, queue int32, from Position) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		var b getmessage.Batch
		defer b.Release()
		c := s.newCursor(ctx, fmt.Sprintf("%.300s/%d", topic, queue), from, yield)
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

// FollowLogFrom iterates over every record of the log in physical order, and waits for new ones. That includes deleted
// messages, cancelled timers, open transactions and the store's own records. To get only the messages that consumers
// get, use [Store.FollowMessages].
//
// from is the zero Position for the oldest record, the position of one of its items, or [PositionAt] the physical
// offset of a record. The errors are those of [Store.FollowFrom].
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
	seen   *rewinds.Rewind // in the log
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
		c.store.reportBatch(c.ctx, req, generation.MarkOf(req).Generation, b.MinOffset, req.Offset, item.Next)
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
	records := s.records
	records.AwaitRepair = s.awaitAllNodes
	err := records.Read(c.ctx, c.next, end, func(v *message.View, pos int64) error {
		item := Item{View: *v, Position: c.saved, Next: pos + int64(v.Size())}
		item.Position.advance(anchorOf(v), item.Next)
		if !interrupted() {
			s.reportRecord(c.ctx, v)
		}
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
