package core

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"
)

// leadership is the state of a leader within one epoch.
type leadership struct {
	since Time
	open  bool // the store accepts messages
	// evidence is that of the log before the epoch began, or Current if the take-over has compared it with all others.
	evidence Evidence
	conflict bool // a slave has confirmed records that this log lacks

	// next is the epoch that begins when the store has stopped its appends; nil: there is none.
	next      *Epoch
	valid     Time // the end of the promises of the other members, once the lease has run out
	supported Time // when enough members have last kept up
	hasSlaves bool
	shared    bool // the slaves have the current list of their addresses

	inSyncSet
	handOver *handOver // nil unless the leader lets another member take over
}

// awaitsSlaves reports whether the next step depends on acknowledgements.
func (l *leadership) awaitsSlaves() bool {
	return l.handOver != nil || l.change != nil && !l.change.sent || !l.open && l.hasSlaves
}

// begin ends a take-over. It begins an epoch, unless the log is known to continue the last one.
func (c *Core) begin() {
	a, s, n := c.attempt, &c.state, c.count()
	alone := len(c.contacts) == 0
	compared := n.silent == 0 && !alone
	continues := a.resumes && s.ownsLastEpoch() && c.seen.Whole == c.seen.End &&
		(compared || alone && c.evidence != Doubtful && !a.forced)
	c.loss = ""
	if a.forced && a.grant != byConfiguration && (a.obstacle != none || a.grant == byLease || n.silent > 0 && !n.hasMaster) {
		c.loss = c.lossError().Error()
		c.notice(slog.LevelError, "the promotion is forced", slog.String("error", c.loss))
	}
	c.lead = &leadership{since: c.now, supported: c.now, evidence: c.evidence}
	if compared || a.forced {
		c.lead.evidence = Current
	}
	if a.grant == byOperator {
		s.Promoted, s.Master, s.Former = true, "", ""
		if k := c.contactAt(a.master.Address); k != nil && c.answerOf(k) == nil {
			s.Former = k.address
		}
		c.link.demoted = false
	}
	if a.grant == byLease {
		c.beginInSyncSet()
	}
	lostNothing := a.grant == byConfiguration && !a.forced && !c.crashed && s.ownsLastEpoch() &&
		(c.evidence != Doubtful || len(s.Epochs) == 0) && c.seen.Whole == c.seen.End
	c.attempt = nil
	c.beginEpoch(continues, a.forced)
	c.do(Serve{Continues: lostNothing})
}

// beginEpoch saves the epoch of a new leadership.
func (c *Core) beginEpoch(continues, forced bool) {
	s, end := &c.state, c.seen.Whole
	if !continues {
		number := max(s.Term.Number, c.highest+1)
		s.Epochs = s.Epochs.begin(Epoch{Number: number, Start: end, ID: c.newID(), Term: s.Term.Number, Forced: forced})
		s.Own, s.Elected = s.Epochs.Last().ID, s.Elected || c.config.Elected
	}
	s.Led, s.Confirmed = s.Term, min(c.history().Confirmed, end)
	s.Policy = Policy{Acks: c.config.Acks, Confirms: c.config.Acks > 0 || c.config.Elected, Shown: end}
	c.trust(c.config.Flushed)
	c.save()
	if end < c.seen.End {
		c.notice(slog.LevelWarn, "the last batch is incomplete, and is moved to quarantine",
			slog.Int64("from", end), slog.Int64("to", c.seen.End))
		c.do(Truncate{To: end})
	}
	c.role = Leader
	c.require()
	for i := range c.contacts {
		c.contacts[i].asked = c.now // they connect by themselves
	}
}

// require tells the append path which slaves confirm records.
func (c *Core) require() {
	q := Quorum{Acks: c.config.Acks}
	if c.config.Elected {
		q = c.electedQuorum()
	}
	c.do(Require{Quorum: q})
}

