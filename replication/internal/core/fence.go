package core

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
)

func (h Heard) apply(c *Core) { c.hear(&h.Report) }

// hear reacts to the report of another node. A later term in it fences this node.
func (c *Core) hear(r *Report) {
	log := c.history()
	foreign := log.isForeignTo(&r.Log) && (r.Role == Follower || c.role == Follower)
	if foreign || r.Member.Name == c.config.Name || c.resume != 0 {
		return
	}
	c.highest = max(c.highest, r.Log.Epochs.Last().Number)
	c.meet(r)
	c.learnRemovals(r.Removals)
	c.checkPromise(r)
	if c.attempt != nil {
		c.addContact(r.Member)
		if k := c.contactAt(r.Member.Address); k != nil && c.isRemoved(k) {
			k.required, k.tried = true, false
		}
		if r.Leaving && !slices.ContainsFunc(c.attempt.leavers, r.Member.is) {
			c.attempt.leavers = append(c.attempt.leavers, r.Member)
		}
	}
	if c.lead != nil && r.Leaving && c.isMemberOrSlave(r.Member) {
		c.lead.progressOf(r.Member).leave(c.now)
	}
	switch {
	case r.Term.After(c.state.Term):
		c.adopt(r)
	case r.Term != c.state.Term:
	case c.config.Elected:
		c.learnDefault(r)
	case c.role == Follower:
		c.hearInSameTerm(r)
	case r.Role == Leader && (c.role == Candidate || r.Log.Epochs.Last().After(log.Epochs.Last())):
		c.giveWay(r) // this node has its term from a copied store, or was configured as a second master
	}
}

// adopt saves a later term. From then on the node acknowledges nothing for earlier ones.
func (c *Core) adopt(r *Report) {
	s := &c.state
	held := s.holdsTerm()
	c.prior, s.Term = s.Term, r.Term
	forgotten := c.isNamedBy(r) // by a restored state
	// The configuration of a new master overrules that of an earlier one, but not a promotion.
	overrules := c.attempt != nil && c.attempt.grant == byConfiguration &&
		(c.attempt.forced || !held && !r.Term.Promoted)
	if c.role != Follower && c.isMaster() && r.Role == Follower && (forgotten || overrules) {
		c.save()
		c.startMaster(c.attempt != nil && c.attempt.forced)
		return
	}
	if c.hasLostPromotion(r) {
		c.reclaim(r)
		return
	}
	c.giveWay(r)
}

// hasLostPromotion reports whether another node waits for this follower as its promoted master. The state that recorded
// the promotion was then lost with a disk, or replaced by an older one. Otherwise this node knows that it has led in
// the term and was told to follow, or that its promotion has failed.
func (c *Core) hasLostPromotion(r *Report) bool {
	s := &c.state
	isIdle := c.role == Follower && c.attempt == nil && c.leaving == nil && !c.config.Elected && !c.config.RocketMQ
	hasForgotten := s.Led != s.Term && (s.Stood != s.Term || r.Leader != "")
	return isIdle && r.Role == Follower && r.Term.Promoted && c.isNamedBy(r) && hasForgotten
}

// reclaim makes this node the master that its group takes it for. It starts like a configured one with the same log, so
// it first copies what it lacks. It also waits for the nodes that only the other one remembers.
func (c *Core) reclaim(r *Report) {
	c.notice(slog.LevelWarn, "the group names this node as its promoted master: it copies what it lacks, and leads",
		slog.String("slave", r.Member.Name))
	s, slaves := &c.state, map[string]string{}
	maps.Copy(slaves, s.Slaves)
	maps.Copy(slaves, r.Slaves)
	if r.Member.Address != "" {
		slaves[r.Member.Name] = r.Member.Address
	}
	delete(slaves, c.config.Name)
	s.Promoted, s.Master, s.Slaves, c.link.demoted = true, "", slaves, false
	c.save()
	c.startMaster(false)
}

// giveWay makes the node a follower of the owner of the term in a report.
func (c *Core) giveWay(r *Report) {
	s, led := &c.state, c.role != Follower
	if led {
		c.notice(slog.LevelWarn, "another node has taken over: this one is its slave from now on",
			slog.String("master", r.Term.Owner), slog.String("address", r.owner()))
		c.stepDown(fmt.Errorf("%q has taken over", r.Term.Owner))
	}
	address := c.link.address
	// The report of this node would otherwise name a replaced master as the owner of the term, even to that master.
	replacesPromoted := s.Master != "" && r.owner() != ""
	switch {
	case c.config.Elected:
		if address = c.electedLeader(); r.Role != Follower {
			address = r.owner()
		}
	case led || r.Term.Promoted || replacesPromoted:
		address = r.owner()
		s.Promoted, s.Master, s.Former = false, address, ""
		c.link.demoted, c.link.accepted = address == "", ""
	}
	c.follow(address)
	c.save()
}

// hearInSameTerm handles a report with the term of this follower, in static mode.
func (c *Core) hearInSameTerm(r *Report) {
	s := &c.state
	switch {
	case r.Role == Candidate && c.seen.Linked:
		c.follow(c.link.address) // records from before the master's restart must not arrive after this answer
	case r.Role != Follower && r.Term.Promoted && !c.seen.Linked && !c.link.demoted && r.owner() != c.link.address:
		c.giveWay(r)
	case r.Role == Follower && r.ownsTerm(s.Term) && r.Led != s.Term && c.wasLastMaster(r):
		c.notice(slog.LevelWarn, "the promotion of another node has failed: this node is the master again")
		s.Master, s.Promoted = "", !c.config.Master
		c.save()
		c.startMaster(false)
	case !c.seen.Linked && !c.link.demoted && c.hasLostPromotion(r):
		c.reclaim(r)
	}
}

// wasLastMaster reports whether this node was the master before the node of a report fenced it.
func (c *Core) wasLastMaster(r *Report) bool {
	s := &c.state
	wasReplaced := s.Master != "" && s.Led != Term{} && s.ownsLastEpoch()
	return c.attempt == nil && wasReplaced && !r.Log.Epochs.Last().After(s.Epochs.Last())
}
