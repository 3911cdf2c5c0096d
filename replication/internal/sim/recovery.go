package sim

import (
	"cmp"
	"slices"

	"github.com/warmlog/warmlog/replication/internal/core"
)

// bound is the time within which writes resume. The leader and each faulty member can cost a lease, and some timeouts.
const bound = 15 * deadAfter

// formGroup waits until a new group has copied some records.
func (w *world) formGroup() {
	if !w.runUntil(bound, func() bool { return w.oracle.acknowledged > 0 && w.hasConverged() }) {
		w.fail(Liveness, "a new group does not form")
	}
	w.oracle.formed = true
}

// master returns the first node that accepts messages, or nil.
func (w *world) master() *process {
	for _, n := range w.nodes {
		if p := n.process; p != nil && p.admits() {
			return p
		}
	}
	return nil
}

// hasConverged reports whether all nodes follow one master, and have what it has confirmed.
func (w *world) hasConverged() bool {
	master := w.master()
	if master == nil || len(master.slaves) < len(w.nodes)-1 {
		return false
	}
	return !slices.ContainsFunc(master.slaves, func(c *connection) bool {
		n := c.slave
		return !n.isAlive() || n.link != c || c.Held < master.from || n.suspect || n.state.Term != master.state.Term ||
			w.elected && !w.isMember(n.node)
	})
}

// noteConvergence lets the guarantee begin again if the group has converged.
func (w *world) noteConvergence() {
	if o := &w.oracle; o.split && w.hasConverged() {
		o.split, o.latest = false, core.Term{}
	}
}

// repair ends all faults of a node, and starts it.
func (n *node) repair() {
	n.slow, n.full, n.broken, n.noLease, n.corrupt = false, false, false, false, false
	if n.unreachable {
		n.unreachable, n.disturbed = false, n.w.now
	}
	if p := n.process; p != nil {
		p.crashIn = 0
		if p.resume(); p.leaving && p.isAlive() {
			p.kill(true)
		}
	}
	n.start(false)
}

func (w *world) repairAll() {
	for _, n := range w.nodes {
		for _, other := range w.nodes {
			w.setCut(n, other, false)
		}
	}
	for _, n := range w.nodes {
		n.repair()
	}
}

// afflict gives a node a fault that stays.
func (n *node) afflict() {
	w := n.w
	kind := w.rand.IntN(8)
	w.logf(n, "STAYS faulty: %d", kind)
	switch n.disturbed = w.now; kind {
	case 0, 1:
		n.process.kill(kind == 0)
	case 2:
		n.process.paused = true
	case 3:
		n.slow = true
	case 4:
		n.full = true
	case 5:
		n.broken = true
	case 6:
		n.unreachable = true
		n.process.dropSlaves()
	default:
		n.noLease = w.chance(2)
		for _, other := range w.nodes {
			w.setCut(n, other, true)
		}
	}
}

// resume is the second part of a history: Acks+1 or more nodes are healthy, and the others stay faulty.
func (w *world) resume() {
	if w.repairAll(); !w.awaitReunion() {
		return
	}
	healthy := slices.Clone(w.nodes)
	w.rand.Shuffle(len(healthy), func(i, j int) { healthy[i], healthy[j] = healthy[j], healthy[i] })
	count := w.maxAcks + 1 + w.rand.IntN(len(healthy)-w.maxAcks)
	for _, n := range healthy[count:] {
		n.afflict()
	}
	healthy = healthy[:count]
	w.runFor(tickInterval) // for the messages that are on their way
	if slices.ContainsFunc(w.nodes, func(n *node) bool { return n.slow }) {
		w.runFor(3 * deadAfter) // until it has fallen behind
	}
	began := w.now
	resumed := func() bool { return w.oracle.acknowledged > began }
	var needsForce bool
	if w.elected {
		needsForce = w.awaitElection(healthy, resumed)
	} else {
		needsForce = w.awaitPromotion(healthy, resumed)
	}
	switch {
	case resumed():
		w.totals.Unaided++
	case !needsForce:
		w.fail(Liveness, "no message is acknowledged")
	case !w.forceUntil(healthy, resumed):
		w.fail(Liveness, "no message is acknowledged, even with force")
	}
}

// awaitElection waits for a leader. It reports whether the group may need force.
func (w *world) awaitElection(healthy []*node, resumed func() bool) (needsForce bool) {
	lacksWitnesses := func() bool {
		isUnfit := func(n *node) bool { return !w.isMember(n) || n.suspect }
		return len(slices.DeleteFunc(slices.Clone(healthy), isUnfit)) <= core.MaxSpare(len(w.lease.realSet()))
	}
	w.runUntil(bound, func() bool {
		isHopeless := w.now > w.lease.expiry+3*deadAfter && lacksWitnesses()
		return resumed() || isHopeless
	})
	lacksNodes := w.lease.hidden != nil && len(healthy) < len(w.nodes)
	return w.oracle.mayNeedForce() || lacksWitnesses() || w.leaderKnowsTooFew(healthy) || lacksNodes ||
		w.isSetUnusable()
}