func (c *Core) advanceLeader() {
	l := c.lead
	if next := l.next; next != nil {
		l.next = nil
		c.beginEpoch(false, next.Forced)
		c.do(Serve{})
		return
	}
	l.hasSlaves = len(c.seen.Slaves) > 0
	if l.open {
		c.finishPromotion(nil)
	}
	if c.config.Elected {
		c.advanceInSyncSet()
	}
	if !l.open && (!c.config.Elected || c.isSettled()) {
		l.open = true
		c.do(Open{})
	}
	c.updateSlaves()
	if !c.config.Elected {
		c.announce()
	}
}

// announce asks the known nodes that do not follow this master. So of two masters that reach each other, one learns of
// the later term.
func (c *Core) announce() {
	for i := range c.contacts {
		k := &c.contacts[i]
		follows := slices.ContainsFunc(c.seen.Slaves, func(s Slave) bool { return s.Name == k.name })
		if c.state.Former != "" && k.address == c.state.Former && (follows || k.report != nil && k.report.Role == Follower) {
			c.state.Former = ""
			c.save()
		}
		if !follows && k.name != c.config.Name {
			c.ask(k, idleInterval)
		}
	}
}

func (j Joining) apply(c *Core) {
	r := &j.Report
	c.hear(r)
	err := errors.New("this node has changed its role")
	if c.lead != nil && c.lead.next == nil {
		err = c.admitSlave(r)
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

// forgetAfter is how long a leader remembers a slave that is not configured and does not connect. Until then each
// take-over counts it as a node that may have confirmed records.
const forgetAfter = time.Hour

// updateSlaves records the addresses of the slaves, and shares them.
func (c *Core) updateSlaves() {
	l, known := c.lead, c.state.Slaves
	changed := false
	set := func(name, address string) {
		if !changed {
			changed, known = true, maps.Clone(known)
		}
		if known == nil {
			known = map[string]string{}
		}
		if known[name] = address; address == "" {
			delete(known, name)
		}
	}
	for _, m := range l.stored { // the last leader has never been a slave
		if m.Name != c.config.Name && m.Address != "" && known[m.Name] == "" && c.now-l.since < forgetAfter {
			set(m.Name, m.Address)
		}
	}
	whole := 0 // slaves that have the whole log
	for i := range c.seen.Slaves {
		s := &c.seen.Slaves[i]
		if s.Held < 0 || s.Address == "" {
			continue
		}
		l.progressOf(s.Member).connected = c.now
		if known[s.Name] != s.Address {
			set(s.Name, s.Address)
		}
		if s.Held >= c.seen.Visible {
			whole++
		}
	}
	if c.now-l.since >= forgetAfter && whole >= c.config.Acks {
		for name := range c.state.Slaves {
			if c.now-l.lastConnected(name) >= forgetAfter {
				set(name, "")
			}
		}
	}
	for len(known) > c.config.MaxSlaves {
		oldest := slices.MinFunc(slices.Sorted(maps.Keys(known)), func(a, b string) int {
			return cmp.Compare(l.lastConnected(a), l.lastConnected(b))
		})
		set(oldest, "")
	}
	if changed {
		l.forgetOthers(known)
		c.state.Slaves = known
		c.save()
		c.listContacts(nil)
	}
	if changed || !l.shared && len(known) > 0 {
		l.shared = true
		c.do(Share{Slaves: known})
	}
}

func (e Listed) apply(c *Core) {
	slaves := maps.Clone(e.Slaves)
	delete(slaves, c.config.Name)
	if c.role != Follower && slaves != nil { // the list of an earlier leader adds to what this node knows
		maps.Copy(slaves, c.state.Slaves)
	}
	if c.lead != nil {
		c.lead.shared = len(slaves) == len(e.Slaves) && maps.Equal(slaves, e.Slaves)
	}
	if maps.Equal(slaves, c.state.Slaves) {
		return
	}
	c.state.Slaves = slaves
	c.save()
	if c.attempt == nil {
		c.listContacts(nil)
		return
	}
	for _, name := range slices.Sorted(maps.Keys(slaves)) {
		c.addContact(Member{Name: name, Address: slaves[name]})
	}
}
