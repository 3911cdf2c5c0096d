package core

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// obstacle is the reason why a take-over has not shown that the best log among its answers has all confirmed records.
type obstacle uint8

const (
	none obstacle = iota
	// inGrace: the logs are probably whole, but a node that has not answered may have more.
	inGrace
	// unproven: each node with a confirmed record may be one that has not answered, or has lost its tail.
	unproven
	// unconfirmed: the last master proves nothing, and may have acknowledged records without any slave.
	unconfirmed
	// incomplete: this log is known to lack records.
	incomplete
	// uncooperative: a node runs, and has refused the request.
	uncooperative
)

// census counts the nodes of a take-over, including this one.
type census struct {
	silent   int // they have not answered
	doubtful int // they have answered, but their logs prove nothing
	proving  int

	silentReplicas int // those of silent that are configured
	refusing       int // those of silent that run
	// master is the evidence of the owner of the latest earlier term, if it has answered and has led in that term.
	master    Evidence
	hasMaster bool
	acks      int   // of the masters of the group; 0: they wait for no slave
	end       int64 // of the longest log
	// hasWitness is set if a node has caught up since its start with its last master, and that one waits for slaves.
	hasWitness bool
}

// prove decides whether a node may lead. Each confirmed record is on a set of nodes: with a lease on a majority of the
// in-sync set, otherwise on some master and Acks of its slaves. The take-over must have fenced one node of each such
// set that still has all it acknowledged, or else the whole set. Then no earlier master confirms another record, and
// the best log among the answers has all that were confirmed.
//
// In static mode with Acks = N, it is enough that all nodes have answered, or that one of these holds:
//
//   - A master that resumes its own term has a log that proves.
//   - The logs of the last master and of N other nodes prove.
//   - At most N nodes are silent or prove nothing.
//
// A promotion must also keep the records that were acknowledged without a slave. So unless the log of the last master
// proves, that master must be known to have waited for slaves until its end. An operator typically lowers the number
// while the slaves are down, so the saved number of a restarted slave does not show that.
//
// A master that starts without a complete log of its own also needs an answer from each configured replica. A node with
// the log of another group counts as silent. While it runs, a promotion needs force, unless the group's master answers.
func (c *Core) prove() obstacle {
	a, n := c.attempt, c.count()
	switch {
	case a.grant == byLease:
		return c.proveWithSet(&n)
	case a.grant == byConfiguration && c.needsReplicas() && c.lacksReplicas(&n):
		return incomplete
	case n.silent == 0:
		return none
	case !a.resumes && c.isReturning():
		return unproven
	case a.grant == byOperator && c.mayLackUnconfirmed(&n):
		return unconfirmed
	case n.acks == 0:
		return c.proveWithoutAcks()
	case a.resumes && c.proves(c.evidence):
		return none // a later term has fenced this node, or too many slaves for it to confirm a record
	case n.hasMaster && c.proves(n.master) && n.proving > n.acks:
		return none // a later term would have fenced one of these nodes
	case n.silent+n.doubtful > n.acks:
		return unproven
	}
	return c.checkPromotion(&n)
}

// mayLackUnconfirmed reports whether a take-over can miss records that the last master has acknowledged alone.
func (c *Core) mayLackUnconfirmed(n *census) bool {
	if n.hasMaster && c.proves(n.master) {
		return false
	}
	return !n.hasWitness || c.groupAcks().Acks == 0
}

// proveWithoutAcks is prove for the master of a group that confirms no records, or for a promotion with its answer. A
// master waits for its slaves for a limited time.
func (c *Core) proveWithoutAcks() obstacle {
	if a := c.attempt; a.grant == byConfiguration && c.evidence < Kept && c.now-a.since < c.grace() {
		return inGrace
	}
	return none
}

// checkPromotion finds what an operator must know before a promotion without the master.
func (c *Core) checkPromotion(n *census) obstacle {
	switch {
	case c.attempt.grant != byOperator:
		return none
	case n.refusing > 0:
		return uncooperative
	case c.state.Incomplete > n.end, n.end == 0 && len(c.state.Epochs) == 0 && c.state.Term != Term{}:
		return incomplete
	}
	return none
}

