package sim

import (
	"slices"

	"github.com/warmlog/warmlog/replication/internal/core"
)

func (c *connection) isIn(set core.Set) bool {
	return slices.ContainsFunc(set.Slaves, func(m core.Member) bool { return m.ID == c.ID && m.Name == c.Name })
}

// hasSpare reports whether the leader can confirm a record that a member lacks.
func (p *process) hasSpare() bool {
	return slices.ContainsFunc(p.quorum.Sets, func(set core.Set) bool { return set.Spare > 0 })
}

// outrun lets a node fall behind, and ends the leader before the node has left the in-sync set.
func (n *node) outrun() {
	w, master := n.w, n.w.master()
	if master == nil || master.node == n {
		return
	}
	if w.chance(2) {
		w.cutFor(n, master.node, w.duration())
	} else {
		n.suffer(&n.slow)
	}
	w.runFor(w.between(0, 2*writeInterval))
	if master.halt(func() {}); w.chance(2) {
		w.endTerm()
	}
	if w.chance(2) {
		w.anyNode().isolate()
	}
}

// checkMembers fails if too many members of the in-sync set lack a confirmed record without a fault.
func (w *world) checkMembers() {
	o := &w.oracle
	if !w.elected || o.split || o.rolled {
		return
	}
	members := slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return n.suspect || !w.isMember(n) })
	spare := core.MaxSpare(len(w.lease.realSet()))
	for _, c := range o.confirmed {
		var lacking []string
		for _, n := range members {
			if !n.has(c.at, c.id) && !c.isOnlyRead && c.losers&(1<<n.index) == 0 {
				lacking = append(lacking, n.name)
			}
		}
		if w.reach(spareMember, len(lacking) > 0); len(lacking) > spare {
			w.fail(InSync, "%v lack the record at %d", lacking, c.at)
		}
	}
}

// excuseLostByMembers gives up the records that faults have taken from all members of the in-sync set but the spare
// ones, which have never had them.
func (w *world) excuseLostByMembers() {
	set := w.lease.realSet()
	w.excuse(func(c confirmation) bool {
		spare := 0
		if w.oracle.hasSpare {
			spare = core.MaxSpare(len(set))
		}
		for _, m := range set {
			n := w.bearers[m]
			if n.offers(&c) {
				return false
			}
			if c.losers&(1<<n.index) == 0 {
				spare--
			}
		}
		return spare >= 0
	})
}

// noteWinner records that a node has got the lease.
func (w *world) noteWinner(n *node) {
	w.reach(laggingWinner, !n.suspect && slices.ContainsFunc(w.oracle.confirmed, func(c confirmation) bool {
		return !n.has(c.at, c.id)
	}))
}