// isSetUnusable reports whether the in-sync set elects no node although all of them answer: no member has its store
// any more, or the set is inherited and has names or addresses that the nodes have given up since.
func (w *world) isSetUnusable() bool {
	hasStore := func(m core.Member) bool { return w.bearers[m].state.ID == m.ID }
	missesNodes := w.lease.hidden != nil && (w.oracle.renamed || slices.ContainsFunc(w.lease.inSync, w.hasOldAddress))
	return w.elected && (missesNodes || !slices.ContainsFunc(w.lease.inSync, hasStore))
}

// hasOldAddress reports whether a member knows a node only at an address that it has left. With an inherited set, the
// member has to ask that node, which cannot tell its new address, because only members take the lease.
func (w *world) hasOldAddress(m core.Member) bool {
	return slices.ContainsFunc(w.nodes, func(n *node) bool {
		address, isKnown := w.bearers[m].state.Slaves[n.name]
		return isKnown && address != n.address
	})
}

// leaderKnowsTooFew reports whether a faulty leader has never heard of a healthy node that the others need to go on.
func (w *world) leaderKnowsTooFew(healthy []*node) bool {
	if w.lease.leader == nil {
		return false
	}
	leader, known := w.bearers[*w.lease.leader], 0
	for _, n := range healthy {
		if n == leader {
			return false
		}
		if leader.state.Slaves[n.name] == n.address {
			known++
		}
	}
	return known < len(healthy) && known <= leader.state.Policy.Acks
}

// awaitPromotion promotes a healthy node, unless the master goes on. It reports whether the group may need force.
func (w *world) awaitPromotion(healthy []*node, resumed func() bool) (needsForce bool) {
	if w.runUntil(deadAfter, resumed) {
		return false
	}
	// A promotion does nothing at a master that waits for its replicas.
	candidate := healthy[0]
	if i := slices.IndexFunc(healthy, func(n *node) bool { return !n.process.core.IsMaster() }); i >= 0 {
		candidate = healthy[i]
	}
	for i := 0; i < 3 && !resumed(); i++ {
		candidate.process.promote(false)
		w.runUntil(2*deadAfter, resumed)
	}
	proving, hasWitness := 0, false
	for _, n := range healthy {
		mayBeClone := slices.ContainsFunc(n.state.Aliases, func(a core.Alias) bool { return !a.Sure })
		if !n.suspect && n.state.Incomplete == 0 && !mayBeClone {
			proving++
		}
		hasWitness = hasWitness || n.state.Incomplete == 0 && n.process.core.Report().Evidence == core.Current
	}
	if w.minAcks == 0 || !hasWitness { // the master may have acknowledged records alone
		return true
	}
	return w.oracle.mayNeedForce() || len(w.nodes)-proving > max(w.minAcks, 1) || candidate.suspect ||
		candidate.state.Incomplete > 0 || candidate.min == candidate.end() || lacksWitnesses(healthy) ||
		slices.ContainsFunc(healthy, func(n *node) bool { return w.hasExpiredFork(candidate, n) })
}

// lacksWitnesses reports whether the master needs a slave that has lost its state. The two cannot know whether a faulty
// node has been promoted.
func lacksWitnesses(healthy []*node) bool {
	master, witnesses := serving(healthy), 0
	for _, n := range healthy {
		hasLostState := n.suspect && n.state.Policy.Acks == 0
		if n != master && !hasLostState {
			witnesses++
		}
	}
	return master != nil && witnesses < master.state.Policy.Acks
}

// forceUntil is an operator who forces promotions until a condition holds. The operator also empties the disks of nodes
// whose logs have nothing in common with the master's.
func (w *world) forceUntil(healthy []*node, condition func() bool) bool {
	for round := range 8 {
		candidate := cmp.Or(serving(healthy), healthy[0])
		for _, n := range w.nodes {
			if round > 1 && !slices.Contains(healthy, n) {
				n.noLease = true // the operator stops the sick nodes, which may take the lease first
			}
		}
		w.logf(candidate, "OPERATOR forces")
		if candidate.process.promote(true); w.runUntil(3*deadAfter, condition) {
			return true
		}
		master := serving(append([]*node{candidate}, healthy...))
		if master != nil {
			master.removeStranger()
		}
		for _, n := range healthy {
			if master == nil || n == master {
				continue
			}
			if isForeign(n, master) {
				n.halt(func() { n.changeDisk(n.wipe) })
				n.start(false)
			}
			if w.oracle.demoted && round > 0 { // it may have been told to follow a faulty node
				n.process.demote(master)
			}
		}
	}
	return false
}