// proveWithSet is prove with a lease.
func (c *Core) proveWithSet(n *census) obstacle {
	a := c.attempt
	best, silent := c.setEvidence(), 0
	for _, m := range a.members {
		if _, answered := c.witnessOf(m); !answered {
			silent++
		}
	}
	needsAll := a.replaces || a.distrusts && !a.inherited
	switch {
	case a.inherited && len(c.missingNodes()) > 0:
		return unproven
	case n.silent == 0 && (silent == 0 || needsAll): // else another node has a member's address
		return none
	case needsAll:
		return unproven
	case c.proves(best), best == Likely && silent == 0:
		return none
	case best == Likely, silent == 0 && c.now-a.since < c.grace(): // a former member may have more
		return inGrace
	case silent > 0:
		return unproven
	}
	return none
}

// proves reports whether a log counts as having all that its node has acknowledged. One that is only likely to does
// after the other nodes have had time to return, or an operator has given up on them.
func (c *Core) proves(e Evidence) bool {
	a := c.attempt
	return e >= Kept || e == Likely && (a.grant == byOperator || c.now-a.since >= c.grace())
}

// setEvidence returns how sure an election is that each confirmed record is in the log of a member that has answered.
// That takes one more member than may lack a record, or the leader of the last term, which has lacked none.
func (c *Core) setEvidence() Evidence {
	a := c.attempt
	all, ofLeader := make([]int64, len(a.members)), Doubtful
	for i, m := range a.members {
		witness, _ := c.witnessOf(m)
		if witness == nil {
			continue
		}
		if all[i] = int64(witness.Evidence); witness.Led.Number == a.lastTerm && !a.inherited {
			ofLeader = max(ofLeader, witness.Evidence)
		}
	}
	return Evidence(max(nthHighest(MaxSpare(len(a.members))+1, all), int64(ofLeader)))
}

// witnessOf returns the report whose evidence counts for a member of the in-sync set, or nil. A member with a new disk
// has answered, but has no such report.
func (c *Core) witnessOf(m Member) (witness *Report, answered bool) {
	for _, r := range c.answers() {
		isMember, isSure := r.identity().standsFor(m, c.attempt.members)
		hasName := r.Member.Name == m.Name && len(r.Aliases) == 0 // a store with an alias has taken it from the member
		if isSure && (witness == nil || r.Evidence > witness.Evidence) {
			witness = r
		}
		answered = answered || isMember || hasName
	}
	return witness, answered
}

// knownGap returns why this log lacks records that others may have, as far as the node itself knows; empty: it has all.
func (c *Core) knownGap() string {
	switch s := &c.state; {
	case s.Incomplete > 0:
		return fmt.Sprintf("a copy of another log has ended at %d instead of %d", c.seen.End, s.Incomplete)
	case c.hasFollowed():
		return fmt.Sprintf("another node was the master in the last epoch, %d", s.Epochs.Last().Number)
	}
	return ""
}

// hasFollowed reports whether the log is that of another master. A node that has copied it in its own term does not
// count.
func (c *Core) hasFollowed() bool {
	s := &c.state
	return !s.ownsLastEpoch() && !s.holdsTerm() && (s.Stood != s.Term || s.Term == Term{})
}

// needsReplicas reports whether a starting master has no log of its own to continue.
func (c *Core) needsReplicas() bool {
	s := &c.state
	isNew := c.seen.End <= c.seen.Min || len(s.Epochs) == 0
	hasOthers := len(c.config.Replicas) > 0 || s.Promoted && len(s.Epochs) == 0
	return s.Incomplete > 0 || c.hasFollowed() || isNew && hasOthers
}

// lacksReplicas reports whether one of the configured replicas has not answered, or without those any other node.
func (c *Core) lacksReplicas(n *census) bool {
	return n.silentReplicas > 0 || n.silent > 0 && len(c.config.Replicas) == 0
}

