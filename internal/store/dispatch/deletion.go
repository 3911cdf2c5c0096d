package dispatch

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/files/mapfile"
)

// pendingDeletion is the deletion of queues once all records below a position are dispatched.
type pendingDeletion struct {
	pos    int64
	queues []*consumequeue.Queue
}

// DeleteQueues ends the generations of a master's queues at the end of the log: their next messages get offset 0. It
// returns the tombstones, which are on disk, and their position. The queues are cleared when dispatch arrives there.
//
// A tombstone must be on disk before its queue is cleared or a slave gets it, and a slave must get it before the log
// passes its position. To stop neither the log nor dispatch for a sync, the deletion takes three steps:
//
//  1. Write tombstones with the position undecided. From here on, the next Open deletes the queues.
//  2. Choose the position, and put the tombstones into effect. Appends to these queues now wait: see AwaitTombstones.
//  3. Write the tombstones with their position. If that fails, so does the store.
//
// choose returns the queues. It is called before each of the first two steps, because a topic can get another queue.
// exclude runs the second step while the journal delivers nothing. The caller blocks truncations and changes of the
// role.
func (d *Dispatcher) DeleteQueues(
	choose func() ([]*consumequeue.Queue, error), exclude func(step func() error) error,
) (list []consumequeue.Deletion, pos int64, err error) {
	d.tombstones.mu.Lock()
	defer d.tombstones.mu.Unlock()
	d.tombstones.current.Store(d.tombstones.get().settled()) // not in the second step, which stops appends
	x := deletion{d: d}
	err = x.announce(choose)
	if err == nil {
		err = exclude(func() error {
			if err := x.announce(choose); err != nil {
				return err
			}
			list, pos = x.apply()
			return nil
		})
	}
	if failed := x.complete(); failed != nil {
		return nil, 0, failed
	}
	return list, pos, err
}

// deletion is a call of DeleteQueues. tombstones.mu is held while it exists.
type deletion struct {
	d         *Dispatcher
	queues    []*consumequeue.Queue
	announced positions     // the changes of the last announce, or nil
	written   bool          // the file may have undecided tombstones
	saved     chan struct{} // nil before apply; closed by complete
}

// tombstonesAt returns a tombstone for each queue.
func (x *deletion) tombstonesAt(pos int64) (list []consumequeue.Deletion) {
	for _, q := range x.queues {
		list = append(list, consumequeue.Deletion{Topic: q.Topic(), QueueID: q.ID(), Position: pos})
	}
	return list
}

// inEffect returns the changes that give the announced queues the tombstones that are in effect.
func (x *deletion) inEffect() positions {
	changes := positions{}
	for name := range x.announced {
		changes[name] = absent
		if pos, ok := x.d.tombstones.get().lookup(name); ok {
			changes[name] = pos
		}
	}
	return changes
}

// announce chooses the queues, and writes their undecided tombstones unless the file has them.
func (x *deletion) announce(choose func() ([]*consumequeue.Queue, error)) (err error) {
	if x.queues, err = choose(); err != nil {
		return err
	}
	changes := x.inEffect()
	maps.Copy(changes, positionsOf(x.tombstonesAt(undecided)))
	if maps.Equal(changes, x.announced) {
		return nil
	}
	x.announced = changes
	changed, err := x.d.tombstones.write(changes)
	x.written = x.written || changed
	if err != nil {
		return fmt.Errorf("delete queues: %w", err)
	}
	return nil
}

// apply puts the tombstones into effect at the end of the log, and stops appends to the queues.
func (x *deletion) apply() (list []consumequeue.Deletion, pos int64) {
	d := x.d
	d.appender.Lock()
	defer d.appender.Unlock()
	pos = d.appender.End()
	list = x.tombstonesAt(pos)
	d.tombstones.publish(d.tombstones.get().with(positionsOf(list)))
	x.saved = make(chan struct{})
	d.tombstones.saving.Store(&x.saved)
	for i, q := range x.queues {
		x.queues[i] = d.EnsureQueue(q.Topic(), q.ID()) // another deletion may have removed it from the table
		x.queues[i].SetNext(generation.Removed)
	}
	d.scheduleDeletion(pos, x.queues)
	return list, pos
}

// maxCompletions limits the attempts of complete at the limit of open files.
const maxCompletions = 100

// complete replaces the undecided tombstones in the file by those that are in effect, and admits appends to the queues
// again. After an error the store has failed: the next Open would delete new messages of the queues.
func (x *deletion) complete() error {
	d := x.d
	if x.saved != nil {
		defer close(x.saved)
	}
	if !x.written {
		return nil
	}
	_, err := d.tombstones.write(x.inEffect())
	for n := 1; mapfile.AtLimit(err) && n < maxCompletions; n++ {
		time.Sleep(stallRetry)
		_, err = d.tombstones.write(x.inEffect())
	}
	if err != nil {
		d.options.Health.Fail(fmt.Errorf("delete queues: %w", err))
		d.wakeWaitersOfLog()
		return d.options.Health.DispatchFailure()
	}
	if x.saved != nil {
		d.appender.Lock()
		defer d.appender.Unlock()
		for _, q := range x.queues {
			q.SetNext(0)
		}
		d.tombstones.saving.Store(nil)
	}
	return nil
}

