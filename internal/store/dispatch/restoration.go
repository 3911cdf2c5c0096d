package dispatch

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/indexer"
	"github.com/warmlog/warmlog/internal/store/queuescan"
	"github.com/warmlog/warmlog/internal/store/rewinds"
	"github.com/warmlog/warmlog/internal/store/tombstone"
	"github.com/warmlog/warmlog/message"
)

// maxRestoredInMemory is the number of entries after which restored queues are written to their files.
const maxRestoredInMemory = 1 << 20

// TakeBackDeletions undoes the deletions whose records a truncation has removed: see [Dispatcher.ReplaceTombstones].
func (d *Dispatcher) TakeBackDeletions(ctx context.Context, checkpoint func() error) error {
	end := d.appender.End()
	list := d.tombstones.Abandoned(end)
	if len(list) == 0 {
		return nil
	}
	// The log does not tell where a restored queue continues whose messages have all expired.
	err := layout.ForgetNumbered(d.options.Paths)
	if err == nil {
		err = d.ReplaceTombstones(ctx, list, checkpoint)
	}
	if !fsutil.NoSpace(err) {
		return err
	}
	d.options.Logger.Warn("no space to take a deletion back; each connection to a master tries again", "error", err)
	return d.tombstones.Limit(end)
}

// ReplaceTombstones gives queues other tombstones, and builds them again from the log. Later deletion records in the
// log apply again. Position 0 removes a tombstone. It fails with commitlog.ErrBeyond if a new position lies beyond the
// end of the log.
//
// checkpoint must sync all queue files. The file of tombstones changes after it, so that a crash leaves the old ones.
// The caller blocks appends, deletions and checkpoints, and has synced the log.
func (d *Dispatcher) ReplaceTombstones(
	ctx context.Context, list []consumequeue.Deletion, checkpoint func() error,
) error {
	d.CatchUp()
	former := slices.Clone(list)
	for i, one := range list {
		if at := one.Position; at > d.appender.End() {
			return fmt.Errorf("%w: the tombstone of %s/%d is at %d", commitlog.ErrBeyond, one.Topic, one.QueueID, at)
		}
		former[i].Position = d.tombstones.Below(one.Topic, one.QueueID)
	}
	var trial tombstone.Trial
	err := d.whileStopped(func(indexer.Exclusive) error {
		trial = d.tombstones.Try(list)
		return d.refillLocked(ctx, list)
	})
	if err == nil {
		err = checkpoint()
	}
	if err == nil {
		err = trial.Save()
	}
	if err == nil {
		return nil
	}
	// The store can be promoted next, so its queues must fit the former tombstones.
	return errors.Join(err, d.whileStopped(func(indexer.Exclusive) error {
		trial.Undo()
		return d.refillLocked(context.WithoutCancel(ctx), former)
	}))
}

// cancelPending takes some queues out of the pending deletions. The caller holds mu.
func (d *Dispatcher) cancelPending(names map[consumequeue.Named]int64) {
	d.listMu.Lock()
	defer d.listMu.Unlock()
	for i := range d.pending {
		d.pending[i].queues = slices.DeleteFunc(d.pending[i].queues, func(q *consumequeue.Queue) bool {
			_, isNamed := names[consumequeue.Named{Topic: q.Topic(), ID: q.ID()}]
			return isNamed
		})
	}
}

// refillLocked empties the queues of tombstones, and appends the entries of their dispatched records again.
func (d *Dispatcher) refillLocked(ctx context.Context, list []consumequeue.Deletion) error {
	d.isRefilling.Store(true)
	defer d.isRefilling.Store(false)
	ends := map[consumequeue.Named]int64{} // the queue offset after the last entry
	var emptied []*consumequeue.Queue
	from, to := d.offset.Load(), d.offset.Load()
	for _, one := range list {
		ends[consumequeue.Named{Topic: one.Topic, ID: one.QueueID}] = 0
		from = min(from, max(one.Position, d.log.Min()))
		if q := d.queues.Get(one.Topic, one.QueueID); q != nil {
			delete(d.unconfirmed, q)
			q.Clear()
			d.noteDeleted(q)
			emptied = append(emptied, q)
		}
	}
	d.cancelPending(ends)
	d.addRewind(rewinds.NoTruncation, emptied)
	if _, err := d.FlushQueues(to, nil); err != nil || from == to { // removes the files
		return err
	}
	var entry []byte
	count := 0
	return d.records.Read(ctx, from, to, func(v *message.View, pos int64) (err error) {
		if d.options.Closed.Load() { // Close waits for this scan
			return health.ErrClosed
		}
		if !v.Queued() {
			return nil
		}
		if tombstone.IsRecord(v) {
			d.deleteAgainLocked(v, ends)
		}
		d.places = d.appendPlaces(d.places[:0], v, pos)
		for _, p := range d.places {
			name := consumequeue.Named{Topic: string(p.Topic), ID: p.QueueID}
			end, wanted := ends[name]
			if !wanted || p.Offset == noOffset {
				continue
			}
			q := d.EnsureQueue(name.Topic, name.ID)
			if end == 0 || p.Offset < end {
				q.Begin(p.Offset)
			} else if p.Offset > end { // corrupt records
				q.Skip(p.Offset)
			}
			entry = d.entryOf(v, pos).AppendTo(entry[:0])
			q.Append(entry)
			ends[name] = p.Offset + 1
			if count++; count%maxRestoredInMemory == 0 && err == nil {
				_, err = d.FlushQueues(to, nil)
			}
		}
		return err
	}, queuescan.FailAtFault)
}

// deleteAgainLocked applies a deletion record to the queues that refillLocked builds.
func (d *Dispatcher) deleteAgainLocked(v *message.View, ends map[consumequeue.Named]int64) {
	list, _ := tombstone.Decode(v) // dispatch has reported a malformed one
	list = slices.DeleteFunc(list, func(one consumequeue.Deletion) bool {
		_, wanted := ends[consumequeue.Named{Topic: one.Topic, ID: one.QueueID}]
		return !wanted
	})
	for _, one := range d.tombstones.Apply(list) {
		ends[consumequeue.Named{Topic: one.Topic, ID: one.QueueID}] = 0
		if q := d.queues.Get(one.Topic, one.QueueID); q != nil {
			q.Clear()
			d.noteDeleted(q)
			d.addRewind(rewinds.NoTruncation, []*consumequeue.Queue{q})
		}
	}
}
