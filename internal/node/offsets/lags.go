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
	var failure error
	fail := func(topic string, queue int32, err error) {
		if failure == nil {
			failure = fmt.Errorf("lags in queue %s/%d: %w", topic, queue, err)
		}
	}
	lags := t.Current().Lags(func(topic string, queue int32) (int64, bool) {
		if ctx.Err() != nil {
			return 0, false
		}
		end, err := store.QueueEnd(ctx, topic, queue)
		if err == nil || errors.Is(err, warmlog.ErrUnknownQueue) {
			return end, true
		}
		fail(topic, queue, err)
		return 0, false
	})
	for i := 0; i < len(lags) && ctx.Err() == nil; i++ {
		if err := SkipRemoved(ctx, store, &lags[i]); err != nil {
			fail(lags[i].Topic, lags[i].QueueID, err)
		}
	}
	return lags, cmp.Or(ctx.Err(), failure)
}

// ReadersOf returns the readers with the offsets of some lags. Unlike the lags, it also has the implied ones.
func ReadersOf(lags []progress.Lag) readers.List {
	list := readers.List{}
	for _, l := range lags {
		list.Add(readers.Node, work.Position{Group: l.Group, Topic: l.Topic, QueueID: l.QueueID, Offset: l.Offset})
	}
	return list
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
