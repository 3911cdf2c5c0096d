package node

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/files/topicwatch"
	"github.com/warmlog/warmlog/internal/files/turns"
	"github.com/warmlog/warmlog/internal/node/offsets"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/pulls"
	"github.com/warmlog/warmlog/internal/store/work"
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
	waits   *topicwatch.Waits // of the queues that need a slave
	order   turns.Order       // by queue id
	front   *work.Front
	batch   getmessage.Batch
	// beginFailures has the errors of [consumeLoop.begin] in the background, by queue id, until the queue's next turn.
	beginFailures sync.Map

	smallTurns int // see smallBatch
}

// cursor is the place from which the loop reads a batch. Its generation also tells how much of a batch is left after a
// truncation.
type cursor struct {
	positions.Mark
	generation *generation.Generation
}

func (l *consumeLoop) run(ctx context.Context) error {
	if err := l.awaitMaster(ctx); err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, l.watcher.MarkAll)
	defer stop()
	for {
		queue := l.watcher.Next() // the end of ctx, a change of the role and Close mark all queues
		err := cmp.Or(ctx.Err(), l.node.lifecycle.CheckOpen())
		if err != nil {
			return err
		}
		switch {
		case !l.node.router.Leads():
			err = l.awaitMaster(ctx)
		case queue == topicwatch.All:
			err = l.start(ctx)
			l.markQueues()
		case l.options.Results != nil:
			err = l.turnWithResults(ctx, queue)
		default:
			err = l.turnInOrder(ctx, queue)
		}
		if err != nil {
			return err
		}
	}
}

