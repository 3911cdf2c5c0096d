package core

import "slices"

// After a fail-over that has lost records, a consumer can bring an offset from another log, such as that of a former
// master which is cut off. A master must then not move it to the end of its queue. After a planned change it may. Only
// the take-over can tell the two apart, so it marks its epoch. An epoch without the mark counts as one after a loss.

// MayFollowLoss reports whether consumers may have offsets of records that the log of this epoch lacks.
func (e Epoch) MayFollowLoss() bool { return e.Number > 1 && !e.Lossless }

// isLossless returns [Epoch.Lossless] at the end of a take-over.
//
// A loss passes on to later epochs, because the master from before it may still run. That ends when all nodes answer,
// and none has a record that this log lacks.
func (c *Core) isLossless(n *census) bool {
	if !c.hasAllShown(n) {
		return false
	}
	log := c.history()
	followsLoss := log.Epochs.Last().MayFollowLoss() || log.reached().MayFollowLoss() // a copy drops an empty epoch
	for i := range c.contacts {
		r := c.answerOf(&c.contacts[i])
		if r == nil {
			continue
		}
		if !r.Log.isEmpty() && log.shared(&r.Log) < r.Log.End {
			return false
		}
		followsLoss = followsLoss || r.Log.Epochs.Last().MayFollowLoss() // this log can lack an epoch without records
	}
	knowsAll := c.config.Elected || len(c.config.Replicas) > 0 // else it knows only the last master and its slaves
	return !followsLoss || knowsAll && n.silent == 0
}

// hasAllShown reports whether a take-over has found all records that the last master has shown, or will show.
//
// With a lease, a majority of the in-sync set has them. In static mode only the answer of that master proves it, even
// with Acks: an operator may have lowered the number there, which its absent slaves cannot know.
func (c *Core) hasAllShown(n *census) bool {
	switch a := c.attempt; {
	case a.forced && n.silent > 0:
		return false
	case a.grant == byLease && !a.replaces && !a.distrusts:
		return c.hasWholeMember()
	case a.grant == byLease && !a.forced && !c.hasComparedWholeLog(): // a doubtful node may have led later
		return false
	case n.master == Likely && n.silent > 0:
		return n.hasMaster && c.state.Policy.Cached // else it has sent records before it has written them
	}
	return n.hasMaster && n.master != Doubtful
}

// withLoss returns the list with a last epoch that is not lossless.
func (es Epochs) withLoss() Epochs {
	if es.Last().Lossless {
		es = slices.Clone(es)
		es[len(es)-1].Lossless = false
	}
	return es
}
