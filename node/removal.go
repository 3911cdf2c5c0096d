package node

import (
	"context"
	"errors"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/calls"
	"github.com/warmlog/warmlog/internal/node/lifecycle"
	"github.com/warmlog/warmlog/internal/node/operate"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/replication"
)

var _ = calls.Carry("not-removable", replication.ErrNotRemovable)

// removalTimeout limits a removal that waits for the master, because the voters may lose their majority meanwhile.
const removalTimeout = time.Minute

// Remove removes a node from the group, as "warmlog remove-node" does. It takes the name of that node, or its address
// in Peers of package cluster or in Options.Replication.Replicas. No confirmed message is lost, and elections and
// promotions no longer count the node. In package cluster, its voter leaves with it. See [replication.Node.Remove].
//
// The node may be stopped or running. A running one stays out until it is opened again, and can be closed once Remove
// has returned. An elected master that is to be removed first hands over, and then passes the call to its successor.
//
// With [Options].Forward, each node takes the call, and it waits through a fail-over for a minute at most. Otherwise a
// slave returns a [*NotMasterError].
//
// The error is replication.ErrNotRemovable while no majority of the voters answers. It is also that for a node among
// [Status].Sources, because readers would lose its older messages. [Node.GiveUpSource] accepts that loss.
func (n *Node) Remove(ctx context.Context, name string) error {
	if !n.calls.Forwards {
		switch err := n.lifecycle.Remove(ctx, name, n.HandOver); {
		case errors.Is(err, lifecycle.ErrHandedOver):
		case errors.Is(err, warmlog.ErrRole):
			return n.wrongRole()
		default:
			return err
		}
	}
	o := &operation{node: n, Request: &operate.Request{Op: operate.RemoveNode, Node: name, Timeout: removalTimeout}}
	return o.forwardRemoval(ctx)
}

// forwardRemoval has the master remove a node. If that is this one, the answer has its own state, because it has no
// master any more.
func (o *operation) forwardRemoval(ctx context.Context) error {
	n, group := o.node, parts.Of(o.node.store).Replication
	if err := n.lifecycle.CheckRemoval(ctx, o.Node); err != nil {
		return err
	}
	if group.NameOfNode(o.Node) != n.self.Name {
		_, err := o.askMaster(ctx, *o.Request)
		return err
	}
	// The removal ends the connection on which the master would answer, so this node watches for the result itself.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	left := make(chan error, 1)
	go func() {
		left <- group.AwaitOwnRemoval(ctx)
		cancel()
	}()
	_, err := o.askMaster(ctx, *o.Request)
	cancel()
	if <-left != nil && err != nil {
		return err
	}
	o.answer.State = n.groupState()
	return nil
}

// removeNode removes a node at the master.
//
// A removal can begin an epoch or hand over, and both wait until all calls have returned. So the removal runs beside
// its call, and goes on after that has ended. The caller then repeats the call, which waits for the first removal.
func (o *operation) removeNode(ctx context.Context) error {
	result := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), o.Timeout)
		defer cancel()
		result <- o.node.lifecycle.Remove(ctx, o.Node, o.node.HandOver) // it also ends when the node closes
	}()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
