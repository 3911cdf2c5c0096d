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

// upgradeSome begins an upgrade node by node, which the faults then meet at a random stage.
func (w *world) upgradeSome() {
	for _, n := range w.nodes {
		if w.chance(4) {
			continue
		}
		n.restartWith(false)
		w.runUntil(2*deadAfter, w.hasConverged)
	}
}

// changeRelease upgrades the node, or tries to go back. A store from before the upgrade lets that succeed.
func (n *node) changeRelease() {
	n.halt(func() {
		if n.isOld = !n.isOld; n.isOld && n.w.chance(2) {
			n.restore(n, true)
		}
	})
	n.w.reach(refusedRelease, n.isOld && !n.state.Bound && n.w.hasBoundNode())
}

func (n *node) restartWith(isOld bool) {
	if n.process != nil {
		n.process.kill(true)
	}
	n.isOld = isOld
	n.start(false)
}

func (w *world) hasBoundNode() bool {
	return slices.ContainsFunc(w.nodes, func(n *node) bool { return n.state.Bound })
}

// finishUpgrade upgrades the remaining nodes, unless the others are too few to shut them out.
func (w *world) finishUpgrade() {
	old := slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return !n.isOld })
	if core.MaxSpare(len(w.nodes)-len(old)) == 0 && !w.hasBoundNode() {
		return
	}
	for _, n := range old {
		n.restartWith(false)
	}
}

// checkMembers fails if too many members of the in-sync set lack a confirmed record without a fault.
func (w *world) checkMembers() {
	o := &w.oracle
	if !w.elected || o.split || o.rolled {
		return
	}
	members := slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return n.suspect || !w.isMember(n) })
	spare, hasOld := core.MaxSpare(len(w.lease.realSet())), false
	for _, n := range members {
		if hasOld = hasOld || n.isOld; !n.state.Bound {
			spare = 0
		}
	}
	w.reach(mixedReleases, hasOld && slices.ContainsFunc(members, func(n *node) bool { return !n.isOld }))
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
