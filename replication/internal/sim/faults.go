package sim

import (
	"slices"
	"strconv"
	"time"

	"github.com/warmlog/warmlog/replication/internal/core"
)

// fault is something that happens to a node.
type fault struct {
	name   string
	weight int
	strike func(n *node)
}

// faults strike in the first part of a history. Most end by themselves after a random time.
var faults = []fault{
	{"kill", 6, func(n *node) { n.halt(func() {}) }},
	{"kill between two actions", 8, (*node).crashSoon},
	{"stop", 5, (*node).stopAndRestart},
	{"power cut", 6, func(n *node) { n.halt(n.cutPower) }},
	{"power cut of all", 2, (*node).cutAllPower},
	{"pause", 5, (*node).pause},
	{"cut one link", 8, func(n *node) { n.w.cutFor(n, n.w.anyNode(), n.w.duration()) }},
	{"isolate", 4, (*node).isolate},
	{"lose the lease", 3, func(n *node) { n.suffer(&n.noLease) }},
	{"slow", 3, func(n *node) { n.suffer(&n.slow) }},
	{"fill", 2, func(n *node) { n.suffer(&n.full) }},
	{"break the disk", 2, func(n *node) { n.suffer(&n.broken) }},
	{"corrupt a record", 2, func(n *node) { n.corrupt, n.disturbed = true, n.w.now }},
	{"corrupt the state", 1, func(n *node) { n.halt(n.loseState) }},
	{"restore", 5, func(n *node) { n.halt(func() { n.restore(n, true) }) }},
	{"roll back", 1, func(n *node) { n.halt(func() { n.restore(n, false) }) }},
	{"clone", 1, func(n *node) { n.halt(func() { n.restore(n.w.anyNode(), true) }) }},
	{"replace the disk", 2, func(n *node) { n.halt(func() { n.changeDisk(n.wipe) }) }},
	{"promote", 10, func(n *node) { n.operate(false) }},
	{"promote behind a cut", 6, (*node).promoteBehindCut},
	{"lose the holders", 6, (*node).loseHolders},
	{"force", 2, func(n *node) { n.operate(true) }},
	{"start with force", 1, (*node).forceStart},
	{"erase the lease", 1, func(n *node) { n.w.eraseLease() }},
	{"outlive the lease", 4, (*node).outliveLease},
	{"restart with other settings", 3, func(n *node) { n.halt(n.configure) }},
	{"mount again", 2, (*node).remount},
	{"fail the volume", 5, func(n *node) { n.halt(n.failVolume) }},
	{"restore a backup", 3, func(n *node) { n.halt(n.restoreBackup) }},
	{"restore an old backup", 3, (*node).restoreOldBackup},
	{"expire", 4, (*node).expireEverywhere},
	{"set acks", 4, (*node).setAcks},
	{"lower acks", 4, (*node).lowerAcks},
	{"demote", 2, (*node).demoteToAny},
	{"switch the master", 3, (*node).switchMaster},
	{"begin anew", 1, (*node).beginAnew},
	{"move", 5, (*node).move},
	{"lose a promoted master", 3, (*node).losePromoted},
	{"remove", 4, (*node).remove},
}

// leaseFaults are further faults of groups with a lease.
var leaseFaults = []fault{
	{"inherit the lease", 5, func(n *node) { n.w.inheritLease() }},
	{"end the term early", 5, func(n *node) { n.w.endTerm() }},
	{"outrun a member", 6, (*node).outrun},
}

// strike is the first part of a history. Each history has its own mix of faults, so that rare combinations occur.
func (w *world) strike() {
	mix := w.drawMix(faults)
	if w.elected {
		mix = append(mix, w.drawMix(leaseFaults)...)
	}
	w.oracle.striking = true
	ambushes := w.chance(2)
	for range 2 + w.rand.IntN(10) {
		if len(mix) == 0 {
			break
		}
		for _, n := range w.nodes {
			if len(n.snapshots) == 0 || w.chance(4) {
				n.snapshots = append(n.snapshots, n.snapshot())
			}
		}
		f, n := mix[w.rand.IntN(len(mix))], w.awaitVictim(ambushes && !w.chance(4))
		w.logf(n, "FAULT %s", f.name)
		w.totals.Faults++
		f.strike(n)
		w.noteConvergence()
	}
	w.runFor(w.between(0, 2*deadAfter))
	w.oracle.striking = false
}

