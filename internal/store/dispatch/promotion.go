package dispatch

import (
	"context"
	"errors"
	"iter"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/message"
)

// Promote prepares the queues of a slave for appends: each continues its numbering at its end. The caller blocks
// appends and deletions.
func (d *Dispatcher) Promote(ctx context.Context) error {
	visible := d.log.Max()
	if err := d.dispatchUntil(ctx, func() bool { return d.offset.Load() >= visible }); err != nil {
		return err
	}
	// Deletions beyond the end of the log move back to it, because the messages that are appended there are not
	// deleted. The tombstones come first, because a full disk can prevent their change.
	end := d.appender.End()
	if err := d.tombstones.Limit(end); err != nil {
		return err
	}
	d.mu.Lock()
	err := d.resolveUnconfirmed(ctx, true)
	d.rewindTo(end)
	d.inherited = end // hidden records can lie below a tombstone for which no deletion is pending, as after a restart
	d.mu.Unlock()
	if err != nil {
		return err
	}
	return d.Renumber(ctx)
}

// Renumber lets each queue of a master continue at its end. The caller blocks appends and deletions.
func (d *Dispatcher) Renumber(ctx context.Context) error {
	visible := d.offset.Load()
	if err := d.awaitDeletions(ctx, visible); err != nil {
		return err
	}
	if err := d.renumberQueues(ctx); err != nil {
		return err
	}
	return d.numberHidden(ctx, visible)
}

// numberHidden lets each queue continue after its deletion and its messages above a physical offset, up to which the
// log is dispatched.
func (d *Dispatcher) numberHidden(ctx context.Context, from int64) error {
	deleted := d.tombstones.Written()
	for _, one := range deleted.List() {
		if one.Position > from {
			d.setNextOffset(d.EnsureQueue(one.Topic, one.QueueID), 0)
		}
	}
	for v, err := range d.Hidden(ctx, from) {
		if err != nil {
			return err
		}
		for p := range v.Places() {
			isDeleted := deleted.IsDeleted(p.Topic, p.QueueID, v.PhysicalOffset())
			if consumequeue.Valid(p.Topic, p.QueueID) && !isDeleted {
				d.setNextOffset(d.EnsureQueue(string(p.Topic), p.QueueID), p.Offset+1)
			}
		}
	}
	return nil
}

var errStopped = errors.New("the reader needs no further record")

// Hidden is parts.Parts.Hidden.
func (d *Dispatcher) Hidden(ctx context.Context, from int64) iter.Seq2[*message.View, error] {
	return func(yield func(*message.View, error) bool) {
		each := func(v *message.View, _ int64) error {
			if !yield(v, nil) {
				return errStopped
			}
			return nil
		}
		err := d.records.Read(ctx, max(from, d.log.Min()), d.appender.Written(), each, nil)
		if err != nil && !errors.Is(err, errStopped) {
			yield(nil, err)
		}
	}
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
