package offsets

import (
	"context"
	"errors"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/progress"
)

// Bounds returns the bounds of a queue, or 0 and 0 if the store does not contain it.
func (o *Offsets) Bounds(topic string, queue int32) (low, high int64, err error) {
	low, high, err = o.store.QueueBounds(o.ctx, topic, queue)
	if errors.Is(err, warmlog.ErrUnknownQueue) {
		return 0, 0, nil
	}
	return low, high, err
}

// historyTimeout limits the wait for a slave that may have older messages. Clients give up after 3 s.
const historyTimeout = 2 * time.Second

// ReadableBounds is Bounds with the messages that this master fetches from a slave, because they have expired here.
func (o *Offsets) ReadableBounds(topic string, queue int32) (low, high int64, err error) {
	if low, high, err = o.Bounds(topic, queue); err != nil || low == 0 {
		return low, high, err
	}
	ctx, cancel := context.WithTimeout(o.ctx, historyTimeout)
	defer cancel()
	low, err = o.history.First(ctx, topic, queue)
	return min(low, high), high, err
}

// End returns the end of a queue, or 0 if the store does not contain it.
func (o *Offsets) End(topic string, queue int32) (int64, error) {
	end, err := o.store.QueueEnd(o.ctx, topic, queue)
	if errors.Is(err, warmlog.ErrUnknownQueue) {
		return 0, nil
	}
	return end, err
}

// Lags returns the lags of all groups, and an error if it has omitted a queue: see offsets.Table.Lags.
func (o *Offsets) Lags(ctx context.Context, hasOldest bool) ([]progress.Lag, error) {
	return o.table.Lags(ctx, o.store, hasOldest)
}

// ReadsAll reports whether a group that has no progress in a queue begins with its first message, whatever the settings
// of its consumers. empty is that of Young.
func (o *Offsets) ReadsAll(topic, group string, queue int32, empty bool) (bool, error) {
	if added, err := o.IsAdded(topic, group, queue); added || err != nil {
		return added, err
	}
	return o.Young(topic, queue, empty)
}

// Young reports whether a queue still contains its first message, and that is near the end of the log. A new group
// reads all of such a queue, but not the backlog of an old one. Young returns empty for a queue without messages: a
// consumer that began at its end could miss the first message.
func (o *Offsets) Young(topic string, queue int32, empty bool) (bool, error) {
	var batch getmessage.Batch
	defer batch.Release()
	first := getmessage.Request{Topic: topic, QueueID: queue, MaxMessages: 1}
	if err := o.store.Get(o.ctx, &first, &batch); err != nil {
		return false, err
	}
	switch batch.Status {
	case getmessage.Found:
		return batch.Decision.Diff <= batch.Decision.Threshold, nil
	case getmessage.NoMessageInQueue:
		return empty, nil
	}
	return false, nil
}
