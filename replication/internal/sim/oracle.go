package sim

import (
	"math/bits"
	"slices"

	"github.com/warmlog/warmlog/replication/internal/core"
)

// Rule is a property that each history must have. The error of [Run] wraps one.
type Rule string

func (r Rule) Error() string { return string(r) }

// The rules.
const (
	// Kept: no node removes a confirmed record, and a node that begins an epoch has all of them.
	Kept Rule = "confirmed records are kept"
	// Shown: with Acks, the same holds for each record that a reader has seen.
	Shown Rule = "records that readers have seen are kept"
	// Lossless: when the latest master begins an epoch with that mark, no node shows a record that it lacks.
	Lossless Rule = "a lossless epoch has all records that readers can see"
	// Acks: a record is confirmed by the number of slaves of the group, which only the operator lowers.
	Acks Rule = "the number of acks belongs to the group"
	// Default: without faults, each node has the default number of a group that was given none.
	Default Rule = "the default follows the group"
	// Promoted: a promotion without force has the records that the last master has acknowledged without a slave.
	Promoted Rule = "a promotion keeps acknowledged records"
	// Restored: without faults, a temporary lowering ends.
	Restored Rule = "a temporary lowering ends"
	// Reported: a node that removes records which it has acknowledged to producers reports them as lost.
	Reported Rule = "a loss is reported"
	// Admitted: a node that is elected without a record that was acknowledged reports a possible loss, unless an
	// earlier one has. It reports none if all logs are beyond doubt.
	Admitted Rule = "an election reports a possible loss"
	// Fenced: once a term has begun, masters of earlier ones confirm no record that its log lacks.
	Fenced Rule = "earlier masters are fenced"
	// Fresh: the same masters get no answers that show them as unreplaced after that.
	Fresh Rule = "only the latest master gets fresh answers"
	// InSync: all but the spare members of the in-sync set have each confirmed record, unless a fault has taken it.
	InSync Rule = "a majority of the members has each confirmed record"
	// Known: even after a loss beyond the guarantee, only force removes a record from a node that knows it as
	// confirmed.
	Known Rule = "only force removes records that a node knows as confirmed"
	// Evident: a node that has lost a record which it has confirmed doubts its log, unless it cannot see the fault.
	Evident Rule = "a log that has lost confirmed records proves nothing"
	// Matching: logs with the same epoch have the same records in it.
	Matching Rule = "an epoch has one content"
	// OneLeader: with a lease, at most one node accepts messages, unless a refused connection has deposed a leader, or
	// that leader goes on without the promise of its successor.
	OneLeader Rule = "one leader accepts messages"
	// Eligible: the in-sync set does not shrink below its minimum, because its members then miss nothing.
	Eligible Rule = "members stay eligible"
	// Apart: a copy dials no address that it has only inherited from its original.
	Apart Rule = "a copy leaves its original group alone"
	// Founded: if the lease has no set, a node with the list of all nodes leads only with the records of each of them.
	Founded Rule = "a first leader has the records of all listed nodes"
	// Liveness: writes resume while nodes stay faulty, if enough members to vouch and Acks slaves are healthy.
	Liveness Rule = "writes resume"
	// Convergence: without faults, the nodes agree on one master and one log.
	Convergence Rule = "the nodes converge"
)

// confirmation is a record that was acknowledged after a wait for a replica.
type confirmation struct {
	at   int64
	id   int
	term core.Term
	acks int // of its epoch
	// holders have confirmed it, and losers have lost it by a fault and not got it back; a bit for each node.
	holders, losers uint8
	isOnlyRead      bool // a reader has seen it, but it was not acknowledged
}

// loneRecord is a record that the static master of the latest term has acknowledged without a slave.
type loneRecord struct {
	confirmation
	master *node
	time   core.Time
}

// rule returns the rule that the loss of the record breaks.
func (c *confirmation) rule() Rule {
	if c.isOnlyRead {
		return Shown
	}
	return Kept
}

// offers reports whether a take-over can find a record in a log. Without epochs, a log cannot show that it has records
// which the others lack.
func (d *disk) offers(c *confirmation) bool { return d.has(c.at, c.id) && len(d.state.Epochs) > 0 }