// awaitMaster waits until the node is a master that has the offsets of the other nodes, and marks all queues.
func (l *consumeLoop) awaitMaster(ctx context.Context) error {
	n := l.node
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

// start applies the Start of the options, if the group is new. In a topic of Retention.TrimConsumed, it gives any new
// group an offset, so that it outlasts a crash even if the topic has no message yet.
func (l *consumeLoop) start(ctx context.Context) error {
	o := &l.options
	if o.Start != 0 {
		return l.persist(ctx, func() error { return l.node.startGroup(ctx, o.Topic, o.Group, o.Start) })
	}
	if table := l.node.offsets; table.IsTrimmed(o.Topic) && !table.Current().HasProgress(o.Topic, o.Group) {
		var queue int32
		if len(o.Queues) > 0 {
			queue = o.Queues[0]
		}
		_, _ = l.begin(ctx, l.position(queue)) // the first turn reports a failure
	}
	return nil
}

// markQueues gives each queue of the topic a turn.
func (l *consumeLoop) markQueues() {
	for _, id := range l.queueIDs() {
		l.watcher.Mark(id)
	}
}

// queueIDs returns the queues of the loop in ascending order.
func (l *consumeLoop) queueIDs() []int32 {
	ids := parts.Of(l.node.store).Queues.IDs(l.options.Topic)
	slices.Sort(ids)
	return slices.DeleteFunc(ids, func(id int32) bool { return !l.watcher.Watches(id) })
}

// pick returns the queue that is read in the turn of a queue. One that yields its turn stays in the line.
func (l *consumeLoop) pick(turn int32) int32 {
	queue := int32(l.order.Pick(int(turn)))
	if queue == turn || l.node.offsets.IsReset(l.position(turn)) {
		return turn
	}
	l.watcher.Mark(turn)
	return queue
}

func (l *consumeLoop) position(queue int32) offsets.Position {
	return offsets.Position{Topic: l.options.Topic, Group: l.options.Group, Queue: queue}
}

// turn reads, delivers and commits one batch of a queue. If there may be more, it marks the queue again.
func (l *consumeLoop) turn(ctx context.Context, queue int32) error {
	n, b, p := l.node, &l.batch, l.position(queue)
	epochs, resets := n.offsets.Epochs(), n.offsets.Resets()
	if n.offsets.HiddenResults(p.Group) > 0 {
		l.watcher.Mark(queue) // the node may be a slave after the wait
		return cmp.Or(n.awaitResults(ctx, p.Group), n.lifecycle.CheckOpen())
	}
	from, ok, err := l.locate(ctx, p)
	if err != nil || !ok {
		l.order.Set(int(queue), turns.Resident)
		return err
	}
	defer b.Release()
	if err := l.read(ctx, p, from.Offset); err != nil {
		return err
	}
	l.order.Set(int(queue), pulls.Place(b))
	if pulls.TakeMissed(b) {
		l.sweep(queue)
	}
	isReset := resets != n.offsets.Resets() && n.offsets.IsReset(p)
	if from.generation.Ended() || epochs != n.offsets.Epochs() || isReset {
		l.watcher.Mark(queue) // the group may have been moved during the read
		return nil
	}
	if b.Status == getmessage.OffsetFoundNull && b.Decision.Reason == getmessage.NextExpired {
		l.awaitMessage(p, from.Offset)
		return nil
	}
	if b.NextOffset <= from.Offset { // the store marks the queue when there is more
		return nil
	}
	defer func() { l.options.Results.reset() }() // the function can give the loop its results
	delivered, err := l.deliver(p, from.Offset)
	if err = cmp.Or(err, n.lifecycle.CheckOpen()); err != nil {
		return err
	}
	isAtEnd := false
	if delivered && l.options.Results != nil {
		err = l.commitResults(ctx, p, from, b.NextOffset)
		stored, _ := n.offsets.Offset(p)
		isAtEnd = stored == b.NextOffset
	} else if isAtEnd, err = l.commit(p, from, b.NextOffset); delivered && err == nil {
		b.Release() // a flush can take long
		err = l.flush(ctx, p)
	}
	if b.NextOffset < b.MaxOffset || !isAtEnd {
		l.watcher.Mark(queue)
	}
	return err
}

// locate returns where the group continues in a queue, and makes that its offset. So retention knows of a new group
// before its first batch is processed. ok is false if the queue has had no message since it was created or deleted,
// or if the queue waits for a slave to tell where it begins.
func (l *consumeLoop) locate(ctx context.Context, p offsets.Position) (at cursor, ok bool, err error) {
	n := l.node
	var visible int64
	if q, exists := parts.Of(n.store).Queues.Find(p.Topic, p.Queue); exists {
		at.generation = q.Generation() // first: it must not be later than that of the offset
		if _, visible, err = q.Bounds(ctx); err != nil {
			return at, false, cmp.Or(n.lifecycle.CheckOpen(), err)
		}
	}
	if at.Mark, ok = n.offsets.Continue(p); !ok && visible > 0 {
		if hasBegun, err := l.begin(ctx, p); !hasBegun {
			return at, false, cmp.Or(n.lifecycle.CheckOpen(), err)
		}
		at.Mark, _ = n.offsets.Continue(p) // another node may have been first
	}
	return at, visible > 0, nil
}

// read reads the batch at an offset.
func (l *consumeLoop) read(ctx context.Context, p offsets.Position, offset int64) error {
	o := &l.options
	request := getmessage.Request{
		Group: p.Group, Topic: p.Topic, QueueID: p.Queue, Offset: offset,
		MaxMessages: l.maxMessages(), MaxBytes: o.MaxBytes, Filter: o.Filter,
	}
	how := pulls.Options{IsOwn: true, IsWatched: true, Fetch: getmessage.Fetch{Impatient: true}}
	pulls.Forget(&l.batch) // the cursor has the generation
	if err := parts.Of(l.node.store).GetWith(ctx, request, &l.batch, how); err != nil {
		return err
	}
	l.node.router.NoteRead(remote.Name{Group: p.Group, Topic: p.Topic, QueueID: p.Queue}, &l.batch)
	return nil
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

// commit moves the group past a batch that was processed, unless the group was moved out of it in the meantime. It
// reports whether the group is at the end of the batch.
func (l *consumeLoop) commit(p offsets.Position, from cursor, next int64) (isAtEnd bool, err error) {
	kept := from.generation.Rewind(next)
	if kept <= from.Offset {
		return false, nil
	}
	isThere, err := l.node.offsets.Advance(p, from.Mark, kept)
	return isThere && kept == next, err
}

// flush waits until the commits in a queue are durable, if the options demand that.
func (l *consumeLoop) flush(ctx context.Context, p offsets.Position) error {
	if !l.options.Durable {
		return nil
	}
	return l.persist(ctx, func() error { return l.node.offsets.FlushOne(ctx, p) })
}

// retryInterval is the time between two attempts of a write that waits for slaves or disk space.
const retryInterval = 50 * time.Millisecond

// transient are the errors of a write that end without a change of the program.
var transient = []error{
	replication.ErrNotHeld, replication.ErrTooFew, replication.ErrStarting, replication.ErrLeaseLost,
	warmlog.ErrRole, warmlog.ErrNoSpace, warmlog.ErrBusy,
}

// persist repeats a write while its error is transient. It gives up without an error once this node is no longer the
// master: the next one has the write, or delivers the batch again.
func (l *consumeLoop) persist(ctx context.Context, write func() error) error {
	for {
		err := write()
		if err == nil {
			return nil
		}
		if ended := cmp.Or(l.node.lifecycle.CheckOpen(), ctx.Err()); ended != nil || !l.node.router.Leads() {
			return ended
		}
		isTransient := slices.ContainsFunc(transient, func(kind error) bool { return errors.Is(err, kind) })
		if !isTransient || errors.Is(err, warmlog.ErrFailed) {
			return err
		}
		wake.Pause(ctx, retryInterval)
	}
}
