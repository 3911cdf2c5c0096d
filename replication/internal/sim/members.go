package sim

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/warmlog/warmlog/replication/internal/core"
)

// move gives some nodes new addresses, or those of each other. Mostly their names are their addresses. Without a lease
// the other nodes restart, too, because their options have the addresses.
func (n *node) move() {
	w := n.w
	movers := slices.DeleteFunc(slices.Clone(w.nodes), func(other *node) bool { return other != n && w.chance(4) })
	for _, other := range w.nodes {
		if other.isRunning() && w.chance(2) && slices.Contains(movers, other) {
			other.process.stop()
		}
	}
	w.runFor(tickInterval)
	for _, other := range w.nodes {
		if !w.elected || slices.Contains(movers, other) {
			other.halt(func() { other.unmounted = other.unmounted || w.chance(4) })
		}
	}
	renames := !w.chance(4)
	w.oracle.renamed = w.oracle.renamed || renames
	for _, mover := range movers {
		other := movers[w.rand.IntN(len(movers))]
		if other == mover || w.chance(2) {
			other = &node{address: "at" + strconv.Itoa(w.unique())}
			other.name = other.address
		}
		if mover.address, other.address = other.address, mover.address; renames {
			mover.name, other.name = other.name, mover.name
		}
		w.logf(mover, "MOVES to %s", mover.address)
	}
}

// noteIdentity records whether a starting node may fail to be recognized under a new name.
func (n *node) noteIdentity(m core.Machine) {
	s := &n.state
	isNewMember := slices.ContainsFunc(n.w.lease.inSync, func(m core.Member) bool { // it has replaced a disk
		return n.w.bearers[m] == n && m.ID != s.ID
	})
	isElsewhere := !slices.ContainsFunc(n.w.lease.inSync, func(m core.Member) bool { return m.Address == n.address })
	mayBeCopy := isNewMember || m.Files == "" || s.Files != m.Files || strings.HasPrefix(s.Doubt, core.CopiedFiles)
	n.w.oracle.estranged = n.w.oracle.estranged || n.w.oracle.renamed && mayBeCopy || isNewMember && isElsewhere
	// A copy has gone on as this member, so the original is like a volume that was rolled back.
	isSucceeded := func(m core.Member) bool { return m.ID == s.ID && n.w.bearers[m] != n }
	if !mayBeCopy && slices.ContainsFunc(n.w.lease.realSet(), isSucceeded) {
		n.suspect = true
		n.w.noteUndetectable(n)
	}
}

// losePromoted promotes a node, and then takes the state that records the promotion.
func (n *node) losePromoted() {
	w := n.w
	n.operate(false)
	w.runFor(w.between(0, deadAfter))
	n.halt(func() {
		switch w.rand.IntN(3) {
		case 0:
			n.changeDisk(n.wipe)
		case 1:
			n.restoreBackup()
		default:
			n.restore(n, true)
		}
	})
}

// remove lets the master remove a node, which returns later. Often another slave misses the last records or the return,
// and is promoted while the master and the node are cut off.
func (n *node) remove() {
	w, master, other := n.w, n.w.master(), n.w.anyNode()
	if master == nil || master.node == n {
		return
	}
	if w.chance(3) {
		w.cutFor(other, master.node, writeInterval*2)
		other.sufferFor(&other.slow, 2*deadAfter)
		w.runFor(deadAfter)
	}
	if n.process != nil && w.chance(2) { // else it is removed while it runs, and returns with its restart
		n.process.kill(true)
	}
	w.runFor(tickInterval)
	master.run(func() { master.remove(n.name) })
	w.runFor(w.between(0, deadAfter/2))
	if n.process != nil {
		n.process.kill(true)
	}
	if other == n || other == master.node || w.chance(3) {
		w.healAfter(w.duration(), func() { n.start(false) })
		return
	}
	w.cutFor(other, master.node, 4*deadAfter)
	w.cutFor(other, n, 4*deadAfter)
	n.start(false)
	w.runFor(deadAfter)
	other.operate(false)
	w.runFor(deadAfter)
}

// remove delivers the removal of a node, which can lower the default of an elected group.
func (p *process) remove(name string) {
	if p.w.elected && p.options.defaultAcks {
		p.mayLowerTo = 0
	}
	_ = p.step(core.Remove{Node: name})
}

// removeStranger is an operator who removes a name that no node has any more. It keeps a removed node from returning.
func (n *node) removeStranger() {
	names := slices.Sorted(maps.Keys(n.state.Slaves))
	if n.state.Former != "" && n.state.FormerName != "" {
		names = append(names, n.state.FormerName)
	}
	for _, name := range names {
		if !slices.ContainsFunc(n.w.nodes, func(other *node) bool { return other.name == name }) {
			n.process.remove(name)
			return
		}
	}
}

// awaitReunion gives moved and removed nodes time to be known again, which can take all nodes. It reports whether they
// are.
func (w *world) awaitReunion() bool {
	isUnknown := func(n *node) bool {
		isListedWrongly := false
		for name, address := range n.state.Slaves {
			at := w.nodeAt(address)
			isListedWrongly = isListedWrongly || at == nil || at.name != name
		}
		return isListedWrongly || len(n.state.Removals.Nodes) > 0 && !w.hasConverged()
	}
	return w.runUntil(3*deadAfter, func() bool { return !slices.ContainsFunc(w.nodes, isUnknown) })
}
