package offsets

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/history"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/readers"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/progress"
)

// Lags returns the lag of each position. It omits the queues whose ends cannot be read, and returns the first such
// error beside the other lags.
func (t *Table) Lags(ctx context.Context, store *warmlog.Store) ([]progress.Lag, error) {
	positions := t.Current().Lags(func(string, int32) (int64, bool) { return 0, true })
	list, lags := ReadersOf(positions), positions[:0]
	var failure, err error
	for topic, its := range list {
		for id := range its.QueueIDs() {
			if ctx.Err() != nil {
				return lags, ctx.Err()
			}
			if lags, err = appendLags(ctx, store, lags, topic, id, its); err != nil && failure == nil {
				failure = fmt.Errorf("lags in queue %s/%d: %w", topic, id, err)
			}
		}
	}
	return lags, cmp.Or(ctx.Err(), failure)
}

// ReadersOf returns the readers with the offsets of some lags.
func ReadersOf(lags []progress.Lag) readers.List {
	list := readers.List{}
	for _, l := range lags {
		list.Add(readers.Node, work.Position{Group: l.Group, Topic: l.Topic, QueueID: l.QueueID, Offset: l.Offset})
	}
	return list
}

// appendLags appends the lags in one queue to a list.
func appendLags(
	ctx context.Context, store *warmlog.Store, lags []progress.Lag, topic string, id int32, groups readers.Topic,
) (_ []progress.Lag, failure error) {
	end, err := store.QueueEnd(ctx, topic, id)
	if err != nil && !errors.Is(err, warmlog.ErrUnknownQueue) {
		return lags, err
	}
	for r := range groups.Of(id) {
		if r.IsImplied {
			break
		}
		lag := progress.Lag{Topic: topic, Group: r.Group, QueueID: id, Offset: r.Offset, End: end}
		failure = cmp.Or(failure, SkipRemoved(ctx, store, &lag))
		lags = append(lags, lag)
	}
	return lags, failure
}

// SkipRemoved takes the messages out of a lag that no consumer can get any more. The offset of a group passes them only
// with its next pull, and a group that is stopped would keep its lag after its queue was purged.
// Messages that only another node still has go on counting.
func SkipRemoved(ctx context.Context, store *warmlog.Store, lag *progress.Lag) error {
	if lag.Messages() == 0 { // saves idle queues the search for their beginning
		return nil
	}
	q, ok := parts.Of(store).Queues.Find(lag.Topic, lag.QueueID)
	if !ok {
		return nil
	}
	first, _, err := q.Bounds(ctx)
	if err == nil && lag.Offset < first {
		first, err = parts.Of(store).History.First(ctx, lag.Topic, lag.QueueID, 0, history.Anywhere, history.AskOnce)
	}
	if err == nil {
		lag.Offset = max(lag.Offset, min(first, lag.End))
	}
	return err
}
