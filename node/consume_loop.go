package node

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/files/topicwatch"
	"github.com/warmlog/warmlog/internal/node/offsets"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
)

// consumeLoop is a call of [Node.Consume]. Each turn reads one batch at the offset that the group has at that moment.
// So the loop follows resets and fail-overs by the rules of the table of offsets, and has none of its own.
type consumeLoop struct {
	node    *Node
	options ConsumeOptions
	handle  func([]message.View) error

	watcher *topicwatch.Watcher
	cursors map[int32]cursor
	batch   getmessage.Batch
}

// cursor is the last offset that the loop has read from or committed in a queue. The table of offsets does not know the
// generation to which an offset belongs, so only the cursor shows that the queue was deleted below it.
type cursor struct {
	offset     int64
	generation *generation.Generation
}

func (l *consumeLoop) run(ctx context.Context) error {
	if err := l.awaitMaster(ctx); err != nil {
		return err
	}
	for {
		queue, err := l.watcher.Next(ctx) // a change of the role and Close mark all queues
		if err = cmp.Or(err, l.node.lifecycle.CheckOpen()); err != nil {
			return err
		}
		switch {
		case !l.node.router.Leads():
			err = l.awaitMaster(ctx)
		case queue == topicwatch.All:
			l.markQueues()
		default:
			err = l.turn(ctx, queue)
		}
		if err != nil {
			return err
		}
	}
}

// awaitMaster waits until the node is a master that has the offsets of the other nodes, and marks all queues.
func (l *consumeLoop) awaitMaster(ctx context.Context) error {
	n := l.node
	if !n.router.Leads() {
		clear(l.cursors) // another master moves the group in the meantime
	}
	for {
		err := n.replication.Ready(ctx)
		if err == nil {
			err = n.offsets.Await(ctx)
		}
		if !errors.Is(err, replication.ErrStarting) {
			l.watcher.MarkAll()
			return cmp.Or(n.lifecycle.CheckOpen(), err)
		}
	}
}

// markQueues gives each queue of the topic a turn.
func (l *consumeLoop) markQueues() {
	ids := parts.Of(l.node.store).Queues.IDs(l.options.Topic)
	slices.Sort(ids)
	for _, id := range ids {
		l.watcher.Mark(id)
	}
}

// turn reads, delivers and commits one batch of a queue. If there may be more, it marks the queue again.
func (l *consumeLoop) turn(ctx context.Context, queue int32) error {
	n, b := l.node, &l.batch
	p := offsets.Position{Topic: l.options.Topic, Group: l.options.Group, Queue: queue}
	epoch := n.offsets.Epoch()
	from, ok, err := l.locate(ctx, p)
	if err != nil || !ok {
		return err
	}
	defer b.Release()
	if err := l.read(ctx, p, from.offset); err != nil {
		return err
	}
	if from.generation.Ended() || epoch != n.offsets.Epoch() || n.offsets.IsReset(p) {
		l.watcher.Mark(queue) // the group may have been moved during the read
		return nil
	}
	if b.NextOffset <= from.offset { // the store marks the queue when there is more
		return nil
	}
	delivered, err := l.deliver(p, from.offset)
	if err != nil {
		return err
	}
	b.Release() // a flush can take long
	if err := l.commit(p, from, b.NextOffset); err != nil {
		return err
	}
	if b.NextOffset < b.MaxOffset {
		l.watcher.Mark(queue)
	}
	if delivered && l.options.Durable {
		return l.flush(ctx)
	}
	return nil
}

