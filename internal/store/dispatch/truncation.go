package dispatch

import (
	"context"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/indexer"
	"github.com/warmlog/warmlog/internal/store/segments"
)

// Truncate removes the records after a physical offset from queues, log and index, while dispatch is stopped. last is
// the last record that stays, and cutLog changes the files of the log. Truncate returns the queues that lost messages:
// their files change with their next flush. The caller blocks appends, deletions and checkpoints.
func (d *Dispatcher) Truncate(
	ctx context.Context, off int64, last segments.LastRecord, cutLog func() error,
) (shortened []*consumequeue.Queue, err error) {
	err = d.whileStopped(func(index indexer.Exclusive) (err error) {
		shortened, err = d.truncateLocked(ctx, index, off, last, cutLog)
		return err
	})
	return shortened, err
}

// whileStopped calls change while no record is dispatched or indexed, and then wakes all waiters.
func (d *Dispatcher) whileStopped(change func(indexer.Exclusive) error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.indexer.Exclusive(func(index indexer.Exclusive) error {
		// Before dispatch continues: waiters may have rejected messages at offsets that get new ones.
		defer d.options.Waiters.WakeAll(getmessage.Changed)
		return change(index)
	})
}

func (d *Dispatcher) truncateLocked(
	ctx context.Context, index indexer.Exclusive, off int64, last segments.LastRecord, cutLog func() error,
) (shortened []*consumequeue.Queue, err error) {
	keep, err := d.log.BatchStart(off) // the first records of a batch stay in the log, but are hidden
	if err == nil && keep < off {
		last, err = segments.FindLastRecord(ctx, d.log, keep)
	}
	if err != nil {
		return nil, err
	}
	// The queues first, so that no entry leads a reader to a removed record.
	for _, q := range d.queues.All() {
		changed, err := q.Truncate(keep)
		if err != nil {
			return nil, err
		}
		if !changed {
			continue
		}
		shortened = append(shortened, q)
		if q.Next() != nil {
			end := endOf(q)
			d.setNextOffset(q, end)
		}
	}
	if err := d.appender.Truncate(ctx, off, cutLog); err != nil {
		return nil, err
	}
	d.tombstones.Abandon(off)
	d.rewindTo(keep)
	d.setLastRecord(last)
	return shortened, index.Truncate(keep)
}

// Clear is Truncate for the whole log, whose files deleteLog deletes. It also removes the tombstones.
func (d *Dispatcher) Clear(ctx context.Context, deleteLog func() error) error {
	return d.whileStopped(func(index indexer.Exclusive) error { return d.clearLocked(ctx, index, deleteLog) })
}

func (d *Dispatcher) clearLocked(ctx context.Context, index indexer.Exclusive, deleteLog func() error) error {
	for _, q := range d.queues.All() {
		q.Clear()
		d.setNextOffset(q, 0)
	}
	if err := d.appender.Truncate(ctx, 0, deleteLog); err != nil {
		return err
	}
	d.rewindTo(0)
	d.setLastRecord(segments.LastRecord{})
	d.fall.Store(&layout.TimeFall{})
	if err := index.Truncate(0); err != nil {
		return err
	}
	return d.tombstones.Clear()
}

func (d *Dispatcher) setNextOffset(q *consumequeue.Queue, off int64) {
	d.appender.Lock()
	defer d.appender.Unlock()
	q.SetNext(off)
}