// oracle knows what the nodes have promised.
//
// A record is beyond the guarantee once each node that must have it has lost it, or an operator has forced a take-over
// while no reachable node had it. Two logs may then have different confirmed records: the group is split, and promises
// nothing new until it has converged.
type oracle struct {
	confirmed []confirmation
	answered  []confirmation // with a lease: the acknowledged records whose loss no election has reported
	alone     []loneRecord   // of the latest epoch
	isRead    map[int]bool   // by the ID of the record
	losers    map[int]uint8  // the nodes that have lost a record which no reader had seen, by its ID
	acks      int            // of the group: that of the last confirmed record, unless it was lowered since
	// latest is the latest term that has begun, since is that time, and begun its log then.
	latest core.Term
	since  core.Time
	begun  disk

	split    bool
	forced   bool // an operator has asked for force
	replaced bool // that has replaced the in-sync set, and no epoch has begun since
	demoted  bool // an operator has told a node which master to follow
	doubted  bool // a node of the formed group has started with a log that may have lost records
	cloned   bool // two nodes have had one identity
	renamed  bool // a node has got another name
	hasSpare bool // a leader has confirmed a record by majority
	deposed  bool // a node that runs was taken for dead
	// estranged: a store cannot show which name it has had, because it may be a copy. Or a new one runs at
	// another address than the member whose disk it has replaced.
	estranged bool
	revived   bool // a snapshot has records that no other node has
	rolled    bool // a fault has changed a log or the lease in a way that no node can detect

	formed, striking bool
	acknowledged     core.Time // when a producer has last got a success
}

// mayNeedForce reports whether a fault beyond the guarantee can have left two logs that only an operator can reconcile.
func (o *oracle) mayNeedForce() bool { return o.split || o.rolled || o.revived || o.estranged }

// acknowledge records that a master has confirmed a part of its log.
func (w *world) acknowledge(p *process, from, to int64) {
	o := &w.oracle
	if w.now-p.log[to-1].at <= deadAfter { // else the producer has given up
		o.acknowledged = w.now
	}
	o.hasSpare = o.hasSpare || p.hasSpare()
	holders := uint8(1) << p.index
	for _, c := range p.slaves {
		counts := !w.elected || slices.ContainsFunc(p.quorum.Sets, func(set core.Set) bool { return c.isIn(set) })
		if counts && c.Held >= to {
			holders |= 1 << c.slave.index
		}
	}
	for _, r := range p.log[from:to] {
		o.isRead[r.id], p.answeredFor[r.id] = true, true
	}
	if slaves := bits.OnesCount8(holders) - 1; slaves < p.state.Policy.Acks {
		w.fail(Acks, "%s confirms the record at %d with %d slaves", p.name, to-1, slaves)
	}
	if w.elected {
		o.answered = append(o.answered, confirmation{at: to - 1, id: p.log[to-1].id, term: p.state.Term})
	}
	if !p.waitsForSlaves() && !o.latest.After(p.state.Term) {
		c := confirmation{at: to - 1, id: p.log[to-1].id, term: p.state.Term}
		o.alone = append(o.alone, loneRecord{c, p.node, w.now})
	}
	if !p.waitsForSlaves() || o.split {
		return
	}
	if holders == 1<<p.index { // a leader alone
		return
	}
	if last := to - 1; o.latest.After(p.state.Term) && !o.begun.has(last, p.log[last].id) {
		w.fail(Fenced, "%s confirms the record at %d after %s has taken over", p.name, last, o.latest.Owner)
	}
	if !o.latest.After(p.state.Term) {
		o.acks = p.state.Policy.Acks
	}
	for at := from; at < to; at++ {
		if r := p.log[at]; !r.continues { // the last record stands for its batch
			c := confirmation{at: at, id: r.id, term: p.state.Term, acks: p.state.Policy.Acks, holders: holders}
			o.confirmed = append(o.confirmed, c)
			w.totals.Confirmed++
		}
	}
	// An acknowledgement can arrive after its sender has lost the records.
	for _, n := range w.nodes {
		if holders&(1<<n.index) != 0 && !n.offers(&confirmation{at: to - 1, id: p.log[to-1].id}) {
			w.noteLateLoss(n)
		}
	}
	w.checkMembers()
}

// checkComplete fails if a master lacks a record that was confirmed up to its term.
func (w *world) checkComplete(n *node) {
	if w.hasRevivedHistory(n) { // no node can know which one counts, so only the rule Known protects the other one
		w.excuse(func(c confirmation) bool { return !n.has(c.at, c.id) })
	}
	for _, c := range w.oracle.confirmed {
		if !c.term.After(n.state.Term) && !n.has(c.at, c.id) {
			w.fail(c.rule(), "the master %s lacks the record at %d", n.name, c.at)
			return
		}
	}
}

// hasRevivedHistory reports whether a snapshot has given a node confirmed records that the whole group had lost.
func (w *world) hasRevivedHistory(n *node) bool {
	return w.oracle.revived && n.told > 0 && !slices.ContainsFunc(w.nodes, func(other *node) bool {
		return other != n && other.has(n.told-1, n.log[n.told-1].id)
	})
}

