package core

import (
	"log/slog"
	"slices"
	"strings"
)

// inSyncSet is what an elected leader knows about its followers.
//
// Each confirmed record is on a majority of the set in the lease, and each member may be elected. A member that does
// not keep up leaves it only if enough others remain to confirm records. Otherwise nothing is confirmed without it, so
// it stays eligible, like the eligible leader replicas of Kafka's KIP-966.
type inSyncSet struct {
	stored []Member // as the lease has confirmed it last
	// possible are further sets that the lease may have, because an answer is missing.
	possible [][]Member
	change   *setChange
	retry    Time // no change begins before
	failed   bool // the last change has failed
	live     int  // see Quorum.Live
	scratch  []Member
	// inherited is set until this leader has replaced an inherited set, whose members may lack confirmed records.
	inherited bool

	progress []progress
	samples  []sample // of the last DeadAfter, and one before
	compared Time     // see findStragglers
}

// setChange is a new set. Records need it from the start. It is sent to the lease when it also has the log up to mark,
// which was confirmed without it.
type setChange struct {
	members []Member
	since   Time
	mark    int64 // -1: not read yet
	sent    bool
}

// progress is the history of one follower.
type progress struct {
	Member
	// caughtUp is the latest time of which it has the whole log.
	caughtUp  Time
	connected Time // when it was last seen connected
	left      Time // when it has announced its end; connections from before do not count
	conduct
}

// longAgo is before each time, but far enough from an overflow.
const longAgo = Time(-1 << 61)

func (p *progress) leave(now Time) { p.caughtUp, p.left = longAgo, now }

// sample tells that the log grew towards a physical offset from a time on.
type sample struct {
	at  Time
	end int64
}

// joinDistance is how many bytes a slave may be behind when acknowledgements begin to wait for it, so that it can join.
const joinDistance = 1 << 20

func (s *inSyncSet) progressOf(m Member) *progress {
	i := slices.IndexFunc(s.progress, func(p progress) bool { return p.Name == m.Name })
	if i < 0 {
		i, s.progress = len(s.progress), append(s.progress, progress{})
	}
	if !s.progress[i].is(m) {
		s.progress[i] = progress{Member: m, caughtUp: longAgo, connected: longAgo, left: longAgo}
	}
	return &s.progress[i]
}

// caughtUp returns the latest time of which a member has the whole log.
func (s *inSyncSet) caughtUp(m Member) Time {
	for i := range s.progress {
		if s.progress[i].is(m) {
			return s.progress[i].caughtUp
		}
	}
	return longAgo
}

func (s *inSyncSet) lastConnected(name string) Time {
	for i := range s.progress {
		if s.progress[i].Name == name {
			return s.progress[i].connected
		}
	}
	return longAgo
}

// forgetOthers removes the history of the nodes that are neither members nor among some slaves.
func (s *inSyncSet) forgetOthers(slaves map[string]string) {
	s.progress = slices.DeleteFunc(s.progress, func(p progress) bool {
		return slaves[p.Name] == "" && !slices.ContainsFunc(s.stored, p.is)
	})
}

// possibleMembers returns the members of all sets that the lease may have.
func (s *inSyncSet) possibleMembers() []Member {
	all := slices.Clip(s.stored)
	for _, m := range slices.Concat(s.possible...) {
		if !slices.ContainsFunc(all, m.is) {
			all = append(all, m)
		}
	}
	return all
}

// withSet returns a list of sets that also has a further one.
func withSet(sets [][]Member, set []Member) [][]Member {
	if slices.ContainsFunc(sets, func(other []Member) bool { return sameSet(set, other) }) {
		return sets
	}
	return append(slices.Clip(sets), set)
}

