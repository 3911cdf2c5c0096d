package dispatch

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/store/rewinds"
	"github.com/warmlog/warmlog/internal/store/tombstone"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// pendingDeletion is the deletion of queues once all records below a position are dispatched.
type pendingDeletion struct {
	pos    int64
	queues []*consumequeue.Queue
	news   []consumequeue.Deletion // for Options.Deleted
}

// BeginGenerations makes the next messages of the queues in a deletion record begin at offset 0, and returns its
// tombstones. It is the [generation.Effect] of that record at a master. The queues are cleared when dispatch arrives.
func (d *Dispatcher) BeginGenerations(record []byte) []consumequeue.Deletion {
	v := message.ViewOf(record)
	list, _ := tombstone.Decode(&v) // dispatch reports a malformed one
	d.tombstones.Expect(list)
	for _, one := range list {
		d.EnsureQueue(one.Topic, one.QueueID).SetNext(0)
	}
	return list
}

// ExpectDeletions notes the deletion records among the bytes that a slave has appended. They can stay hidden for long,
// and the slave can be promoted meanwhile. The same pass finds out whether the bytes have a mark of the tables.
func (d *Dispatcher) ExpectDeletions(records []byte) (hasMark bool) {
	for len(records) >= framing.MinSize {
		size, magic := framing.Size(records)
		if size < framing.BlankSize || int(size) > len(records) {
			break
		}
		isRecord := magic != framing.MagicBlank && size >= framing.MinSize
		if head := message.ViewOf(records[:size]); isRecord && hasDeletionsOrMarks(head.QueueID()) {
			if v, err := message.Decode(records); err == nil && v.Check() == nil { // the bytes may be listed corruption
				d.expectDeletion(&v)
				hasMark = hasMark || v.QueueID() == work.TableQueue && string(v.Topic()) == work.JournalTopic
			}
		}
		records = records[size:]
	}
	return hasMark
}

func hasDeletionsOrMarks(queue int32) bool {
	return queue == work.DeletionQueue || queue == work.TableQueue
}

// PassHidden is called instead of [Replay.Dispatch] for a record above the high watermark.
func (r Replay) PassHidden(v *message.View) {
	if !r.d.options.ReadOnly {
		r.d.expectDeletion(v)
	}
}

func (d *Dispatcher) expectDeletion(v *message.View) {
	if tombstone.IsRecord(v) {
		list, _ := tombstone.Decode(v) // dispatch reports a malformed one
		d.tombstones.Expect(list)
	}
}

// collectDeletion applies a deletion record. Its queues are cleared before the next batch of the log is dispatched.
func (d *Dispatcher) collectDeletion(v *message.View) {
	list, err := tombstone.Decode(v)
	if err != nil {
		d.options.Corrupt.Lines.Log(d.options.Logger, slog.LevelWarn, "deletion record skipped; its messages stay",
			"offset", v.PhysicalOffset(), "error", err)
	}
	news := d.tombstones.Apply(list)
	if len(news) == 0 {
		return
	}
	next := pendingDeletion{pos: news[0].Position, news: news}
	for _, one := range news {
		if q := d.queues.Get(one.Topic, one.QueueID); q != nil {
			next.queues = append(next.queues, q)
		}
	}
	d.batch.hasDeletion = true
	d.addPending(next)
}

// executeDeletions executes the deletions up to a physical offset during a scan, between two batches of the log.
func (d *Dispatcher) executeDeletions(off int64) {
	for d.isDeletionDue(off) {
		d.flushBatch()
		d.executeDeletion()
	}
}

// AddTombstones saves tombstones that a slave gets without their records. None may lie below the end of the log, and
// nothing may be appended during the call. Each queue is cleared when dispatch arrives at its tombstone.
func (d *Dispatcher) AddTombstones(list []consumequeue.Deletion) error {
	if err := d.tombstones.Add(list); err != nil {
		return fmt.Errorf("delete queues: %w", err)
	}
	// A step that began before the tombstones can still add their queues to the table. The lock also keeps the queues
	// there until their deletions are pending.
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, one := range list {
		d.scheduleTombstone(one)
	}
	return nil
}

// awaitDeletions waits for all deletions up to a position. It fails if dispatch has failed or the store is closed.
func (d *Dispatcher) awaitDeletions(ctx context.Context, pos int64) error {
	return d.dispatchUntil(ctx, func() bool { return !d.isDeletionDue(pos) })
}

// CompleteDeletions clears the queues of the deletions that are dispatched. Until then, readers see the records in the
// batch of a deletion together with its messages. It dispatches nothing, so it also returns while dispatch waits.
func (d *Dispatcher) CompleteDeletions() {
	if !d.hasPending.Load() {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for !d.stopped && d.isDeletionDue(d.offset.Load()) {
		d.executeDeletion()
	}
}

// LimitDeletions moves the tombstones and pending deletions beyond the end of the log back to it. A follower receives a
// deletion before the records that precede it, and those may never arrive. The caller blocks appends and deletions.
func (d *Dispatcher) LimitDeletions(end int64) error {
	if err := d.tombstones.Limit(end); err != nil {
		return err
	}
	d.limitPending(end)
	return nil
}

// scheduleTombstone schedules the deletion of the queue of a tombstone, if the store has that queue. The caller holds
// mu.
func (d *Dispatcher) scheduleTombstone(one consumequeue.Deletion) {
	if q := d.queues.Get(one.Topic, one.QueueID); q != nil {
		d.addPending(pendingDeletion{pos: one.Position, queues: []*consumequeue.Queue{q}})
	}
}

// addPending deletes queues once the log is dispatched up to their position.
func (d *Dispatcher) addPending(next pendingDeletion) {
	d.listMu.Lock()
	i, _ := slices.BinarySearchFunc(d.pending, next.pos+1, func(p pendingDeletion, pos int64) int {
		return cmp.Compare(p.pos, pos)
	})
	d.pending = slices.Insert(d.pending, i, next)
	d.hasPending.Store(true)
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
	if d.appender != nil {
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
	queues, news := d.pending[0].queues, d.pending[0].news
	d.listMu.Unlock()
	// The tombstone of a topic's waiting work has a queue that no reader can name. Those that watch the topic would try
	// to read it, if it woke them.
	read := slices.DeleteFunc(slices.Clone(queues), func(q *consumequeue.Queue) bool {
		return q.ID() == tombstone.AllQueues && !q.Exists()
	})
	for _, q := range queues {
		delete(d.unconfirmed, q)
		q.Clear()
		d.noteDeleted(q)
	}
	d.addRewind(rewinds.NoTruncation, queues)
	for _, q := range read {
		d.options.Waiters.Wake(q.Topic(), q.ID(), getmessage.Deleted)
	}
	if len(news) > 0 && d.appender != nil && d.options.Deleted != nil {
		d.options.Deleted(news)
	}
	d.listMu.Lock()
	d.pending[0] = pendingDeletion{}
	d.pending = d.pending[1:] // later ones have higher positions
	d.hasPending.Store(len(d.pending) > 0)
	d.listMu.Unlock()
	if d.options.ReadOnly {
		d.removeQueues(queues)
		d.dropRemovedDirty()
	}
}
