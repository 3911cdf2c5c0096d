package node

import (
	"cmp"
	"context"
	"errors"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/progress"
)

// Lags returns the lag of each group in each queue in which it has an offset, in any order.
//
// A node is a Lagger of package metrics, whose status page then shows which node each group reads from:
//
//	http.Handle("/", metrics.Handler(n.Store(), n))
func (n *Node) Lags(ctx context.Context) ([]progress.Lag, error) {
	if err := n.lifecycle.CheckOpen(); err != nil {
		return nil, err
	}
	lags := n.offsets.Current().Lags(func(topic string, queue int32) (int64, bool) {
		if ctx.Err() != nil {
			return 0, false
		}
		end, err := n.store.QueueEnd(ctx, topic, queue)
		return end, err == nil || errors.Is(err, warmlog.ErrUnknownQueue)
	})
	return lags, cmp.Or(ctx.Err(), n.lifecycle.CheckOpen())
}