// isForeign reports whether the epochs of two logs do not tell where they differ.
func isForeign(n, master *node) bool {
	shared := master.state.Epochs.Shared(n.state.Epochs, n.end())
	common := min(shared, master.end())
	if len(n.state.Epochs) > 0 && master.state.Epochs.Shared(n.state.Epochs, core.Never) < 0 {
		return true // even an empty log has the terms of its group
	}
	isUnproven := shared < n.min && !slices.ContainsFunc(n.state.Epochs, func(e core.Epoch) bool {
		return slices.ContainsFunc(master.state.Epochs, e.Is)
	})
	return n.end() > n.min && (isUnproven || shared > master.end() || n.differs(&master.disk, common))
}

// lacksHeir reports whether the last promotion of a static group has left no node that can know that it should lead.
// Either the promoted node has lost both its state and its name, or it has never led, and the master before it has lost
// its state.
func (w *world) lacksHeir() bool {
	var latest core.Term
	for _, n := range w.nodes {
		if n.state.Term.After(latest) {
			latest = n.state.Term
		}
	}
	i := slices.IndexFunc(w.nodes, func(n *node) bool { return n.state.Stood == latest })
	if i < 0 {
		return latest.Promoted && w.oracle.renamed
	}
	last := w.nodes[i].state.Epochs.Last().ID
	isLastMaster := func(n *node) bool { return n.state.Own == last && last != "" }
	return latest.Promoted && w.nodes[i].state.Led != latest && !slices.ContainsFunc(w.nodes, isLastMaster)
}

// directNodes is an operator who has told nodes to follow others, or whose promotion has left no master. The operator
// makes sure that there is one, without force, and that these nodes know it.
func (w *world) directNodes() {
	if !w.oracle.demoted && !w.lacksHeir() {
		return
	}
	w.runFor(2 * deadAfter)
	hasMaster := func() bool { return serving(w.nodes) != nil }
	for i := 0; i < len(w.nodes) && !hasMaster(); i++ { // one with a new disk needs force
		w.awaitPromotion(w.nodes[i:], hasMaster)
	}
	if master := serving(w.nodes); master != nil {
		for _, n := range w.nodes {
			if !n.process.serves && len(master.process.slaves) < len(w.nodes)-1 {
				n.process.demote(master)
			}
		}
	}
}

// hasExpiredFork reports whether a node has only records that another one has abandoned. Retention deletes only what
// readers see, so this takes a master that does not wait for slaves.
func (w *world) hasExpiredFork(n, other *node) bool {
	return w.minAcks == 0 && n.min > 0 && !other.has(n.min-1, n.log[n.min-1].id)
}

// serving returns the first of some nodes that serves slaves, or nil.
func serving(nodes []*node) *node {
	if i := slices.IndexFunc(nodes, func(n *node) bool { return n.process.serves }); i >= 0 {
		return nodes[i]
	}
	return nil
}

// converge is the last part of a history.
func (w *world) converge() {
	w.logf(nil, "ALL faults end")
	w.repairAll()
	w.directNodes()
	o := &w.oracle
	limit := bound
	if o.mayNeedForce() {
		limit = 2 * deadAfter
	}
	isForked := func(n *node) bool { return serving(w.nodes) != nil && w.hasExpiredFork(n, serving(w.nodes)) }
	// The address of the promoted node is silent, and a master there may have acknowledged records alone.
	missesMaster := o.renamed && w.minAcks == 0 && w.lacksHeir()
	switch {
	case w.runUntil(limit, w.hasConverged):
	case !o.mayNeedForce() && !missesMaster && !w.hasConflict() && !w.isSetUnusable() &&
		!slices.ContainsFunc(w.nodes, isForked):
		w.fail(Convergence, "not without force")
	case !w.forceUntil(w.nodes, w.hasConverged):
		w.fail(Convergence, "not even with force")
	}
	if w.failure == nil {
		w.awaitRestore()
		w.awaitDefault()
	}
	if w.failure == nil {
		for _, c := range o.confirmed {
			if master := w.master(); !master.has(c.at, c.id) {
				w.fail(c.rule(), "the last master, %s, lacks the record at %d", master.name, c.at)
			}
		}
	}
}

// hasConflict reports whether a node keeps records that a leader has acknowledged alone, and has lost.
func (w *world) hasConflict() bool {
	master := w.master()
	return master != nil && w.elected && w.minAcks == 0 && slices.ContainsFunc(w.nodes, func(n *node) bool {
		return n.told > 0 && !master.has(n.told-1, n.log[n.told-1].id)
	})
}