// checkTruncation fails if a node must not remove the records above a physical offset. It may remove those that have
// expired in the log for which it starts over.
func (w *world) checkTruncation(p *process, to int64) {
	isExpired := func(at int64) bool {
		next := p.successor
		return at < p.min || next != nil && at < next.min && (w.oracle.revived || next.has(at, p.log[at].id))
	}
	if to < p.told && !isExpired(p.told-1) && !w.oracle.forced {
		w.fail(Known, "%s removes the records from %d to %d", p.name, to, p.told)
	}
	for _, c := range w.oracle.confirmed {
		if c.at >= to && p.offers(&c) && !isExpired(c.at) {
			w.fail(c.rule(), "%s removes the record at %d", p.name, c.at)
			return
		}
	}
}

// checkReport fails if a truncation does not name the records that the node has acknowledged to producers. It also
// fails if it names records that were not acknowledged, in a group that has always waited for slaves.
func (w *world) checkReport(p *process, t core.Truncate) {
	for at := t.To; at < p.end(); at++ {
		r, isNamed := p.log[at], at < t.Acknowledged
		w.reach(reportedLoss, isNamed && p.answeredFor[r.id])
		if !isNamed && p.answeredFor[r.id] {
			w.fail(Reported, "%s removes the record at %d in silence", p.name, at)
		}
		if isNamed && !w.oracle.isRead[r.id] && w.minAcks > 0 && at >= p.presumed {
			w.fail(Reported, "%s reports the record at %d, which was never acknowledged", p.name, at)
		}
	}
}

// checkAdmission fails if an elected node lacks an acknowledged record in silence, or raises a false alarm. The records
// of a leader that was alone count, too, and so do those that are beyond the guarantee.
func (w *world) checkAdmission(p *process) {
	o, reports := &w.oracle, p.core.Status().Loss != ""
	o.answered = slices.DeleteFunc(o.answered, func(c confirmation) bool {
		// A later term may have begun while this node was paused. But its number may also be gone with its only node.
		isLost := !p.has(c.at, c.id) && (reports || !c.term.After(p.state.Term))
		w.reach(electionLoses, isLost && reports && !p.state.Epochs.Last().Forced)
		// A snapshot that revives confirmed records after an earlier loss displaces the later ones.
		if isLost && !reports && !o.rolled && !o.forced && !o.revived {
			w.fail(Admitted, "%s lacks the record at %d in silence", p.name, c.at)
		}
		return isLost
	})
	if reports && !o.forced && !o.doubted && !o.renamed {
		w.fail(Admitted, "%s reports a loss without a reason", p.name)
	}
}

// checkTerm fails if a node saves an earlier term than it has.
func (w *world) checkTerm(p *process, t core.Term) {
	if p.state.Term.After(t) {
		w.fail(Fenced, "%s goes back from the term %v to %v", p.name, p.state.Term, t)
	}
}

// checkEvidence fails if a node starts without doubt although it has lost records.
func (w *world) checkEvidence(p *process) {
	if p.lost && !w.oracle.rolled && p.core.Report().Evidence != core.Doubtful {
		w.fail(Evident, "%s trusts its log", p.name)
	}
	p.lost = false
}

// checkFork handles two logs that differ where their epochs are equal. A backup has no epochs: it may have records that
// the others have lost and replaced.
func (w *world) checkFork(n *node, other *offer) {
	w.oracle.revived = w.oracle.revived || len(n.state.Epochs) == 0 || len(other.state.Epochs) == 0
	if !w.oracle.rolled && !w.oracle.revived {
		w.fail(Matching, "the logs of %s and %s differ", n.name, other.Name)
	}
	w.oracle.split = true
}

// excuse gives up the records for which a condition holds.
func (w *world) excuse(isExcused func(c confirmation) bool) {
	o := &w.oracle
	before := len(o.confirmed)
	o.confirmed = slices.DeleteFunc(o.confirmed, isExcused)
	if len(o.confirmed) < before {
		w.logf(nil, "%d records are beyond the guarantee", before-len(o.confirmed))
		o.split = true
	}
}

// noteLoss records that a fault has changed the disk of a node, which had another content before.
func (w *world) noteLoss(n *node, before *disk) {
	for at, r := range before.log {
		if !w.oracle.isRead[r.id] && !n.offers(&confirmation{at: int64(at), id: r.id}) {
			w.oracle.losers[r.id] |= 1 << n.index
		}
	}
	for i := range w.oracle.confirmed {
		if c := &w.oracle.confirmed[i]; before.has(c.at, c.id) && !n.offers(c) {
			c.losers |= 1 << n.index
			n.lost = n.lost || n.process == nil && !c.isOnlyRead && c.holders&(1<<n.index) != 0
		}
	}
	w.excuseLostByHolders()
}

