package core

import (
	"cmp"
	"fmt"
	"log/slog"
	"math"
	"slices"
)

// If all nodes have answered, an election begins with the best log even if none is certain to be whole, as after a
// power cut of all machines. Waiting would bring no record back. But the operator must learn that acknowledged messages
// may be gone, as after a forced promotion. That is only a report: unlike force, it lets no node give up a record that
// it knows as confirmed.

// reportLoss sets [Status.Loss] at the end of a take-over, and logs it.
func (c *Core) reportLoss(n *census) {
	a := c.attempt
	forceMayLose := a.obstacle != none || a.grant == byLease || n.silent > 0 && !n.hasMaster
	switch {
	case a.forced && a.grant != byConfiguration && forceMayLose:
		c.loss = c.lossError().Error()
		c.notice(slog.LevelError, "the promotion is forced", slog.String("error", c.loss))
	case a.again: // the leader has lost nothing since its take-over, whose report still holds
	case a.grant == byLease && !c.hasComparedWholeLog() && !c.hasLogOfLastTerm():
		c.loss = fmt.Sprintf("acknowledged messages above the physical offset %d may be lost, because no log "+
			"was certain to have all of them when this master was elected: %s; %s",
			c.seen.End, cmp.Or(c.state.Doubt, c.explainSelf()), c.explainOthers())
		c.notice(slog.LevelError, "the election cannot rule out a loss", slog.String("error", c.loss))
	default:
		c.loss = ""
	}
}

// hasComparedWholeLog reports whether each acknowledged record was in a log that has answered an election and is not
// doubtful.
func (c *Core) hasComparedWholeLog() bool {
	switch a := c.attempt; {
	case len(c.state.Epochs) == 0 && len(a.members) <= 1: // the group has never had a master
		return true
	case a.replaces && c.evidence != Doubtful: // the master of a static group goes on with a lease
		return true
	case a.replaces || a.distrusts:
		return c.hasWholeLogInEachSet()
	}
	return c.hasWholeMember()
}

// hasLogOfLastTerm reports whether the stores were copied after the last term of the lease had ended, as in a move to
// other disks. The logs are then doubtful, but one of them has all acknowledged records.
//
// A leader has all records that were acknowledged so far. So does a copy of its store that was made after its close,
// unless a node has led in a later term. Copies take the lease to find each other, so its present epoch does not tell
// that. The epoch counts that a member of the set has found there first: no record has been acknowledged since, or that
// member would have followed.
func (c *Core) hasLogOfLastTerm() bool {
	answers, last, led := c.answers(), int64(math.MaxInt64), int64(0)
	for _, r := range answers {
		if r.FirstEpoch > 0 && r.identity().indexIn(c.attempt.members) >= 0 {
			last = min(last, r.FirstEpoch)
		}
		led = max(led, r.Log.Epochs.Last().Term) // an inherited epoch may be older
	}
	// While a group is closed, the leader hands over to a node that is about to be closed, too.
	for range answers {
		for _, r := range answers {
			if r.Unused.Last == last {
				last = min(last, r.Unused.After)
			}
		}
	}
	return slices.ContainsFunc(answers, func(r *Report) bool { return r.Covered >= max(last, led) && !r.Behind })
}

// hasWholeMember reports whether each confirmed record is at a member of the in-sync set that has answered with a log
// that is not doubtful.
func (c *Core) hasWholeMember() bool { return c.setEvidence() != Doubtful }

// hasWholeLogInEachSet is hasWholeMember for an unknown in-sync set. Any known nodes may have formed it, but more than
// Acks of them. The lowest number counts, because a master may have lowered it while the others were away. A node with
// a new disk reports 0, so it may have been the whole set.
func (c *Core) hasWholeLogInEachSet() bool {
	answers, acks := c.answers(), c.state.Policy.Acks
	known, doubtful := append(c.rememberedNodes(answers), c.self()), map[string]bool{}
	for _, r := range answers {
		if !slices.ContainsFunc(known, func(m Member) bool { return r.answersFor(m.Name) }) {
			continue // it is new to the group
		}
		acks = min(acks, r.Acks)
		if r.Evidence == Doubtful || r.mayBeClone() {
			doubtful[r.Member.Name] = true
		}
	}
	return len(doubtful) <= acks && len(c.missingNodes()) == 0
}
