package core

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"
)

func (j Joining) apply(c *Core) {
	r := &j.Report
	c.hear(r)
	err := errors.New("this node has changed its role")
	if c.lead != nil && c.lead.next == nil {
		if err = c.admitReturn(r.Member); err == nil {
			err = c.admitReset(r)
		}
		if err == nil {
			err = c.admitSlave(r)
		}
	}
	if err != nil {
		c.do(Refuse{Err: err})
	}
}

// admitReset returns why a known node that has lost its state must not follow this leader now, or nil.
//
// In static mode, a master that was replaced confirms no record because too many of its slaves have saved the later
// term. A slave with a new disk or a backup has forgotten that term. So the master first makes sure that there is none:
// either as many other slaves as a record needs still follow it, or all other nodes answer. The slave must not even
// copy the log before, because it would then vouch for that log in a promotion. partners.go has the one exception.
func (c *Core) admitReset(r *Report) error {
	hasLostState := r.Evidence == Doubtful && r.Acks == 0 // a welcome would have had the number
	isKnown := slices.ContainsFunc(c.contacts, func(k contact) bool { return k.isOf(r.Member) })
	if c.config.Elected || !hasLostState || !isKnown || c.lead.ignoresSilent {
		return nil
	}
	witnesses := 0
	for _, s := range c.seen.Slaves {
		if s.Held >= 0 && s.Name != r.Member.Name && c.isRecent(s.Heard) {
			witnesses++
		}
	}
	k := c.silentBeside(r.Member)
	c.lead.awaitsSilent = k != nil && witnesses < c.state.Policy.Acks
	if !c.lead.awaitsSilent {
		return nil
	}
	if c.replacesPartner(r.Member) {
		c.lead.awaitsSilent = false
		c.notice(slog.LevelWarn, "a new slave replaces one that does not answer: if that node was promoted, "+
			"the group has two masters and can lose acknowledged messages; if it is lost for good, remove it",
			slog.String("slave", r.Member.Name), slog.String("replaced", cmp.Or(k.name, k.address)))
		return nil
	}
	return fmt.Errorf("it has a new or restored store, so it cannot tell whether %q has replaced this master: "+
		"start that node, or if it is lost for good, force a promotion of this master", cmp.Or(k.name, k.address))
}

// silentBeside returns a known node other than m that has not been in touch with this leader lately, or nil.
func (c *Core) silentBeside(m Member) *contact {
	for i := range c.contacts {
		k := &c.contacts[i]
		follows := slices.ContainsFunc(c.seen.Slaves, func(s Slave) bool {
			return k.isOf(s.Member) && c.isRecent(s.Heard)
		})
		answers := slices.ContainsFunc(c.contacts, func(o contact) bool {
			return k.isSameNode(&o) && o.report != nil && c.isRecent(o.answered)
		})
		if c.represents(i) && !k.isOf(m) && !follows && !answers {
			return k
		}
	}
	return nil
}

// isRecent reports whether a node that was heard at a time is still in touch. One that does not follow is only asked
// once in each idleInterval.
func (c *Core) isRecent(heard Time) bool {
	return c.now-heard <= max(c.config.DeadAfter, 2*idleInterval)
}

// admitSlave returns why a node must not follow this leader now, or nil. If the leader can still copy what it lacks
// without giving up a record, it takes over again.
func (c *Core) admitSlave(r *Report) error {
	l, log := c.lead, c.history()
	shared := log.shared(&r.Log)
	if shared < 0 || shared >= r.Log.End || r.Log.isEmpty() {
		return nil // History.Place decides
	}
	ours, theirs := log.Epochs.Last(), r.Log.newest()
	confirmed := r.Log.mustKeep(shared, log.Epochs)
	forced := log.Epochs.forcedApart(r.Log.Epochs, shared)
	lost := shared == log.End && (confirmed || !forced && l.evidence < Kept || ours.Is(theirs))
	// One attempt is enough for records that may be given up.
	last, tried := c.yielded[r.Member.Name]
	mayTry := !tried || confirmed && c.now-last >= c.grace()
	switch {
	case lost && r.Member.Address != "" && mayTry:
		if c.yielded == nil || len(c.yielded) >= c.config.MaxSlaves {
			c.yielded = map[string]Time{}
		}
		c.yielded[r.Member.Name] = c.now
		c.retake(r.Member, "a slave has messages that this master lacks: it copies them first")
		return errors.New("the master first copies the messages of this slave")
	case confirmed:
		l.conflict = true
		return conflictError(shared, r.Log.Confirmed)
	case lost && r.Member.Address == "" && l.evidence == Doubtful:
		l.conflict = true
		return lostError(r.Log.End, log.End)
	case theirs.Term > 0 && theirs.Term <= ours.Term && theirs.Number > ours.Number:
		// Its epoch is of a master that has restarted alone. The numbers of its epochs must not go back.
		c.renumber(false)
		return errors.New("the master first begins a new epoch")
	}
	return nil
}

// retake lets the leader compare its log again, in its term.
func (c *Core) retake(other Member, why string) {
	c.notice(slog.LevelWarn, why, slog.String("slave", other.Name))
	a := &attempt{grant: byConfiguration, since: c.now, fenced: true, resumes: true, began: c.now}
	if c.config.Elected {
		a.grant, a.members, a.lastTerm = byLease, c.lead.possibleMembers(), c.state.Term.Number
		a.sets = withSet(c.lead.possible, c.lead.stored)
		a.distrusts, a.inherited = c.lead.inherited, c.lead.inherited
	}
	a.again = true
	c.attempt = a
	c.listContacts(append([]Member{other}, c.screened(a.members)...))
	c.stand()
}

// overrule gives up the confirmed records that a slave has, or a silent node may have, and this leader lacks.
func (c *Core) overrule() {
	c.loss = fmt.Sprintf("%v: confirmed messages that only slaves have are moved to quarantine", ErrIncomplete)
	c.notice(slog.LevelError, "the promotion is forced", slog.String("error", c.loss))
	c.renumber(true)
}

// renumber lets the leader begin its next epoch, once its log stands still.
func (c *Core) renumber(forced bool) {
	l := c.lead
	c.stand()
	c.lead, c.role = l, Leader
	l.open, l.conflict, l.awaitsSilent = false, false, false
	l.next = &Epoch{Forced: forced, Lossless: !forced && !c.state.Epochs.Last().MayFollowLoss()}
}