// AwaitTombstones waits until the tombstones that are in effect are on disk. An append calls it after
// [generation.ErrRemoved], before it tries again.
func (d *Dispatcher) AwaitTombstones(ctx context.Context) error {
	if saved := d.tombstones.saving.Load(); saved != nil {
		select {
		case <-*saved:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return d.options.Health.DispatchFailure()
}

// AddTombstones saves the tombstones of a master in a slave. None may lie below the end of the log, and nothing may be
// appended during the call. Each queue is cleared when dispatch arrives at its tombstone.
func (d *Dispatcher) AddTombstones(list []consumequeue.Deletion) error {
	if err := d.tombstones.add(list); err != nil {
		return fmt.Errorf("delete queues: %w", err)
	}
	d.appender.Lock()
	defer d.appender.Unlock() // keeps the queues in the table until their deletions are pending
	for _, one := range list {
		d.scheduleTombstone(one)
	}
	return nil
}

// AwaitDeletions waits for all deletions up to a position. It fails if dispatch has failed or the store is closed.
func (d *Dispatcher) AwaitDeletions(ctx context.Context, pos int64) error {
	return d.dispatchUntil(ctx, func() bool { return !d.isDeletionDue(pos) })
}

// LimitDeletions moves the tombstones and pending deletions beyond the end of the log back to it. A follower receives a
// deletion before the records that precede it, and those may never arrive. The caller blocks appends and deletions.
func (d *Dispatcher) LimitDeletions(end int64) error {
	if err := d.TruncateTombstones(end); err != nil {
		return err
	}
	d.limitPending(end)
	return nil
}

// scheduleTombstone schedules the deletion of the queue of a tombstone, if the store has that queue. A read-only store
// can find an undecided tombstone, which the writer is about to replace.
func (d *Dispatcher) scheduleTombstone(one consumequeue.Deletion) {
	if q := d.queues.Get(one.Topic, one.QueueID); q != nil && one.Position != undecided {
		d.scheduleDeletion(one.Position, []*consumequeue.Queue{q})
	}
}

// scheduleDeletion deletes queues once the log is dispatched up to a position.
func (d *Dispatcher) scheduleDeletion(pos int64, queues []*consumequeue.Queue) {
	d.listMu.Lock()
	i, _ := slices.BinarySearchFunc(d.pending, pos+1, func(p pendingDeletion, pos int64) int {
		return cmp.Compare(p.pos, pos)
	})
	d.pending = slices.Insert(d.pending, i, pendingDeletion{pos, queues})
	d.listMu.Unlock()
	d.wakeWaitersOfLog()
}

// limitPending moves the pending deletions above a physical offset back to it.
func (d *Dispatcher) limitPending(off int64) {
	d.listMu.Lock()
	for i := range d.pending {
		d.pending[i].pos = min(d.pending[i].pos, off)
	}
	d.listMu.Unlock()
	d.wakeWaitersOfLog()
}

// wakeWaitersOfLog wakes DispatchLoop, and readers that follow the log of a writable store.
func (d *Dispatcher) wakeWaitersOfLog() {
	if !d.options.ReadOnly {
		d.appender.Wake()
	}
}

// nextDeletion returns the position of the first pending deletion.
func (d *Dispatcher) nextDeletion() (pos int64, ok bool) {
	d.listMu.Lock()
	defer d.listMu.Unlock()
	if len(d.pending) == 0 {
		return 0, false
	}
	return d.pending[0].pos, true
}

// isDeletionDue reports whether a deletion is pending at or below a physical offset.
func (d *Dispatcher) isDeletionDue(off int64) bool {
	pos, ok := d.nextDeletion()
	return ok && pos <= off
}

// executeDeletion clears the queues of the first pending deletion. The deletion stays in the list until it is complete.
// The caller holds mu.
func (d *Dispatcher) executeDeletion() {
	d.listMu.Lock()
	queues := d.pending[0].queues
	d.listMu.Unlock()
	for _, q := range queues {
		delete(d.unconfirmed, q)
		q.Clear()
		d.noteDeleted(q)
	}
	d.addRewind(noTruncation, queues)
	for _, q := range queues {
		d.options.Waiters.Wake(q.Topic(), q.ID(), getmessage.Deleted)
	}
	d.listMu.Lock()
	d.pending[0] = pendingDeletion{}
	d.pending = d.pending[1:] // later ones have higher positions
	d.listMu.Unlock()
	if d.options.ReadOnly {
		d.removeQueues(queues)
		d.dropRemovedDirty()
	}
}
