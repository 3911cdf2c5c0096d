package replication

import (
	"context"
	"errors"
	"slices"

	"github.com/warmlog/warmlog/replication/internal/core"
)

// An address can pass from one group to another that has the same secret and the same name. The first group goes on
// calling it. Its candidates would fence the node there, which would then follow them if it has no log yet, and its
// slaves would forward their appends to that node. The voters know which group a node belongs to, so each hello names
// the origin of the caller's voters, and the other node refuses an origin that is not its own.

// withOrigin is a [Lease] that can tell its own group from others.
type withOrigin interface {
	// Origin returns an ID that is the same at all nodes of the group, or nothing while it is unknown.
	Origin() string
}

// leaseOrigin returns the origin for a hello.
func (n *Node) leaseOrigin() string {
	if lease, ok := n.o.Lease.(withOrigin); ok {
		return lease.Origin()
	}
	return ""
}

var errStranger = errors.New("it is not of the group of this node, as far as the voters show: " +
	"if this address has passed to another group, take it out of the lists of the former one")

// checkGroup returns an error unless a caller may be of the group of this node.
func (n *Node) checkGroup(h *hello) error {
	lease, ok := n.o.Lease.(withOrigin)
	if !ok {
		return nil
	}
	ours := n.state.get().Epochs
	hasOtherLog := len(h.Epochs) > 0 && (len(ours) == 0 || ours.Shared(h.Epochs, core.Never) < 0)
	switch {
	case h.Origin != "" && h.Origin != lease.Origin():
		return errStranger
	case h.Purpose == toCall && hasOtherLog && len(ours) > 0:
		// The caller has only the voters of this group, as a volume has that returns after a new start.
		return errors.New("its log has no epoch in common with this one: " + core.KeepBoth)
	case h.Origin == "" && hasOtherLog && !n.isNamedByLease(h):
		// The caller runs release 0.8, or has no voters. Without a common epoch, only the lease can vouch for it.
		return errStranger
	}
	return nil
}

// isNamedByLease reports whether a caller runs beside one of the voters, or is the leader or in the in-sync set.
func (n *Node) isNamedByLease(h *hello) bool {
	if slices.Contains(n.neighbours(), h.Address) {
		return true
	}
	ctx, cancel := context.WithTimeout(n.ctx, n.o.DeadAfter/2)
	defer cancel()
	cluster, err := n.o.Lease.Watch(ctx, 0)
	if err != nil {
		return false
	}
	isCaller := func(m Member) bool { return m.ID == h.ID }
	return slices.ContainsFunc(cluster.InSync, isCaller) || cluster.Leader != nil && isCaller(*cluster.Leader)
}