// beginInSyncSet gives the members time to connect to a new leader, unless the take-over has found them dead or
// leaving.
func (c *Core) beginInSyncSet() {
	l, a := c.lead, c.attempt
	l.stored = a.members
	if a.replaces {
		l.stored = []Member{c.self()}
	}
	l.inherited = a.inherited && !a.replaces
	if a.again || l.inherited { // so the leader stores a set, even an equal one
		l.possible = withSet(a.sets, a.members)
	}
	for _, m := range l.stored {
		_, answered := c.witnessOf(m)
		k := c.contactAt(m.Address)
		if slices.ContainsFunc(a.leavers, m.is) {
			continue
		}
		// A member whose disk has failed still answers, but cannot follow. Appends must not wait for it.
		if k != nil && k.report != nil && k.report.Stuck {
			continue
		}
		if answered || !m.is(c.election.former) && (k == nil || !k.tried) {
			l.progressOf(m).caughtUp = c.now
		}
	}
	l.live = c.countLive()
}

func (c *Core) electedQuorum() Quorum {
	l := c.lead
	q := Quorum{
		Elected: true, Members: len(l.stored) - 1, Live: l.live,
		Until: c.election.lease.Until, Promise: c.election.promise,
	}
	sets := append([][]Member{l.stored}, l.possible...)
	if l.change != nil {
		sets = withSet(sets, l.change.members)
	}
	for _, members := range sets {
		slaves := slices.DeleteFunc(slices.Clone(members), c.self().is)
		q.Sets = append(q.Sets, Set{Slaves: slaves, Spare: MaxSpare(len(members))})
	}
	return q
}

// isMemberOrSlave reports whether a node is in the set of this leader, or is connected and so may be about to join it.
func (c *Core) isMemberOrSlave(m Member) bool {
	return slices.ContainsFunc(c.lead.stored, m.is) || findSlave(c.seen.Slaves, m) != nil
}

// keepsUp reports whether another node has had the whole log within DeadAfter.
func (c *Core) keepsUp(m Member) bool { return c.now-c.lead.caughtUp(m) < c.config.DeadAfter }

func (c *Core) countLive() (live int) {
	for _, m := range c.lead.stored {
		if !m.is(c.self()) && c.keepsUp(m) {
			live++
		}
	}
	return live
}

// measure updates when each slave has last caught up.
func (c *Core) measure() {
	l, deadAfter := c.lead, c.config.DeadAfter
	switch last := len(l.samples) - 1; {
	case last >= 0 && l.samples[last].end == c.seen.End:
	case last >= 0 && c.now-l.samples[last].at < deadAfter/32:
		l.samples[last].end = c.seen.End
	default:
		l.samples = append(l.samples, sample{c.now, c.seen.End})
	}
	for len(l.samples) > 1 && c.now-l.samples[1].at > deadAfter {
		l.samples = l.samples[1:]
	}
	for i := range c.seen.Slaves {
		s := &c.seen.Slaves[i]
		if s.Held < 0 || s.Address == "" {
			continue
		}
		p := l.progressOf(s.Member)
		if s.Since <= p.left && s.Heard < p.left+2*idleInterval { // else the announcement was of an earlier run
			continue
		}
		at := s.Heard
		if j := slices.IndexFunc(l.samples, func(one sample) bool { return one.end > s.Held }); j >= 0 {
			at = min(at, l.samples[j].at)
		}
		p.caughtUp = max(p.caughtUp, at)
	}
}

// wantedSet returns the in-sync set as it should be.
func (c *Core) wantedSet() []Member {
	l, self, deadAfter := c.lead, c.self(), c.config.DeadAfter
	want := append(l.scratch[:0], self)
	responsive := 0
	for i := range c.seen.Slaves {
		s := &c.seen.Slaves[i]
		lag := c.now - l.caughtUp(s.Member)
		stays := lag < deadAfter && slices.ContainsFunc(l.stored, s.is)
		joins := lag <= deadAfter/3 && s.Held >= 0 && c.seen.End-s.Held <= joinDistance && s.Address != ""
		if (stays || joins) && !slices.ContainsFunc(want, func(m Member) bool { return m.ID == s.ID }) {
			want = append(want, s.Member)
			if c.now-s.Heard <= deadAfter/2 {
				responsive++
			}
		}
	}
	for _, m := range l.stored {
		replaced := slices.ContainsFunc(want, m.sharesPlace)
		staysEligible := responsive < c.state.Policy.Acks && !l.inherited
		if !replaced && (c.keepsUp(m) || staysEligible) {
			want = append(want, m)
		}
	}
	slices.SortFunc(want, func(a, b Member) int { return strings.Compare(a.ID, b.ID) })
	l.scratch = want
	return c.withoutStragglers(want)
}

