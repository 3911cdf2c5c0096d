package dispatch

import (
	"context"
)

// Promote prepares the queues of a slave for appends: each continues its numbering at its end. The caller has made the
// whole log visible, and blocks appends and deletions.
func (d *Dispatcher) Promote(ctx context.Context) error {
	visible := d.log.Max()
	if err := d.dispatchUntil(ctx, func() bool { return d.offset.Load() >= visible }); err != nil {
		return err
	}
	// Deletions beyond the end of the log move back to it, because the messages that are appended there are not
	// deleted. The tombstones come first, because a full disk can prevent their change.
	end := d.appender.End()
	if err := d.TruncateTombstones(end); err != nil {
		return err
	}
	d.mu.Lock()
	err := d.resolveUnconfirmed(ctx, true)
	d.rewindTo(end)
	d.mu.Unlock()
	if err != nil {
		return err
	}
	if err := d.AwaitDeletions(ctx, end); err != nil {
		return err
	}
	return d.renumberQueues(ctx)
}

// renumberQueues sets the next offset of each queue to its end.
func (d *Dispatcher) renumberQueues(ctx context.Context) error {
	d.appender.Lock()
	defer d.appender.Unlock()
	for q := range d.queues.Each {
		if q.Next() == nil {
			continue
		}
		_, end, err := q.Bounds(ctx)
		if err != nil {
			return err
		}
		q.SetNext(end)
	}
	return nil
}
