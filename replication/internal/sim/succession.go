package sim

import (
	"slices"

	"github.com/warmlog/warmlog/replication/internal/core"
)

// keepsTimers reports whether the lease and the promises must keep two leaders apart.
func (w *world) keepsTimers() bool {
	return w.elected && !w.oracle.forced && !w.oracle.rolled && !w.oracle.deposed
}

// countsOn reports whether a leader accepts messages because of its lease, or of the promise of a node.
func (p *process) countsOn(n *node) bool {
	hasPromise := slices.ContainsFunc(p.slaves, func(c *connection) bool {
		return c.slave.node == n && c.Promised > p.w.now
	})
	return p.w.now < p.until && (p.w.now < p.quorum.Until || !p.hasSpare() || hasPromise)
}

func (w *world) checkOneLeader() {
	if !w.keepsTimers() {
		return
	}
	var leader *process
	for _, n := range w.nodes {
		if p := n.process; p != nil && p.admits() {
			if leader != nil && leader.countsOn(n) && p.countsOn(leader.node) {
				w.fail(OneLeader, "%s and %s accept messages", leader.name, n.name)
			}
			leader = p
		}
	}
}

// checkSuccession fails if a node begins an epoch while an earlier leader still counts on its lease or on the promise
// of that node. Both accept messages only if further faults follow, so checkOneLeader would rarely see that.
func (w *world) checkSuccession(next *process) {
	if !w.keepsTimers() {
		return
	}
	for _, n := range w.nodes {
		p := n.process
		if p != nil && p != next && p.open && p.countsOn(next.node) && next.state.Term.After(p.state.Term) {
			w.fail(OneLeader, "%s begins an epoch while %s is valid", next.name, p.name)
		}
	}
}

// checkUnreplaced fails if the slaves of a master show it as unreplaced at a time at which a later term had begun.
func (w *world) checkUnreplaced(p *process, at core.Time) {
	o := &w.oracle
	hasWitnesses := at != core.Time(core.Never)
	if p.open && hasWitnesses && at > o.since && o.latest.After(p.state.Term) && !o.split {
		w.fail(Fresh, "%s counts as unreplaced after %s has taken over", p.name, o.latest.Owner)
	}
}