// sharesPlace reports whether a set can have only one of two members, because they have one store or one name.
func (m Member) sharesPlace(other Member) bool { return m.ID == other.ID || m.Name == other.Name }

func sameSet(one, other []Member) bool {
	isMissing := func(m Member) bool { return !slices.Contains(other, m) }
	return len(one) == len(other) && !slices.ContainsFunc(one, isMissing)
}

// advanceInSyncSet keeps the set in the lease up to date.
func (c *Core) advanceInSyncSet() {
	l := c.lead
	c.measure()
	c.findStragglers()
	changed := false
	if live := c.countLive(); live != l.live {
		l.live, changed = live, true
	}
	if l.change == nil || !l.change.sent {
		changed = c.changeSet(c.wantedSet()) || changed
	}
	if changed {
		c.require()
	}
}

// changeSet takes the next step towards a set. It reports whether acknowledgements need other members now.
func (c *Core) changeSet(want []Member) bool {
	l := c.lead
	switch change := l.change; {
	case change != nil && !sameSet(change.members, want):
		l.change = nil
	case change == nil && (c.now < l.retry || l.possible == nil && sameSet(want, l.stored)):
		return false
	case change == nil:
		l.change = &setChange{members: slices.Clone(want), since: c.now, mark: -1}
	case c.haveJoined(change) && !c.election.storing && c.mayDropStragglers(change):
		c.beginProbations(change)
		change.sent, c.election.storing = true, true
		l.possible = withSet(l.possible, change.members)
		c.do(Store{Lease: c.election.lease, Members: change.members})
		return false
	case c.now-change.since < c.config.DeadAfter/2:
		return false
	default: // a joining slave is too slow, and must not delay appends any longer
		l.change, l.retry = nil, c.now+retryInterval
		for _, m := range change.members {
			if !slices.ContainsFunc(l.stored, m.is) {
				l.progressOf(m).caughtUp = longAgo
			}
		}
	}
	return true
}

// haveJoined reports whether a new set has the records that were confirmed without it. Its new members must have all
// of them. Of the others, only as many may lack one as it has spare members, and a smaller set has fewer.
func (c *Core) haveJoined(change *setChange) bool {
	if change.mark < 0 {
		change.mark = c.seen.End
	}
	lacking := 0
	for _, m := range change.members {
		if c.holds(m, change.mark) {
			continue
		}
		if isNew := c.lead.inherited || !slices.ContainsFunc(c.lead.stored, m.is); isNew {
			return false
		}
		lacking++
	}
	return lacking <= MaxSpare(len(change.members))
}

// holds reports whether a node has the log up to a physical offset.
func (c *Core) holds(m Member, end int64) bool {
	s := findSlave(c.seen.Slaves, m)
	return m.is(c.self()) || s != nil && s.Held >= end
}

// isSettled reports whether a new leader may accept messages: the set is up to date, and the members that keep up have
// the whole log.
func (c *Core) isSettled() bool {
	l := c.lead
	return l.change == nil && l.possible == nil && !slices.ContainsFunc(l.stored, func(m Member) bool {
		return c.keepsUp(m) && !c.holds(m, c.seen.End)
	})
}

func (e Stored) apply(c *Core) {
	c.election.storing = false
	l := c.lead
	if l == nil || l.change == nil || !l.change.sent || e.Epoch != c.election.lease.Epoch {
		return
	}
	if e.Err == nil {
		l.stored, l.possible, l.inherited = l.change.members, nil, false
		c.notice(slog.LevelInfo, "the in-sync set has changed", slog.Any("members", l.stored))
	} else {
		l.retry = c.now + retryInterval
		if !l.failed {
			c.notice(slog.LevelWarn, "the in-sync set was not changed", slog.Any("error", e.Err))
		}
	}
	l.change, l.failed, l.live = nil, e.Err != nil, c.countLive()
	c.require()
}
