package replication

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/warmlog/warmlog/replication/internal/core"
)

// busyDriver is the reason of a wait for the driver, whose steps block only in changes of this node.
const busyDriver = "the node has not finished changing its role or saving its state"

// whyNotAccepting returns why appends fail at this node, in either role.
func (n *Node) whyNotAccepting() string {
	if n.leading.Load() {
		if err := n.master.admit(); err != nil {
			return err.Error()
		}
		return "it has only just become ready"
	}
	if err := n.whyNoMaster(); err != nil {
		return "it is a slave without a master: " + err.Error()
	}
	master := n.following.Load().link()
	return fmt.Sprintf("it is a slave, and follows the master %q at %s", master.Name, master.Address)
}

// whyNoElection returns what keeps the lease from giving this slave a master, or nil if nothing is known.
func (n *Node) whyNoElection() error {
	// First, because the view is only as new as the last read.
	if err := n.driver.lease.whyUnread(); err != nil {
		return fmt.Errorf("the lease cannot be read: %w", err)
	}
	if err := n.driver.view().Unelected; err != nil {
		return fmt.Errorf("no node is elected, and this one cannot be: %w", err)
	}
	return nil
}

// whyUnread returns why the node does not know the state of its lease. It returns nil if it does, or has no lease.
func (c *leaseClient) whyUnread() error {
	if failure := c.unreadable.Load(); failure != nil {
		return *failure
	}
	if c.n.o.Lease == nil || c.wasRead.Load() {
		return nil
	}
	return c.obstacle()
}

// obstacle returns why a read of the lease still runs. It fails only after a TTL, and a caller may give up earlier.
func (c *leaseClient) obstacle() error {
	if lease, ok := c.n.o.Lease.(VotingLease); ok {
		return lease.Obstacle()
	}
	if failure := c.unreadable.Load(); failure != nil {
		return *failure
	}
	return errors.New("it has not answered yet")
}

// whyPending returns what a running request of the operator waits for.
func (d *driver) whyPending(kind core.Request) string {
	if kind == core.ToRemove {
		return "the other slaves do not have the whole log or the removal yet, or the node is still connected"
	}
	reason := "no other member has taken over yet"
	if kind == core.ToPromote {
		reason = "the promotion has not finished: " + cmp.Or(d.view().Waiting, busyDriver)
	}
	if err := d.lease.whyUnread(); err != nil {
		reason += "; the lease cannot be read: " + err.Error()
	}
	return reason
}
