package core

import (
	"errors"
	"fmt"
	"log/slog"
)

func (j Joining) apply(c *Core) {
	r := &j.Report
	c.hear(r)
	err := errors.New("this node has changed its role")
	if c.lead != nil && c.lead.next == nil {
		if err = c.admitReturn(r.Member); err == nil {
			err = c.admitSlave(r)
		}
	}
	if err != nil {
		c.do(Refuse{Err: err})
	}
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
		a.grant, a.members = byLease, c.lead.possibleMembers()
	}
	a.again = true
	c.attempt = a
	c.listContacts(append([]Member{other}, a.members...))
	c.stand()
}

// overrule gives up the confirmed records that a slave has and this leader lacks.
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
	l.open, l.conflict, l.next = false, false, &Epoch{Forced: forced}
}
