package lifecycle

import (
	"context"
	"errors"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/replication"
)

// AwaitAppends is [Node.Ready], and also waits for the slaves that appends need.
func (n *Node) AwaitAppends(ctx context.Context) error {
	for {
		if err := n.replication.WaitForSlaves(ctx); err != nil {
			return n.notReady(err)
		}
		// Collecting the offsets takes up to seconds, in which a slave can leave.
		if err := n.Ready(ctx); err != nil || parts.Of(n.store).ReplicasRefusal() == nil {
			return err
		}
	}
}

// Ready waits until this node is a master that has begun its term and accepts commits. It may lack slaves.
func (n *Node) Ready(ctx context.Context) error {
	if err := n.replication.Ready(ctx); err != nil {
		return n.notReady(err)
	}
	select {
	case <-n.offsets.Prepared():
		return nil
	case <-ctx.Done():
		return wake.Explain(ctx.Err(), "the master still collects the offsets of its consumer groups")
	case <-n.ctx.Done():
		return warmlog.ErrClosed
	}
}

// notReady returns the error for a failed wait of replication, which promises the plain error of its context.
func (n *Node) notReady(err error) error {
	if errors.Is(err, replication.ErrClosed) {
		return warmlog.ErrClosed
	}
	return wake.Explain(err, "the node accepts no messages: "+parts.Of(n.store).Replication.WhyNotAccepting())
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
	if err := ctx.Err(); err != nil && n.CheckOpen() == nil {
		return wake.Explain(err, "the hand-over has not begun, because the slaves have not confirmed the last offsets")
	}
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
		_ = parts.Of(n.store).Replication.WaitSuperseded(n.ctx) // fails if the node closes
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
