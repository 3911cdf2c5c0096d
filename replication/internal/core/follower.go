package core

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"
)

// link is what a follower knows about its leader.
type link struct {
	address  string // of the last Follow
	accepted string // the address of the last leader that has welcomed this node in this run
	// demoted: the operator has chosen the master, and no later term has overruled that.
	demoted bool

	// behind is set from a welcome until the log has reached the physical offset target, where the leader's ended then.
	behind  bool
	target  int64
	flushed bool // see State.Flushed

	promise      promise
	foreignEpoch string // the ID of the epoch of the records that a RocketMQ master has sent
}

// promise keeps a follower from beginning an epoch while its last leader may accept messages.
type promise struct {
	to    string // the name of that leader
	term  Term
	until Time // for a promise from before the start; Observed has the others
	void  bool // the leader has stepped down, or its process has ended
}

func (c *Core) isBoundByPromise() bool {
	p := &c.link.promise
	return c.config.Elected && !p.void && c.now < max(p.until, c.seen.Promised)
}

// checkPromise ends the promise if a report shows that its leader has stepped down.
func (c *Core) checkPromise(r *Report) {
	p := &c.link.promise
	if p.void || r.Member.Name != p.to {
		return
	}
	p.void = r.Term.After(p.term) || r.Term == p.term && r.Role == Follower
	if p.void && c.now < p.until && !r.Leaving { // after a restart of both, the last leader has the best log
		c.election.abstain(c.now + hesitation)
	}
}

// checkRefusal ends the promise of a candidate if the machine of its leader refuses connections. A firewall can do that
// for a leader that runs. Then two nodes accept messages for a moment, and fencing lets only one of them confirm any.
func (c *Core) checkRefusal(k *contact) {
	if p := &c.link.promise; c.attempt != nil && k.name == p.to && errors.Is(k.err, ErrDown) && !c.seen.Linked {
		p.void = true
	}
}

// follow makes the node a follower of the leader at an address. An attempt that has only surveyed goes on.
func (c *Core) follow(address string) {
	if c.leaving != nil {
		address = "" // it would join the in-sync set, and appends would wait for it until DeadAfter has passed
	}
	c.role, c.link.address, c.link.behind = Follower, address, false
	c.seen.Linked = false
	c.do(Follow{Address: address})
}

// stepDown ends a take-over or the time as the leader. The caller changes the role next.
func (c *Core) stepDown(cause error) {
	c.attempt, c.lead = nil, nil
	c.finishPromotion(cause)
	c.releaseLease()
}

func (c *Core) advanceFollower() {
	if c.link.behind && c.seen.Linked && c.seen.End >= c.link.target {
		c.link.behind = false
		c.trust(c.link.flushed)
		c.save()
		return
	}
	if c.attempt != nil {
		c.advanceAttempt()
		return
	}
	if !c.config.Elected && !c.config.RocketMQ {
		// The answers have their names, the terms that a restored state has forgotten, and a master that has moved.
		for i := range c.contacts {
			k := &c.contacts[i]
			seeks := c.state.Master != "" && !c.seen.Linked && (k.report == nil || k.report.Role == Follower)
			if k.configured && (k.name == "" || !k.tried || seeks) {
				c.ask(k, idleInterval)
			}
		}
	}
}

func (w Welcomed) apply(c *Core) {
	log := c.history()
	if err := c.checkWelcome(&w, &log); err != nil {
		c.do(Refuse{Err: err})
		return
	}
	keep := log.End // then only deletions beyond the end move; the other node sends those that it has again
	if w.Keep < log.End && !log.isEmpty() {
		keep = w.Keep
		c.notice(slog.LevelWarn, "the end of this log is of an abandoned epoch, and is moved to quarantine",
			slog.Int64("from", keep), slog.Int64("to", log.End))
	}
	// The epochs of the other log hold for this one once the rest was removed.
	c.do(Truncate{To: max(keep, log.Min), Acknowledged: c.acknowledged()})
	s := &c.state
	if w.Keep < log.Min {
		// Retention has deleted records that the other log may lack, and the queues still count them. Under the epochs
		// of the other log, this one would pass for a part of it after a crash. So it goes before they are saved.
		s.Incomplete = max(s.Incomplete, w.End)
		c.save()
		c.do(Clear{})
	}
	c.highest = max(c.highest, s.Epochs.Last().Number)
	s.AcksEpoch = cmp.Or(s.AcksEpoch, s.Epochs.Last())
	s.Reached = log.reached()
	s.Reached.Start = min(s.Reached.Start, keep)
	left := min(keep, w.Keep) // an expired log that is cleared tells nothing about the records that take its place
	s.Epochs, s.Confirmed, s.Acknowledged = w.Epochs, min(log.Confirmed, left), min(c.acknowledged(), left)
	s.Policy.Confirms, s.Policy.Shown = false, Never
	if !w.Copy {
		c.join(&w, min(c.seen.Visible, keep))
	}
	if w.From < w.End {
		s.Incomplete = max(s.Incomplete, w.End)
	}
	c.save()
}