// noteLateLoss records that a node has lost records before they were confirmed with its acknowledgement.
func (w *world) noteLateLoss(n *node) {
	for i := range w.oracle.confirmed {
		if c := &w.oracle.confirmed[i]; c.holders&(1<<n.index) != 0 && !n.offers(c) {
			c.losers |= 1 << n.index
		}
	}
	w.excuseLostByHolders()
}

// excuseLostByHolders gives up the records that all nodes have lost that had to keep them.
func (w *world) excuseLostByHolders() {
	for i := range w.oracle.confirmed {
		c := &w.oracle.confirmed[i]
		for _, n := range w.nodes {
			if n.offers(c) {
				c.losers &^= 1 << n.index
			}
		}
	}
	if w.elected {
		w.excuseLostByMembers()
	} else {
		w.excuse(func(c confirmation) bool { return c.holders&^c.losers == 0 })
	}
}

// noteUndetectable records a fault that leaves a node with a wrong belief: that its log is whole, or that it has never
// been fenced. The records that it has lost then depend on other nodes that answer in time.
func (w *world) noteUndetectable(n *node) {
	w.oracle.split, w.oracle.rolled = true, true
	w.excuse(func(c confirmation) bool { return !n.has(c.at, c.id) })
}

// noteEpoch records that a node has begun an epoch.
func (w *world) noteEpoch(p *process) {
	w.totals.Epochs++
	o := &w.oracle
	if len(p.state.Epochs) == 1 && o.formed { // a new log
		o.rolled, o.split = true, true
	}
	if o.replaced || p.state.Epochs.Last().Forced {
		o.replaced = false
		w.noteForce(p.node)
	}
	if o.rolled { // a log without records gives way to another one
		w.excuse(func(c confirmation) bool { return !p.has(c.at, c.id) && w.hasExpired(&c) })
	}
	w.checkFounding(p)
	w.checkComplete(p.node)
	w.checkLossless(p)
	w.checkAdmission(p)
	w.checkAcks(p)
	w.checkSuccession(p)
	w.reach(lateLog, p.min > 0)
	w.reach(expiredLog, p.min > 0 && p.min == p.end())
	w.reach(brokenPromise, w.elected && slices.ContainsFunc(w.nodes, func(n *node) bool {
		other := n.process
		return other != nil && other.promised > w.now && other.link != nil && other.link.placed
	}))
	if !o.latest.After(p.state.Term) {
		o.latest, o.since, o.begun = p.state.Term, w.now, p.snapshot()
	}
}

// hasExpired reports whether retention has deleted a record at each node that has not lost it.
func (w *world) hasExpired(c *confirmation) bool {
	return !slices.ContainsFunc(w.nodes, func(n *node) bool { return n.has(c.at, c.id) && c.at >= n.min })
}

// keepsInItsEpoch reports whether a node has a record in the epoch in which the others have it. A backup can have it
// under the epochs of a log that lacks it. The others then replace their copies.
func (w *world) keepsInItsEpoch(n *node, c *confirmation) bool {
	return n.has(c.at, c.id) && !slices.ContainsFunc(w.nodes, func(other *node) bool {
		return other.offers(c) && n.state.Epochs.Shared(other.state.Epochs, core.Never) <= c.at
	})
}

// noteForce records a forced take-over. It may lose the records that no node has which it could reach all the time.
func (w *world) noteForce(n *node) {
	o := &w.oracle
	if !o.formed {
		return
	}
	wasSplit := o.mayNeedForce() // then a reachable log may have other confirmed records instead
	o.forced, o.split = true, true
	w.excuse(func(c confirmation) bool {
		return !w.keepsInItsEpoch(n, &c) && (wasSplit || !slices.ContainsFunc(w.nodes, func(other *node) bool {
			return other != n && other.offers(&c) && w.wasReachable(n, other)
		}))
	})
}

// wasReachable reports whether two nodes have been healthy and connected since the first one was told to take over.
func (w *world) wasReachable(n, other *node) bool {
	if n.process == nil || w.cut[n.index][other.index] || other.unreachable {
		return false
	}
	since := n.process.forcedSince - deadAfter
	return other.isRunning() && !other.slow && !other.broken && !n.slow && max(n.disturbed, other.disturbed) < since
}
