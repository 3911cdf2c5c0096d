package lifecycle

import (
	"context"
	"fmt"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
)

// ErrHandedOver is the result of [Node.Remove] at a master that was asked to remove itself.
var ErrHandedOver = fmt.Errorf("%w: the master has handed over, so that its successor can remove it", warmlog.ErrRole)

// CheckRemoval returns why no master could remove a node now, as far as this one knows. Without a majority there is no
// master to ask, so each node checks that itself.
func (n *Node) CheckRemoval(ctx context.Context, node string) error {
	if err := n.CheckOpen(); err != nil {
		return err
	}
	return parts.Of(n.store).Replication.CheckRemoval(ctx, node)
}

// Remove removes a node from the group at the master: see [replication.Node.Remove]. An elected master that is that
// node calls handOver instead. After a warmlog.ErrRole the caller has to ask the master, or the next one.
func (n *Node) Remove(ctx context.Context, node string, handOver func(context.Context) error) error {
	if err := n.CheckRemoval(ctx, node); err != nil {
		return err
	}
	if !n.router.Leads() {
		return warmlog.ErrRole
	}
	if o := &n.options.Replication; o.Lease == nil || parts.Of(n.store).Replication.NameOfNode(node) != o.Name {
		return n.router.Remove(ctx, node)
	}
	if err := handOver(ctx); err != nil {
		return fmt.Errorf("remove %.300q: it is the master, and cannot hand over: %w", node, err)
	}
	return ErrHandedOver
}
