package tombstone

import (
	"context"
	"maps"
	"math"
	"time"

	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/files/mapfile"
)

// undecided is the position of a tombstone in the file while its deletion has not taken effect. It stands for the end
// of the log. Earlier releases move it there like any tombstone beyond the end.
const undecided = math.MaxInt64

// Deletion gives queues of a master tombstones at the end of its log.
//
// A tombstone must be on disk before its queue is cleared or a slave gets it, and a slave must get it before the log
// passes its position. To stop neither the log nor dispatch for a sync, a deletion takes three steps:
//
//  1. Announce writes tombstones with the position undecided. From here on, the next Open deletes the queues.
//  2. Apply chooses the position, and puts the tombstones into effect. It does no I/O.
//  3. Complete writes the tombstones with their position. Without the second step, it takes the first one back.
//
// The caller admits no append to the queues between the last two steps: the next Open would delete it.
type Deletion struct {
	table     *Table
	queues    []consumequeue.Named
	announced positions     // the changes of the last Announce, or nil
	written   bool          // the file may have undecided tombstones
	saved     chan struct{} // nil before Apply; closed by End
}

// BeginDeletion keeps other changes away until the caller calls End.
func (t *Table) BeginDeletion() *Deletion {
	t.mu.Lock()
	t.current.Store(t.get().settled()) // not in Apply, during which appends wait
	return &Deletion{table: t}
}

// Announce writes undecided tombstones for some queues, unless the file has them. A later call replaces the queues.
func (x *Deletion) Announce(queues []consumequeue.Named) error {
	x.queues = queues
	changes := x.inEffect()
	maps.Copy(changes, positionsOf(x.tombstonesAt(undecided)))
	if maps.Equal(changes, x.announced) {
		return nil
	}
	x.announced = changes
	changed, err := x.table.write(changes)
	x.written = x.written || changed
	return err
}

// Apply puts the announced tombstones into effect at a physical offset, and returns them.
func (x *Deletion) Apply(pos int64) []consumequeue.Deletion {
	t, list := x.table, x.tombstonesAt(pos)
	t.publish(t.get().with(positionsOf(list)))
	x.saved = make(chan struct{})
	t.saving.Store(&x.saved)
	return list
}

// At the limit of open files, Complete tries again for some seconds, because its failure ends the store.
const (
	maxCompletions  = 100
	completionRetry = 50 * time.Millisecond
)

// Complete replaces the undecided tombstones in the file by those that are in effect. The caller calls it also after
// a failed Announce. After an error the store must not continue: the next Open would delete new messages of the queues.
func (x *Deletion) Complete() error {
	if !x.written {
		return nil
	}
	_, err := x.table.write(x.inEffect())
	for n := 1; mapfile.AtLimit(err) && n < maxCompletions; n++ {
		time.Sleep(completionRetry)
		_, err = x.table.write(x.inEffect())
	}
	return err
}

// End releases the callers of [Table.AwaitDeletion], and admits other changes.
func (x *Deletion) End() {
	if x.saved != nil {
		x.table.saving.Store(nil)
		close(x.saved)
	}
	x.table.mu.Unlock()
}

// AwaitDeletion waits for the End of a deletion whose tombstones are in effect. It fails only if ctx ends.
func (t *Table) AwaitDeletion(ctx context.Context) error {
	saved := t.saving.Load()
	if saved == nil {
		return nil
	}
	select {
	case <-*saved:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// tombstonesAt returns a tombstone for each queue.
func (x *Deletion) tombstonesAt(pos int64) (list []consumequeue.Deletion) {
	for _, q := range x.queues {
		list = append(list, consumequeue.Deletion{Topic: q.Topic, QueueID: q.ID, Position: pos})
	}
	return list
}

// inEffect returns the changes that give the announced queues the tombstones that are in effect.
func (x *Deletion) inEffect() positions {
	changes := positions{}
	for name := range x.announced {
		changes[name] = absent
		if pos, ok := x.table.get().lookup(name); ok {
			changes[name] = pos
		}
	}
	return changes
}
