package replication

import (
	"context"
	"errors"
	"sync"

	"github.com/warmlog/warmlog/getmessage"
)

// role is the lifetime of the connections that carry the log: those of a slave, or those of a node that leads or is
// about to.
type role struct {
	leads  bool
	master string // of a slave: the address that the core has named, if any

	ctx  context.Context
	stop context.CancelCauseFunc
	done sync.WaitGroup // added to with Node.mu held, and only before ctx has ended
}

var errRoleEnds = errors.New("this node changes its role")

// changeRole ends the current role, makes the store a slave, and begins another role.
func (n *Node) changeRole(next *role) error {
	n.endRole()
	n.master.forgetDepartures()
	if err := n.store.SetRole(n.ctx, getmessage.Slave); err != nil {
		return err
	}
	if next.leads { // the records that it copies may not be confirmed
		if err := n.log.SetVisibleLimit(n.log.Ends().Visible); err != nil {
			return err
		}
	}
	n.beginRole(next)
	return nil
}

// endRole ends the current role with its connections, and waits for its goroutines.
func (n *Node) endRole() {
	n.master.paused.Store(true)
	n.mu.Lock()
	r := n.role
	if r != nil {
		r.stop(errRoleEnds)
	}
	n.mu.Unlock()
	if r != nil {
		r.done.Wait()
	}
}

// beginRole starts the goroutine of a role.
func (n *Node) beginRole(r *role) {
	r.ctx, r.stop = context.WithCancelCause(n.ctx)
	if r.leads {
		r.done.Go(func() { n.master.run(r.ctx) })
		r.done.Go(func() { n.master.commit(r.ctx) })
	} else {
		r.done.Go(func() { n.followMaster(r.ctx, r.master) })
	}
	n.mu.Lock()
	n.role = r
	n.mu.Unlock()
	n.changed.Changed()
}

func (n *Node) currentRole() *role {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.role
}

// during serves a connection that needs a master, or a node that does not lead. Its context ends when the role does.
func (n *Node) during(master bool, serve func(ctx context.Context) error) error {
	n.mu.Lock()
	r := n.role
	if r == nil || r.ctx.Err() != nil || master && !r.leads || !master && n.master.serves.Load() {
		n.mu.Unlock()
		return n.wrongRole(r)
	}
	r.done.Add(1)
	n.mu.Unlock()
	defer r.done.Done()
	return serve(r.ctx)
}

// wrongRole returns the refusal of a connection that needs another role.
func (n *Node) wrongRole(r *role) error {
	report := n.driver.view().report
	switch {
	case r == nil || r.ctx.Err() != nil:
		return &refusal{Reason: errRoleEnds.Error(), Report: &report}
	case r.leads:
		return &refusal{Reason: "this node is the master", Report: &report}
	}
	master := n.masterAddresses(r.master)[0]
	reason := "this node is a slave of " + master
	if master == "" {
		reason = "this node is a slave, and knows no master"
	}
	return &refusal{Reason: reason, Follows: master, Report: &report}
}
