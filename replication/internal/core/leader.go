package core

import (
	"log/slog"
	"slices"
)

// leadership is the state of a leader within one epoch.
type leadership struct {
	since Time
	open  bool // the store accepts messages
	// evidence is that of the log before the epoch began, or Current if the take-over has compared it with all others.
	evidence Evidence
	conflict bool // a slave has confirmed records that this log lacks
	// awaitsSilent is set while the leader refuses a slave until a silent node answers: see admitReset. ignoresSilent
	// is set from a forced epoch until all nodes are in touch again, because the operator has given up on the others.
	awaitsSilent, ignoresSilent bool

	// next is the epoch that begins when the store has stopped its appends; nil: there is none.
	next      *Epoch
	valid     Time // the end of the promises of the other members, once the lease has run out
	supported Time // when enough members have last kept up
	hasSlaves bool
	shared    bool // the slaves have the current list of their addresses

	trial trial
	inSyncSet
	handOver *handOver // nil unless the leader lets another member take over
}

// awaitsSlaves reports whether the next step depends on acknowledgements.
func (l *leadership) awaitsSlaves() bool {
	return l.handOver != nil || l.change != nil && !l.change.sent || !l.open && l.hasSlaves
}

// isDisputed reports whether the leader refuses a slave that only force can admit now.
func (l *leadership) isDisputed() bool { return l.conflict || l.awaitsSilent }

// begin ends a take-over. It begins an epoch, unless the log is known to continue the last one.
func (c *Core) begin() {
	a, s, n := c.attempt, &c.state, c.count()
	alone := c.isAlone()
	// A removed node may have the records that a doubtful log has lost.
	compared := n.silent == 0 && !alone && (len(s.Removals.Nodes) == 0 || c.evidence != Doubtful)
	next := c.takeAcks()
	// Within one epoch the highest number counts, so only a lower one needs another epoch.
	continues := a.resumes && s.ownsLastEpoch() && c.seen.Whole == c.seen.End && next.Acks >= s.Policy.Acks &&
		(compared || alone && !a.forced)
	// A power cut may have taken records that consumers have read and no slave had. Only an epoch tells where.
	continues = continues && (c.evidence != Doubtful || compared && c.isLossless(&n))
	c.reportLoss(&n)
	c.lead = &leadership{since: c.now, supported: c.now, evidence: c.evidence}
	if compared || a.forced {
		c.lead.evidence = Current
	}
	if a.grant == byOperator {
		s.Promoted, s.Master, s.Former = true, "", ""
		if k := c.contactAt(a.master); k != nil && c.answerOf(k) == nil {
			s.Former, s.FormerName = k.address, k.name
		}
		c.link.demoted = false
	}
	if a.grant == byLease {
		c.beginInSyncSet()
	}
	lostNothing := a.grant == byConfiguration && !a.forced && !c.crashed && s.ownsLastEpoch() &&
		(c.evidence != Doubtful || len(s.Epochs) == 0) && c.seen.Whole == c.seen.End
	safe, epoch := c.safeEnd(), Epoch{Forced: a.forced, Lossless: c.isLossless(&n)}
	c.attempt = nil
	c.beginEpoch(next, safe, continues, epoch)
	c.do(Serve{Continues: lostNothing})
}

// safeEnd returns the physical offset up to which no other take-over replaces the log of this one.
//
// That is its high watermark, or the whole log if it has come from a master that needed only this node to confirm it.
func (c *Core) safeEnd() int64 {
	a, s := c.attempt, &c.state
	last := s.Epochs.Last()
	suffices := s.Policy.Acks == 1
	if a.grant == byLease { // the set of an earlier term may have been larger
		suffices = len(a.members) == 2 && !a.replaces && !a.inherited && s.Term.Number == last.Term+1 &&
			slices.ContainsFunc(a.members, func(m Member) bool { return m.Name == s.Leader.Name })
	}
	if suffices && s.Leader.Name != "" && s.Policy.Confirms && s.Policy.Cached && c.seen.End >= last.Start {
		return c.seen.End
	}
	return c.seen.Visible
}

