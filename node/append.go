package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/message"
)

// NotMasterError is the error of a request that only the master serves. Nothing was written. It is a warmlog.ErrRole.
type NotMasterError struct {
	// Master is the node that this slave follows, or the last master that it knows. It is zero if there is none.
	Master Member `json:"master"`
}

func (e *NotMasterError) Error() string {
	if e.Master.Address == "" {
		return "this node is a slave, and does not know its master"
	}
	return fmt.Sprintf("this node is a slave: the master is at %q", e.Master.Address)
}

// Unwrap returns warmlog.ErrRole.
func (e *NotMasterError) Unwrap() error { return warmlog.ErrRole }

// Put appends messages, and returns once they are durable and enough slaves have them. A slave returns a
// [*NotMasterError], and a master that is not ready replication.ErrStarting. [warmlog.Store.Put] describes the options,
// the other errors, and how to retry without storing a message twice.
//
// With [Options].Forward, Put works at any node, and needs no retry. Readers at a slave find the messages after
// [Node.Sync].
func (n *Node) Put(ctx context.Context, o warmlog.PutOptions, ms ...*message.Message) ([]warmlog.Appended, error) {
	if n.calls.Forwards && !n.mayAppendItself() {
		return n.forwardPut(ctx, o, ms, nil, nil)
	}
	placed, err := n.store.Put(ctx, o, ms...)
	if n.calls.Forwards && err != nil {
		return n.forwardPut(ctx, o, ms, placed, err)
	}
	return placed, n.explainRefusal(err, len(placed) > 0)
}

// PutAsync is [Node.Put] with a callback for the result, for pipelines: see [warmlog.Store.PutAsync]. If the node stops
// being the master, the accepted calls that its slaves have not confirmed fail with replication.ErrNotHeld.
//
// With [Options].Forward, the calls keep their order through a fail-over instead, and later calls of Put and Sync wait
// behind them. A batch then has no place yet when PutAsync returns, so accepted is false only for what this node can
// refuse itself: an invalid or oversized message, invalid options, a closed node, or a context that has ended during
// the wait for room.
//
// The callback gets the refusals of the master. After one for space or a limit, the calls of PutAsync and Put for the
// same queues that have begun before that callback fail, too, and their errors wrap the first one. So a pipeline leaves
// no gap if its callback stops it. To be sure that no call begins in between, let both take a lock: a call from another
// goroutine waits up to 100 ms for the callback of a refusal to return, and otherwise counts as an earlier one. A
// conflict, a *warmlog.MovedError and a duplicate stop no other call. A master of release 0.8 stops none at all.
//
// The queue takes calls again from the first of those callbacks on. So if several pipelines of a node write to one
// queue, let the first error stop them all.
func (n *Node) PutAsync(
	ctx context.Context, o warmlog.PutOptions, done func([]warmlog.Appended, error), ms ...*message.Message,
) (accepted bool) {
	if n.calls.Forwards {
		return n.forwardAsync(ctx, o, done, ms)
	}
	return n.store.PutAsync(ctx, o, func(placed []warmlog.Appended, err error) {
		if done != nil {
			done(placed, n.explainRefusal(err, len(placed) > 0))
		}
	}, ms...)
}

// Append is [Node.Put] for one message, without options.
func (n *Node) Append(ctx context.Context, m *message.Message) (warmlog.Appended, error) {
	var placed warmlog.Appended
	var err error
	if !n.calls.Forwards || n.mayAppendItself() {
		if placed, err = n.store.Append(ctx, m); err == nil || !n.calls.Forwards {
			return placed, n.explainRefusal(err, placed.Size > 0)
		}
	}
	var all []warmlog.Appended
	if placed.Size > 0 {
		all = append(all, placed)
	}
	if all, err = n.forwardPut(ctx, warmlog.PutOptions{}, []*message.Message{m}, all, err); len(all) == 0 {
		return warmlog.Appended{}, err
	}
	return all[0], err
}

// Sync waits until all changes so far are as safe as an append, and readers see them: see [warmlog.Store.Sync]. It
// fails like [Node.Put] at a slave, and while slaves are missing.
//
// With [Options].Forward it works at any node. Readers there then see all that any node had acknowledged before the
// call, unless the group is a static one that waits for no slave.
//
// It does not cover documents, which are not in the log: see [replication.Node.FlushDocuments]. For commits at a slave,
// and for those that must survive a power cut in a Written store, use [Node.FlushOffsets].
func (n *Node) Sync(ctx context.Context) error {
	if err := n.lifecycle.CheckOpen(); err != nil {
		return err
	}
	if n.calls.Forwards {
		return n.calls.Sync(ctx)
	}
	return n.explainRefusal(n.store.Sync(ctx), false)
}

// explainRefusal replaces the error of a change that the store has refused for its role or because the node closes.
func (n *Node) explainRefusal(err error, written bool) error {
	if err == nil || written || errors.Is(err, warmlog.ErrFailed) {
		return err
	}
	if closed := n.lifecycle.CheckOpen(); closed != nil {
		return closed
	}
	if errors.Is(err, warmlog.ErrRole) {
		return n.wrongRole()
	}
	return err
}
