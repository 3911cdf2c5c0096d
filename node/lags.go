package node

import (
	"cmp"
	"context"

	"github.com/warmlog/warmlog/progress"
)

// Lags returns the lag of each group in each queue in which it has an offset, in any order. If a queue cannot be read,
// it returns that error beside the other lags. A lag does not count messages that were trimmed, or have expired at all
// nodes: its Offset is then the first message of the queue.
//
// The groups of package group are included, with WorkQueue set. A slave, or a master without a scheduler, reads them
// from the log, with all timers. If that takes more than 100 ms, it repeats the result for 50 times as long.
//
// A node is a Lagger of package metrics, whose status page then shows which node each group reads from:
//
//	http.Handle("/", metrics.Handler(n.Store(), n))
func (n *Node) Lags(ctx context.Context) ([]progress.Lag, error) {
	if err := n.lifecycle.CheckOpen(); err != nil {
		return nil, err
	}
	lags, err := n.offsets.Lags(ctx, n.store)
	workers, workersErr := n.workers.List(ctx, n.store)
	for _, p := range workers {
		p.Lag.WorkQueue = true
		lags = append(lags, p.Lag)
	}
	return lags, cmp.Or(ctx.Err(), n.lifecycle.CheckOpen(), err, workersErr)
}