// count takes the census of the current round.
func (c *Core) count() census {
	a, self := c.attempt, c.Report()
	n := census{}
	var latest, led Term
	add := func(r *Report) {
		if c.proves(r.Evidence) && (r == &self || !r.mayBeClone()) {
			n.proving++
		} else {
			n.doubtful++
		}
		if r.Acks > 0 && (n.acks == 0 || r.Acks < n.acks) {
			n.acks = r.Acks
		}
		n.end = max(n.end, r.Log.End)
		n.hasWitness = n.hasWitness || r.Evidence == Current && !r.Behind && r.Acks > 0
		earlier := r.Term
		if a.fenced && !a.resumes {
			earlier = r.Prior
		}
		if earlier.After(latest) {
			latest = earlier
		}
		if r.Led.After(led) {
			led, n.master = r.Led, r.Evidence
		}
	}
	add(&self)
	for i := range c.contacts {
		k := &c.contacts[i]
		if !c.represents(i) {
			continue
		}
		if r := c.answerOf(k); r != nil {
			add(r)
			continue
		}
		n.silent++
		if slices.ContainsFunc(c.contacts, func(o contact) bool { return o.configured && k.isSameNode(&o) }) {
			n.silentReplicas++
		}
		if errors.Is(k.err, ErrRefused) {
			n.refusing++
		}
	}
	n.acks = cmp.Or(n.acks, c.ownAcks(&c.state.Policy)) // the nodes may have lost what their master has told them
	n.hasMaster = led == latest && led != Term{}
	return n
}

// represents reports whether the contact at an index stands for its node: it is the first one that has answered, or the
// first one of all.
func (c *Core) represents(i int) bool {
	k := &c.contacts[i]
	answered := c.answerOf(k) != nil
	for j := range c.contacts {
		if other := &c.contacts[j]; j != i && k.isSameNode(other) && !c.isRemoved(other) {
			if theirs := c.answerOf(other) != nil; theirs && !answered || theirs == answered && j < i {
				return false
			}
		}
	}
	return k.name != c.config.Name && !c.isRemoved(k)
}

func (k *contact) isSameNode(other *contact) bool {
	return k.name == other.name && (k.name != "" || k.address == other.address)
}

// explainObstacle describes what a take-over whose proof has failed waits for.
func (c *Core) explainObstacle() string {
	why := c.explainSelf() + "; it waits for other nodes: " + c.explainOthers()
	if missing := c.explainMissing(); c.attempt.inherited && missing != "" {
		return why + "; " + missing
	}
	return why
}

// explainSelf describes why this node does not lead on its own authority.
func (c *Core) explainSelf() string {
	a := c.attempt
	switch gap := c.knownGap(); {
	case gap != "" && (a.grant == byConfiguration || c.state.Incomplete > 0):
		return gap
	case a.grant != byLease && c.isReturning():
		return "this node was removed from the group, and not all nodes may know of its return"
	case a.distrusts:
		return "the in-sync set of the lease may be out of date"
	case c.seen.End <= c.seen.Min:
		return "the log is empty"
	case a.obstacle == unconfirmed && c.state.Doubt == "" && c.state.Policy.Acks == 0:
		return "the master has acknowledged messages without waiting for a slave"
	case a.obstacle == unconfirmed && c.state.Doubt == "":
		return "this node may have missed a time in which the master waited for no slave"
	}
	return cmp.Or(c.state.Doubt, "other nodes may have messages that this log lacks")
}

// explainOthers describes the nodes that prove nothing for the take-over.
func (c *Core) explainOthers() string {
	var reasons []string
	for i := range c.contacts {
		k := &c.contacts[i]
		switch r := c.answerOf(k); {
		case !c.represents(i):
		case r == nil && k.address == "":
			reasons = append(reasons, "the master cannot be asked")
		case r == nil && k.err != nil:
			reasons = append(reasons, fmt.Sprintf("the node at %s has not been compared: %v", k.address, k.err))
		case r == nil:
			reasons = append(reasons, fmt.Sprintf("the node at %s has not answered", k.address))
		case !c.proves(r.Evidence) || r.mayBeClone():
			reasons = append(reasons, fmt.Sprintf("the log of %q may have lost its end", k.name))
		}
	}
	return cmp.Or(strings.Join(reasons, "; "), "all known nodes have answered")
}
