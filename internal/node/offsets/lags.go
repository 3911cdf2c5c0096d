package offsets

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/progress"
)

// Lags returns the lag of each position. It omits the queues whose ends cannot be read, and returns the first such
// error beside the other lags.
func (t *Table) Lags(ctx context.Context, store *warmlog.Store) ([]progress.Lag, error) {
	var failure error
	lags := t.Current().Lags(func(topic string, queue int32) (int64, bool) {
		if ctx.Err() != nil {
			return 0, false
		}
		end, err := store.QueueEnd(ctx, topic, queue)
		if err == nil || errors.Is(err, warmlog.ErrUnknownQueue) {
			return end, true
		}
		if failure == nil {
			failure = fmt.Errorf("lags in queue %s/%d: %w", topic, queue, err)
		}
		return 0, false
	})
	return lags, cmp.Or(ctx.Err(), failure)
}
