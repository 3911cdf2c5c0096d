package lifecycle

import (
	"context"
	"errors"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/replication"
)

// AwaitAppends is [Node.Ready], and also waits for the slaves that appends need.
func (n *Node) AwaitAppends(ctx context.Context) error {
	for {
		err := n.replication.WaitForSlaves(ctx)
		if errors.Is(err, replication.ErrClosed) {
			return warmlog.ErrClosed
		} else if err != nil {
			return err
		}
		// Collecting the offsets takes up to seconds, in which a slave can leave.
		if err := n.Ready(ctx); err != nil || parts.Of(n.store).ReplicasRefusal() == nil {
			return err
		}
	}
}

// Ready waits until this node is a master that has begun its term and accepts commits. It may lack slaves.
func (n *Node) Ready(ctx context.Context) error {
	err := n.replication.Ready(ctx)
	if errors.Is(err, replication.ErrClosed) {
		return warmlog.ErrClosed
	} else if err != nil {
		return err
	}
	select {
	case <-n.offsets.Prepared():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-n.ctx.Done():
		return warmlog.ErrClosed
	}
}

// Promote makes a slave the master, and tells the other nodes: see [replication.Node.Promote].
func (n *Node) Promote(ctx context.Context, force bool) error {
	if err := n.CheckOpen(); err != nil {
		return err
	}
	if err := n.replication.Promote(ctx, force); err != nil {
		return err
	}
	n.router.AnnounceLeader()
	n.sharing.Request()
	return nil
}

// HandOver sends the offsets, and lets another node become the master: see [replication.Node.HandOver].
func (n *Node) HandOver(ctx context.Context) error {
	if err := n.CheckOpen(); err != nil {
		return err
	}
	ledger := parts.Of(n.store).Work // replication delivers the log, but not the progress that is in memory
	if ledger.SaveAll(ctx) != nil {
		ledger.SaveProgress(ctx)
	}
	n.deliverOffsets(ctx)
	err := n.replication.HandOver(ctx)
	if errors.Is(err, replication.ErrClosed) {
		return warmlog.ErrClosed
	}
	return err
}

// leadLoop begins and ends each time in which this node is the master, until the node closes.
func (n *Node) leadLoop() {
	for n.replication.Ready(n.ctx) == nil && n.ctx.Err() == nil {
		n.router.AnnounceLeader()
		n.offsets.Prepare(n.collectOffsets)
		n.watching.Request()
		n.catalog.Lead()
		_ = n.replication.WaitSuperseded(n.ctx) // fails if the node closes
		n.watching.Request()
	}
}

func (n *Node) collectOffsets() {
	if n.options.Collect != nil {
		n.options.Collect(n.ctx)
	}
}

// watchLoop calls Options.Watch, until the node closes.
func (n *Node) watchLoop() {
	n.watching.Request()
	n.watching.Run(n.ctx, func() { n.options.Watch(n) })
}
