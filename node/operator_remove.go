package node

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/replication"
)

// remover has what a master needs to remove nodes for the tool.
type remover struct {
	lease replication.Lease // may be nil
	mu    sync.Mutex        // held during a removal
}

// voterRemover is the lease of package raftlease, which this package must not import.
type voterRemover interface {
	RemoveVoter(ctx context.Context, idOrAddress string) error
}

// removeNode removes a node at the master.
//
// A removal can begin an epoch, and that waits until all calls have returned. So the removal runs beside its call, and
// goes on after that has ended. The caller then repeats the call, which waits for the first removal.
func (o *operation) removeNode(ctx context.Context) error {
	result := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), o.Timeout)
		defer cancel()
		result <- o.node.removeWithVoter(ctx, o.Node) // it also ends when the node closes
	}()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// removeWithVoter is Remove that also removes a voter at the node's own port. Such a voter cannot run without its node,
// whereas one with a port of its own may go on as an arbiter.
func (n *Node) removeWithVoter(ctx context.Context, node string) error {
	n.remover.mu.Lock()
	defer n.remover.mu.Unlock()
	nameOf := parts.Of(n.store).Replication.NameOfNode
	name, voters := nameOf(node), n.replication.Voters() // first, because the removal forgets the node's address
	own := slices.IndexFunc(voters, func(v replication.Voter) bool {
		hasReported := v.Node == name && v.NodeAddress == v.Address
		return v.Votes && (hasReported || nameOf(v.Address) == name)
	})
	if err := n.Remove(ctx, node); err != nil {
		return err
	}
	lease, hasVoters := n.remover.lease.(voterRemover)
	if !hasVoters || own < 0 {
		return nil
	}
	address := voters[own].Address
	if err := lease.RemoveVoter(ctx, address); err != nil {
		return fmt.Errorf("the node is removed, but maybe not its voter: remove %s again: %w", address, err)
	}
	return nil
}
