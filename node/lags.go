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
// A group reads all queues of its topics, so it also has a lag in those with messages that it has not begun. That does
// not hold while loops of the group run at this node, and [ConsumeOptions].Queues limits all of them to other queues.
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
	lags, err := n.offsets.Lags(ctx, n.store, n.offsets.Reads)
	workers, workersErr := n.workers.List(ctx, n.store)
	for _, p := range workers {
		p.Lag.WorkQueue = true
		lags = append(lags, p.Lag)
	}
	return lags, cmp.Or(ctx.Err(), n.lifecycle.CheckOpen(), err, workersErr)
}
