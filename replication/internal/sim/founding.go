package sim

import (
	"slices"
	"time"
)

// refound is the last part of some histories with a lease. The lease loses its set, and some or all nodes lose their
// disks. The nodes then start one by one with Config.Init and Config.Peers, and must form a group without an operator.
func (w *world) refound() {
	if !w.elected || !w.chance(2) || !w.hasConverged() || slices.ContainsFunc(w.nodes, (*node).knowsStranger) {
		return
	}
	w.logf(nil, "FOUNDING with all nodes listed")
	for _, i := range w.rand.Perm(len(w.nodes)) { // the logs get different lengths
		w.nodes[i].process.kill(true)
		w.runFor(w.between(0, writeInterval))
	}
	w.runFor(w.ttl) // for the requests that are on their way
	w.eraseLease()
	for _, n := range w.nodes {
		n.damageAtRandom()
		w.peers, w.heritage = append(w.peers, n.address), append(w.heritage, n.nextDisk())
	}
	w.startOneByOne()
	if w.chance(2) {
		w.interruptFounder()
	}
	if !w.runUntil(bound, w.hasConverged) {
		w.fail(Convergence, "the listed nodes form no group")
	}
}

// nextDisk returns the disk with which a stopped node will start. A volume that is still to be mounted again loses its
// tail now, because no leader can get those records.
func (n *node) nextDisk() disk {
	if n.unmounted {
		n.unmounted = false
		n.loseTail()
	}
	return n.snapshot()
}

func (w *world) startOneByOne() {
	for _, i := range w.rand.Perm(len(w.nodes)) {
		w.runFor(w.between(0, 4*deadAfter>>w.rand.IntN(8)))
		w.nodes[i].start(false)
	}
}

// interruptFounder kills all nodes when one has got the lease, mostly before it has copied a log, and starts them
// again. The lease then has a set, whose only member has never led.
func (w *world) interruptFounder() {
	for end := w.now + deadAfter; w.lease.leader == nil && w.now < end && w.failure == nil; {
		w.runFor(10 * time.Millisecond)
	}
	w.runFor(w.between(0, 100*time.Millisecond))
	for _, n := range w.nodes {
		n.process.kill(true)
	}
	w.startOneByOne()
}

// damageAtRandom may empty the disk of a node that does not run, or remove the records that it has not synced.
func (n *node) damageAtRandom() {
	switch n.w.rand.IntN(4) {
	case 0, 1:
		n.changeDisk(n.wipe)
	case 2:
		n.cutPower()
	}
}

// checkFounding fails if the first leader after a refound has not waited for all nodes, or lacks a record that one of
// them has had. It also fails if that leader has a lower default than the listed nodes need.
func (w *world) checkFounding(p *process) {
	for i, d := range w.heritage {
		other, last := w.nodes[i], d.whole(d.end())-1
		if other.process == nil {
			w.fail(Founded, "%s leads before %s has started", p.name, other.name)
		}
		if last >= d.min && !p.has(last, d.log[last].id) {
			w.fail(Founded, "%s lacks the record at %d, which %s has had", p.name, last, other.name)
		}
		w.reach(emptyFounder, last >= d.min && w.heritage[p.index].end() == 0)
	}
	if w.heritage != nil && !w.hasNamed && p.state.Policy.Acks < w.defaultAcks() {
		w.fail(Default, "the first leader, %s, waits for %d slaves", p.name, p.state.Policy.Acks)
	}
	w.heritage = nil
}
