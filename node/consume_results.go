package node

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/node/offsets"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/work"
)

// turnWithResults is turnInOrder for a loop with results.
func (l *consumeLoop) turnWithResults(ctx context.Context, queue int32) error {
	if err := l.options.Results.begin(); err != nil {
		return err
	}
	defer l.options.Results.end()
	return l.turnInOrder(ctx, queue)
}

// turnInOrder is the turn of a queue. On a full disk the queues of the loop's first segment go first. That also holds
// without Results, because the function may append its results itself: see warmlog.PutOptions.Input.
func (l *consumeLoop) turnInOrder(ctx context.Context, queue int32) error {
	n := l.node
	hasRead, err := l.front.Read(ctx, func(end work.Position) (bool, error) {
		p := l.position(end.QueueID)
		before, _ := n.offsets.Offset(p)
		if before >= end.Offset {
			return false, nil
		}
		err := l.turn(ctx, p.Queue)
		after, _ := n.offsets.Offset(p)
		return after != before || !n.router.Leads(), cmp.Or(err, ctx.Err())
	})
	if hasRead || err != nil {
		l.watcher.Mark(queue)
		return err
	}
	return l.turn(ctx, l.pick(queue))
}

// unread returns the next message of the group, for each queue of the loop that has one.
func (l *consumeLoop) unread(ctx context.Context) (all []work.Position, _ error) {
	n, topic := l.node, l.options.Topic
	for _, id := range l.queueIDs() {
		offset, _ := n.offsets.Offset(l.position(id))
		first, end, err := parts.Of(n.store).LocalBounds(ctx, topic, id)
		if next := max(offset, first); err == nil && next < end { // the turn of the queue returns the error
			all = append(all, work.Position{Topic: topic, QueueID: id, Offset: next})
		}
	}
	return all, nil
}

// refusalsPerCheck is the number of attempts on a full disk after which the loop looks whether it should wait for this
// batch at all. The check reads an entry of each queue.
const refusalsPerCheck = 4

// commitResults stores the results of a batch, and moves the group past it. It drops them if the group was moved in
// the meantime, if this node is no longer the master, if the disk has no space before other queues were read, or if
// those of smaller batches may fit.
func (l *consumeLoop) commitResults(ctx context.Context, p offsets.Position, from cursor, next int64) error {
	mark := from.Mark
	mark.Reader, mark.Offset = p.Hash(), next
	o := warmlog.PutOptions{Commit: &warmlog.Commit{
		Topic: p.Topic, QueueID: p.Queue, Group: p.Group, From: from.Offset, To: next,
		Mark: warmlog.Mark(positions.Seal(mark)),
	}}
	if l.options.Durable {
		o.Durability = warmlog.Flushed
	}
	putCtx := ctx
	if ctx.Err() != nil { // the function has stopped the loop in this batch, whose results must still be stored
		putCtx = context.WithoutCancel(ctx)
	}
	var placed []warmlog.Appended
	refusals, isLarge := 0, l.maxMessages() > smallBatch
	err := l.persist(ctx, func() (err error) {
		if from.generation.Rewind(next) < next {
			return warmlog.ErrMoved
		}
		fault := getmessage.Guard(func() { placed, err = l.node.store.Put(putCtx, o, l.options.Results.messages...) })
		if isLarge && (errors.Is(err, warmlog.ErrNoSpace) || errors.Is(err, commitlog.ErrTooLarge)) {
			l.smallTurns = 1 + len(l.batch.Records())/smallBatch
			return warmlog.ErrMoved
		}
		if errors.Is(err, warmlog.ErrNoSpace) {
			if refusals++; refusals%refusalsPerCheck == 0 && l.front.Precedes(ctx, p.Topic, p.Queue) {
				return warmlog.ErrMoved
			}
		}
		return cmp.Or(fault, err)
	})
	if offsets.IsOvertaken(err) { // perhaps by an earlier attempt, whose wait has failed
		return l.flush(ctx, p)
	}
	l.smallTurns = max(l.smallTurns-1, 0)
	if left := slices.DeleteFunc(placed, func(a warmlog.Appended) bool { return !a.Duplicate }); len(left) > 0 {
		l.node.router.WarnLeftOut(p, from.Offset, len(left))
	}
	return err
}

// smallBatch is the size of the batches that replace one whose results have not fit.
const smallBatch = 32

// maxMessages returns the limit of the next batch.
func (l *consumeLoop) maxMessages() int {
	if l.smallTurns > 0 {
		return smallBatch
	}
	return l.options.MaxMessages
}