// drawMix returns a third of some faults, each as often as its weight says.
func (w *world) drawMix(all []fault) (mix []*fault) {
	for i := range all {
		if w.chance(3) {
			mix = append(mix, slices.Repeat([]*fault{&all[i]}, all[i].weight)...)
		}
	}
	return mix
}

// awaitVictim lets some time pass, and returns the node that the next fault strikes.
func (w *world) awaitVictim(ambushes bool) *node {
	if !ambushes {
		w.runFor(w.between(0, deadAfter>>w.rand.IntN(4)))
	} else if n := w.awaitTransition(2 * deadAfter); n != nil {
		w.runFor(w.between(0, 40*time.Millisecond) * time.Duration(w.rand.IntN(2)))
		if w.chance(2) {
			return n
		}
	}
	if master := w.master(); master != nil && w.chance(4) {
		return master.node
	}
	return w.anyNode()
}

// duration returns how long a fault lasts.
func (w *world) duration() time.Duration { return w.between(0, 6*deadAfter>>w.rand.IntN(5)) }

// healAfter ends a fault after a time, unless the first part of the history is over.
func (w *world) healAfter(d time.Duration, heal func()) {
	w.after(d, func() {
		if w.oracle.striking {
			heal()
		}
	})
}

func (n *node) suffer(fault *bool) { n.sufferFor(fault, n.w.duration()) }

func (n *node) sufferFor(fault *bool, d time.Duration) {
	*fault, n.disturbed = true, n.w.now
	n.w.healAfter(d, func() { *fault, n.disturbed = false, n.w.now })
}

func (w *world) setCut(a, b *node, cut bool) {
	if a != b && w.cut[a.index][b.index] != cut {
		w.cut[a.index][b.index], w.cut[b.index][a.index] = cut, cut
		a.disturbed, b.disturbed = w.now, w.now
	}
}

func (w *world) cutFor(a, b *node, d time.Duration) {
	w.setCut(a, b, true)
	w.healAfter(d, func() { w.setCut(a, b, false) })
}

func (n *node) isolate() {
	d := n.w.duration()
	for _, other := range n.w.nodes {
		n.w.cutFor(n, other, d)
	}
	if n.w.chance(2) {
		n.suffer(&n.noLease)
	}
}

func (n *node) pause() {
	if p := n.process; p != nil {
		p.paused, n.disturbed = true, n.w.now
		n.w.healAfter(n.w.duration(), p.resume)
	}
}

// halt kills the process, changes the node, and starts it again later.
func (n *node) halt(change func()) {
	if p := n.process; p != nil {
		p.kill(n.w.chance(2))
	}
	change()
	n.w.healAfter(n.w.duration(), func() { n.start(false) })
}

func (n *node) crashSoon() {
	if p := n.process; p != nil {
		p.crashIn = 1 + n.w.rand.IntN(16)
	}
}

// crash ends a process between two actions.
func (w *world) crash(p *process) {
	w.logf(p.node, "FAULT crash")
	p.halt(func() {
		if w.chance(3) {
			p.cutPower()
		}
	})
}

func (n *node) stopAndRestart() {
	if n.isRunning() {
		n.process.stop()
		n.w.healAfter(deadAfter/2+n.w.duration(), func() { n.start(false) })
	}
}

func (n *node) cutAllPower() {
	for _, one := range n.w.nodes {
		one.halt(one.cutPower)
	}
}

// cutPower restarts the machine, without the records that were not on disk.
func (n *node) cutPower() {
	n.boot = strconv.Itoa(n.w.unique())
	n.loseTail()
}

// failVolume mounts the volume again after it has failed. The machine goes on.
func (n *node) failVolume() {
	lost := n.lost
	n.loseTail()
	n.w.reach(remounted, n.lost && !lost)
}

// remount stops the node, and mounts its volume again before the next start.
func (n *node) remount() {
	n.unmounted = true
	n.stopAndRestart()
}

