package offsets

import (
	"context"
	"errors"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	nodeoffsets "github.com/warmlog/warmlog/internal/node/offsets"
	"github.com/warmlog/warmlog/internal/store/history"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/sources"
	"github.com/warmlog/warmlog/progress"
)

// Bounds returns the bounds of a queue, or 0 and 0 if the store does not contain it.
func (o *Offsets) Bounds(topic string, queue int32) (low, high int64, err error) {
	low, high, err = parts.Of(o.store).LocalBounds(o.ctx, topic, queue)
	if errors.Is(err, warmlog.ErrUnknownQueue) {
		return 0, 0, nil
	}
	return low, high, err
}

// ReadableFrom returns the first offset from one on at which this master has or can fetch a message, and the end of the
// queue. It fails if that depends on a slave that does not answer.
func (o *Offsets) ReadableFrom(topic string, queue int32, from int64) (next, end int64, err error) {
	low, end, err := o.Bounds(topic, queue)
	if err != nil || from >= low || low == 0 {
		return max(from, low), end, err
	}
	next, err = o.history.First(o.ctx, topic, queue, max(from, 0), history.Fetchable, history.WaitIfUnsure)
	return next, end, err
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
func (o *Offsets) Lags(ctx context.Context) ([]progress.Lag, error) {
	return o.table.Lags(ctx, o.store, o.reads)
}

// reads is the [nodeoffsets.ReadsFunc] of a broker. Unless the broker tells a consumer to read all of a queue, it
// begins by its own setting, which by default skips the present messages.
func (o *Offsets) reads(p nodeoffsets.Position) (bool, error) {
	if topic, _ := o.tables.Topic(p.Topic); p.Queue >= topic.ReadQueues {
		return false, nil
	}
	if o.consumers.GroupsReading(p.Topic)[p.Group] == fromFirst {
		return true, nil
	}
	return o.ReadsAll(p.Topic, p.Group, p.Queue, false)
}

// ReadsAll reports whether a group that has no progress in a queue begins with its first message, whatever the settings
// of its consumers. empty is that of Young.
func (o *Offsets) ReadsAll(topic, group string, queue int32, empty bool) (bool, error) {
	if o.table.MayLackGroups() {
		return true, nil
	}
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
	case getmessage.OffsetFoundNull:
		return false, o.checkAwaited(topic, queue, &batch)
	}
	return false, nil
}

// checkAwaited returns an error if a queue may be young, although the slave with its first message has not answered.
func (o *Offsets) checkAwaited(topic string, queue int32, batch *getmessage.Batch) error {
	q, exists := o.history.Queues.Find(topic, queue)
	oldest, end := o.store.Bounds()
	if !exists || batch.Decision.Reason != getmessage.NextExpired || end-oldest > batch.Decision.Threshold {
		return nil
	}
	known, err := q.Beginning(o.ctx)
	if err != nil || known.First > 0 {
		return err
	}
	return sources.Absence(known.Older)
}