// locate returns where the group continues in a queue, and makes that its offset. So retention knows of a new group
// before its first batch is processed. ok is false if the queue has had no message since it was created or deleted.
func (l *consumeLoop) locate(ctx context.Context, p offsets.Position) (at cursor, ok bool, err error) {
	n := l.node
	var first, visible int64
	if q, exists := parts.Of(n.store).Queues.Find(p.Topic, p.Queue); exists {
		at.generation = q.Generation() // first: it must not be later than that of the offset
		if first, visible, err = q.Bounds(ctx); err != nil {
			return at, false, cmp.Or(n.lifecycle.CheckOpen(), err)
		}
	}
	stored, found := n.offsets.Follow(p)
	if !found && visible == 0 {
		delete(l.cursors, p.Queue)
		return at, false, nil
	}
	last, hasCursor := l.cursors[p.Queue]
	rewound := last.generation.Rewind(last.offset)
	switch {
	case hasCursor && (!found || stored == last.offset):
		at.offset = rewound
	case found:
		at.offset = stored
	default:
		at.offset = first
	}
	if end, beyond := n.endBelow(p, at.offset); beyond { // a slave has accepted the offset, or the queue was deleted
		at.offset = end
		if hasCursor || n.wasDeleted(p) {
			at.offset = min(rewound, end)
		}
	}
	if !found || at.offset != stored {
		if err := n.offsets.Commit(p, at.offset); err != nil {
			return at, false, err
		}
	}
	l.cursors[p.Queue] = at
	return at, visible > 0, nil
}

// read reads the batch at an offset.
func (l *consumeLoop) read(ctx context.Context, p offsets.Position, offset int64) error {
	o := &l.options
	generation.Forget(&l.batch) // the cursors have the generations
	return l.node.store.Get(ctx, &getmessage.Request{
		Group: p.Group, Topic: p.Topic, QueueID: p.Queue, Offset: offset,
		MaxMessages: o.MaxMessages, MaxBytes: o.MaxBytes, Filter: o.Filter, Verify: true,
	}, &l.batch)
}

// deliver passes the gap and the records of the batch to the caller, and reports whether there was either.
func (l *consumeLoop) deliver(p offsets.Position, from int64) (delivered bool, err error) {
	b := &l.batch
	lost := b.Lost
	if b.Status == getmessage.MessageWasRemoving && len(b.Corrupt) == 0 {
		lost = b.NextOffset - from
	}
	hasGap := lost > 0 || len(b.Corrupt) > 0
	if hasGap {
		gap := &GapError{Topic: p.Topic, QueueID: p.Queue, Offset: from, Lost: lost, Corrupt: slices.Clone(b.Corrupt)}
		if l.options.Skip == nil {
			return false, gap
		}
		if err := l.options.Skip(gap); err != nil {
			return false, err
		}
		if lost > 0 {
			l.node.router.WarnSkipped(p, from, b.NextOffset)
		}
	}
	records := b.Records()
	if len(records) == 0 {
		return hasGap, nil
	}
	fault := getmessage.Guard(func() { err = l.handle(records) })
	return true, cmp.Or(fault, err)
}

// commit moves the group past a batch that was processed. If the group was moved out of the batch in the meantime, or
// its messages were replaced, the queue gets another turn instead.
func (l *consumeLoop) commit(p offsets.Position, from cursor, next int64) error {
	n := l.node
	if err := n.lifecycle.CheckOpen(); err != nil {
		return err
	}
	next = from.generation.Rewind(next)
	if stored, found := n.offsets.Offset(p); next > from.offset && (!found || from.offset <= stored && stored < next) {
		if err := n.offsets.Commit(p, next); err != nil {
			return err
		}
		l.cursors[p.Queue] = cursor{next, from.generation}
	}
	if stored, _ := n.offsets.Offset(p); stored != l.batch.NextOffset {
		l.watcher.Mark(p.Queue)
	}
	return nil
}

// flush waits until the commits are durable, or this node is no longer the master.
func (l *consumeLoop) flush(ctx context.Context) error {
	for {
		err := l.node.FlushOffsets(ctx)
		if !errors.Is(err, replication.ErrNotHeld) {
			return err
		}
		if !l.node.router.Leads() {
			return nil
		}
	}
}