// beginEpoch saves the epoch of a new leadership, with the number of slaves in p. If it confirms records, it shows
// the log up to the physical offset safe until the slaves have the rest. e has only the marks of the epoch.
func (c *Core) beginEpoch(p Policy, safe int64, continues bool, e Epoch) {
	s, end := &c.state, c.seen.Whole
	if !continues {
		e.Number, e.Start, e.ID, e.Term = max(s.Term.Number, c.highest+1), end, c.newID(), s.Term.Number
		s.Epochs = s.Epochs.begin(e)
		s.Own, s.Elected = s.Epochs.Last().ID, s.Elected || c.config.Elected
	} else if !e.Lossless { // a power cut may have taken records that no slave had
		s.Epochs = s.Epochs.withLoss()
	}
	s.Leader, s.Foreign, s.Removals.Term = Member{}, false, s.Term.Number
	s.Led, s.Confirmed, s.Acknowledged = s.Term, min(c.history().Confirmed, end), c.acknowledged()
	p.Confirms, p.Shown, p.Cached = p.Acks > 0 || c.config.Elected, end, !c.config.Flushed
	s.Policy = p
	if s.Policy.Confirms {
		s.Policy.Shown = min(safe, end)
	}
	c.trust(c.config.Flushed)
	c.save()
	if end < c.seen.End {
		c.notice(slog.LevelWarn, "the last batch is incomplete, and is moved to quarantine",
			slog.Int64("from", end), slog.Int64("to", c.seen.End))
		c.do(Truncate{To: end})
	}
	c.role, c.lead.trial = Leader, trial{since: c.now}
	c.lead.ignoresSilent = c.lead.ignoresSilent || e.Forced
	c.require()
	for i := range c.contacts {
		c.contacts[i].asked = c.now // they connect by themselves
	}
}

// require tells the append path which slaves confirm records.
func (c *Core) require() { c.do(Require{Quorum: c.quorum(c.state.Policy.number())}) }

// quorum returns the quorum of this leader for a number of slaves.
func (c *Core) quorum(n number) (q Quorum) {
	if c.config.Elected {
		q = c.electedQuorum()
	}
	q.Acks, q.Rises, q.From = n.acks, n.restore > 0, c.state.Epochs.Last().Start
	return q
}

func (c *Core) advanceLeader() {
	l := c.lead
	if next := l.next; next != nil {
		l.next = nil
		c.beginEpoch(c.takeAcks(), c.seen.Visible, false, *next)
		c.do(Serve{})
		return
	}
	if l.trial.passed {
		c.restoreAcks()
		return
	}
	l.hasSlaves = len(c.seen.Slaves) > 0
	if l.open {
		c.finishPromotion(nil)
	}
	if c.config.Elected {
		if c.advanceDefault() { // first, because the set may shrink again
			return
		}
		c.advanceInSyncSet()
	}
	if !l.open && (!c.config.Elected || c.isSettled()) {
		l.open = true
		c.do(Open{})
	}
	c.advanceReturns()
	c.updateSlaves()
	if !c.config.Elected {
		c.dropFormerPartners()
		c.announce()
	}
	if c.state.Policy.Restore > 0 {
		c.advanceTrial()
	}
}

// announce asks the known nodes that do not follow this master. So of two masters that reach each other, one learns of
// the later term.
func (c *Core) announce() {
	if l := c.lead; l.ignoresSilent && c.silentBeside(c.self()) == nil {
		l.ignoresSilent = false
	}
	for i := range c.contacts {
		k := &c.contacts[i]
		follows := c.isSlave(k)
		isTold := follows || k.report != nil && k.report.Role == Follower
		if isTold && c.state.Former != "" && k.address == c.state.Former {
			c.state.Former = ""
			c.save()
		}
		if !follows && k.name != c.config.Name {
			c.ask(k, idleInterval)
		}
	}
}
