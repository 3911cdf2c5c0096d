package sim

import "time"

// A scenario is a fault of several steps. It leads to a state that single faults reach too rarely.

// promoteBehindCut promotes a slave that does not reach its master. Other nodes restart, or lose their links, before
// they follow it.
func (n *node) promoteBehindCut() {
	w := n.w
	if master := w.master(); master != nil {
		w.cutFor(n, master.node, 4*deadAfter)
	}
	n.operate(false)
	for p := n.process; p != nil && p.isAlive() && p.promoting && p.promoted == nil && !p.paused && w.failure == nil; {
		w.runFor(5 * time.Millisecond)
	}
	for _, other := range w.nodes {
		if w.chance(2) {
			w.cutFor(n, other, w.duration())
		}
		if other != n && w.chance(3) {
			other.halt(func() { other.start(false) })
		}
	}
}

// loseHolders lets a node fall behind. Then it damages one of the others, and keeps the rest away for a while.
func (n *node) loseHolders() {
	w := n.w
	for _, other := range w.nodes {
		w.cutFor(n, other, deadAfter)
	}
	w.runFor(deadAfter)
	damaged := w.anyNode()
	for _, other := range w.nodes {
		if other != n && other != damaged && other.process != nil && !w.chance(4) {
			other.process.kill(true)
			w.healAfter(w.between(deadAfter, 4*deadAfter), func() { other.start(false) })
		}
	}
	damaged.halt(func() {
		switch w.rand.IntN(4) {
		case 0:
			damaged.cutPower()
		case 1:
			damaged.failVolume()
		default:
			damaged.restore(damaged, !w.chance(3))
		}
		damaged.start(false)
	})
	w.runFor(2 * deadAfter)
}

// outliveLease lets a leader go on by the promises of its members. Then one of them is cut off from all other nodes,
// and can be elected when its own promise has ended.
func (n *node) outliveLease() {
	w, leader := n.w, n.w.master()
	if !w.elected || leader == nil {
		return
	}
	leader.noLease = true
	w.runFor(w.ttl)
	d := w.between(2*deadAfter, 4*deadAfter)
	for _, other := range w.nodes {
		w.cutFor(n, other, d)
		if other != n {
			other.sufferFor(&other.noLease, d)
		}
	}
	if w.chance(3) {
		n.halt(func() { n.start(false) })
	}
	w.runFor(2 * deadAfter)
}

// switchMaster tells the master to follow a node, and mostly promotes that one.
func (n *node) switchMaster() {
	w := n.w
	if master := w.master(); master != nil && master.isRunning() {
		master.demote(n)
	}
	if w.runFor(w.between(0, deadAfter)); !w.chance(4) {
		n.operate(false)
	}
}

// beginAnew starts the master with an empty disk and force, while it is cut off and the logs of the others expire. Its
// term is then older than theirs, and no epoch shows that they have belonged to one group.
func (n *node) beginAnew() {
	w, first := n.w, n.w.nodes[0]
	if w.elected {
		return
	}
	n.operate(false)
	w.runFor(tickInterval)
	for _, other := range w.nodes {
		w.cutFor(first, other, 3*deadAfter)
	}
	first.halt(func() {
		first.changeDisk(first.wipe)
		first.start(true)
	})
	w.runFor(2 * deadAfter)
	if n.isRunning() {
		n.process.demote(first)
		n.expire(n.end())
	}
	w.runFor(2 * deadAfter)
}

// restoreOldBackup restores a backup after the other nodes have deleted its records.
func (n *node) restoreOldBackup() {
	n.w.runFor(deadAfter)
	n.expireEverywhere()
	n.halt(n.restoreBackup)
}