// checkWelcome returns why the node must not continue with another log, or nil.
func (c *Core) checkWelcome(w *Welcomed, log *History) error {
	switch {
	case w.Copy != (c.role == Candidate) || c.role == Leader || c.resume != 0:
		return errors.New("this node has changed its role")
	case w.Copy && w.Keep < log.End && !c.isAsReported(w):
		return errors.New("the other log has changed since its report")
	case !w.StartOver && w.Keep < log.Min: // the numbering of its queues may be that of abandoned records
		return errors.New("retention has deleted the place where this log continues")
	case w.Copy && c.attempt.forced:
		return nil
	case !w.Copy && c.state.Term.After(w.Term):
		return fmt.Errorf("the master was replaced by %q", c.state.Term.Owner)
	case log.mustKeep(w.Keep, w.Epochs):
		return conflictError(w.Keep, log.Confirmed)
	}
	return nil
}

// isAsReported reports whether the source of a copy still has the log for which the take-over has chosen it.
func (c *Core) isAsReported(w *Welcomed) bool {
	k := c.contactAt(w.Address)
	if k == nil || k.report == nil {
		return false
	}
	reported := &k.report.Log
	return w.End >= reported.End && w.Epochs.below(reported.End).Last().Is(reported.newest())
}

// conflictError describes confirmed records of a slave that its master lacks.
func conflictError(from, to int64) error {
	return fmt.Errorf("%w: the slave has confirmed messages up to %d, and the master lacks those above %d: "+
		"the slave may have their only copy: save them first, because a forced promotion of the master gives them up",
		ErrDiverged, to, from)
}

// join records the leader that has welcomed this node, whose consumers see the log up to a physical offset.
func (c *Core) join(w *Welcomed, visible int64) {
	s, l := &c.state, &c.link
	if w.Term != s.Term {
		c.prior, s.Term = s.Term, w.Term
	}
	if w.Removals.after(&s.Removals) {
		s.Removals = w.Removals
	}
	if !c.config.Elected { // the leader has applied an alias without a name, which would fit later nodes, too
		s.Aliases = slices.DeleteFunc(slices.Clone(s.Aliases), func(a Alias) bool { return a.Name == "" })
	}
	s.Policy = c.learnAcks(w)
	s.Policy.Shown = max(w.Policy.Shown, visible)
	s.FirstEpoch, c.election.requested = 0, Terms{}
	s.Incomplete = 0 // the end of another log does not count any more
	if s.Master != "" {
		s.Master = w.Address
	}
	s.Leader = Member{Name: w.Name, Address: w.Address}
	l.accepted, c.election.isolations = w.Address, 0
	l.promise = promise{to: w.Name, term: w.Term}
	l.target, l.behind, l.flushed = w.End, w.From < w.End, w.Flush || c.config.Flushed
	s.Flushed = s.Flushed && l.flushed
	if !l.behind {
		c.trust(l.flushed)
	}
}

// A RocketMQ master has no epochs. Its records become an epoch of this node, which can then be made the master by its
// configuration.
func (f Foreign) apply(c *Core) {
	s := &c.state
	if last := s.Epochs.Last().ID; last == "" || last == c.link.foreignEpoch {
		return // the log is from before the first epoch, or it is recorded
	}
	s.Confirmed, s.Policy, s.AcksEpoch = min(c.history().Confirmed, f.From), Policy{}, Epoch{}
	number := s.Epochs.Last().Number + 1 // also as its term: a restart of the earlier master does not replace it
	s.Epochs = s.Epochs.begin(Epoch{Number: number, Start: f.From, ID: c.newID(), Term: number})
	s.Own, s.Foreign = s.Epochs.Last().ID, true
	c.link.foreignEpoch = s.Own
	c.save()
}

func (Cloned) apply(c *Core) {
	c.state.ID = c.newID()
	c.save()
}

func (Demote) apply(c *Core) {
	c.stepDown(errors.New("the node was told to follow"))
	c.state.Promoted, c.state.Master, c.state.Former = false, "", ""
	c.link.demoted, c.link.accepted = true, ""
	c.follow("")
	c.save()
}