// loseTail ends the mount of the file system, and loses records that were not on disk.
func (n *node) loseTail() {
	w := n.w
	n.mount = strconv.Itoa(w.unique())
	n.suspect = n.suspect || n.state.Boot != "" && n.buffers
	n.changeDisk(func() {
		n.cut(n.durable + w.rand.Int64N(n.end()-n.durable+1))
		n.durable = n.end()
	})
}

// changeDisk lets a fault change the disk of a node that does not run.
func (n *node) changeDisk(change func()) {
	w, before := n.w, n.disk
	change()
	if len(n.state.Epochs) == 0 {
		n.presumed = n.end()
	}
	w.noteLoss(n, &before)
	clear(n.answeredFor)
	if before.state.Led == w.oracle.latest && n.state.Led != w.oracle.latest {
		w.oracle.latest = core.Term{} // its number may be used again
	}
	// Without a lease, nothing but the nodes remembers a term. A master that waits for slaves can tell that one of them
	// has lost its whole state, but not that it has an older one.
	isEvident := n.state.Policy.Acks == 0 && w.minAcks > 0
	if !w.elected && !isEvident && before.state.Term.After(n.state.Term) && w.hasMasterBefore(before.state.Term, n) {
		w.noteUndetectable(n)
	}
	// Nor does anything else remember that the number of acks was raised above 0.
	if !w.elected && before.state.Policy.Acks > 0 && n.state.Policy.Acks == 0 && w.minAcks == 0 {
		w.noteUndetectable(n)
	}
}

// hasMasterBefore reports whether a node other than n still counts itself as the master of an earlier term.
func (w *world) hasMasterBefore(t core.Term, n *node) bool {
	for _, other := range w.nodes {
		if s := &other.state; other != n && s.Led == s.Term && s.Term.Number > 0 && t.After(s.Term) {
			return true
		}
	}
	return false
}

func (n *node) snapshot() disk {
	d := n.disk
	d.log = d.log[:len(d.log):len(d.log)]
	return d
}

// restore replaces the disk with a snapshot of a node. A copy of the files can be told from the original. A volume that
// is rolled back cannot.
func (n *node) restore(from *node, copied bool) {
	w := n.w
	w.oracle.cloned = w.oracle.cloned || from != n
	n.changeDisk(func() {
		n.disk = from.snapshots[w.rand.IntN(len(from.snapshots))]
		if n.durable = n.end(); copied {
			n.files, n.suspect = strconv.Itoa(w.unique()), true
		}
	})
	n.noteRevival()
	if !copied {
		n.suspect = true
		w.noteUndetectable(n)
	}
}

// noteRevival records whether the disk of a node has records that no other node has.
func (n *node) noteRevival() {
	w := n.w
	// A snapshot can bring back records that all nodes had lost, and whose epoch has been continued since.
	if last := n.end() - 1; last >= 0 && !slices.ContainsFunc(w.nodes, func(other *node) bool {
		return other != n && other.has(last, n.log[last].id)
	}) {
		w.oracle.revived = true
		// No node can see that it differs where it has expired.
		w.excuse(func(c confirmation) bool { return c.at < n.min && !n.has(c.at, c.id) })
	}
}

// loseState removes a state file that cannot be read, which leaves a store like a restored backup.
func (n *node) loseState() {
	n.changeDisk(func() {
		n.state, n.told, n.suspect = core.State{ID: n.name + strconv.Itoa(n.w.unique())}, 0, true
	})
	n.w.oracle.rolled = true
}

// operate is a promotion, or without force the hand-over of an elected leader.
func (n *node) operate(force bool) {
	p := n.process
	switch {
	case !n.isRunning():
	case n.w.elected && !force:
		_ = p.step(core.HandOver{})
	default:
		p.promote(force)
		if n.w.chance(8) {
			n.w.after(n.w.between(0, 100*time.Millisecond), func() {
				p.run(func() { _ = p.step(core.Cancel{Err: errTimeout}) })
			})
		}
	}
}

func (n *node) demoteToAny() {
	if n.isRunning() {
		n.process.demote(n.w.anyNode())
	}
}

func (n *node) forceStart() {
	if master := n.w.nodes[0]; !n.w.elected {
		master.halt(func() { master.start(true) })
	}
}

func (w *world) eraseLease() {
	if w.elected {
		w.lease = lease{revision: w.lease.revision}
		w.oracle.rolled = true
		w.changeLease()
	}
}
