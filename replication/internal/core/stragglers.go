package core

import (
	"log/slog"
	"slices"
	"time"
)

// A straggler is a slave that lacks records which enough other slaves have. In a set without a spare member it holds up
// the appends, which time out before DeadAfter has passed. In any other set it uses up a spare member, and an election
// may need its answer. So a leader does not keep it that long. A slave is a straggler
//
//   - at once, if its connection has closed,
//   - after [MaxSilence], if it sends no heartbeats either, as when it hangs or its machine has vanished,
//   - after three times as long in any case, as when its disk hangs.
//
// This only decides when the set shrinks. Records need the former set until the lease has the new one.
//
// A slave that stalls again and again would change the set twice each time, and delay appends. So a straggler is on
// probation: it joins again when it has not straggled for some time, or when the set needs it to replace another one.

// MaxSilence returns how long a slave that holds up records may be silent. It is 0.7 s for the default of deadAfter.
// The slaves of an elected leader must send several heartbeats in that time.
func MaxSilence(deadAfter Time) Time { return max(deadAfter/7, 500*time.Millisecond) }

const (
	// maxBlindness is the longest time between two steps of a leader that runs. After a longer one its own process has
	// stood still, so the acknowledgements of its slaves may only be unread.
	maxBlindness = 400 * time.Millisecond
	// maxProbation and probationMemory are multiples of DeadAfter. A probation doubles if the slave is dropped again
	// within probationMemory.
	maxProbation, probationMemory = 4, 12
)

// conduct is how one follower compares with the others.
type conduct struct {
	// The follower lacks the log up to the physical offset lacks, which enough others have had since the time outrun.
	// That is 0 if it lacks nothing.
	lacks     int64
	outrun    Time
	straggles bool

	dropped   Time // when it has last left the set as a straggler; 0: never
	probation Time // how long it must not straggle before it joins again
	barred    Time // the end of that time
}

// minSlaves returns how many slaves must remain when a straggler leaves. Even without Acks, impatience must not leave a
// single copy.
func (c *Core) minSlaves() int { return max(1, c.state.Policy.Acks) }

// findStragglers updates the conduct of all followers.
func (c *Core) findStragglers() {
	l, ends := c.lead, make([]int64, 0, 8)
	for _, s := range c.seen.Slaves {
		if s.Address != "" { // else it cannot be a member
			ends = append(ends, s.Held)
		}
	}
	covered := nthHighest(c.minSlaves(), ends)
	wasBlind := c.now-l.compared > maxBlindness
	l.compared = c.now

	for i := range l.progress {
		p, held := &l.progress[i], int64(-1)
		s := findSlave(c.seen.Slaves, p.Member)
		if s != nil {
			held = s.Held
		}
		switch {
		case held >= covered || p.is(c.self()):
			p.outrun = 0
		case held >= p.lacks || p.outrun == 0 || wasBlind:
			p.outrun, p.lacks = c.now, covered
		}
		p.straggles = p.outrun != 0 && c.isOverdue(p, s)
		if p.straggles && c.now < p.barred {
			p.barred = c.now + p.probation
		}
	}
}

// isOverdue reports whether the leader has waited long enough for a follower that others have outrun. s is its
// connection, or nil.
func (c *Core) isOverdue(p *progress, s *Slave) bool {
	limit := MaxSilence(c.config.DeadAfter)
	switch {
	case c.now-p.outrun >= 3*limit:
		return true
	case s == nil:
		// All slaves connect again for another epoch or number of slaves, and one of them is the last. So a missing
		// connection shows a failure only if that of another slave has outlasted it.
		return slices.ContainsFunc(c.seen.Slaves, func(other Slave) bool { return other.Since <= p.connected })
	}
	return s.Held >= 0 && c.now-max(p.outrun, s.Heard) >= limit // the frequent heartbeats begin with its welcome
}

// withoutStragglers removes the stragglers and the slaves on probation from a set, if enough other slaves remain.
func (c *Core) withoutStragglers(set []Member) []Member {
	l := c.lead
	isUnwanted := func(m Member) bool {
		return slices.ContainsFunc(l.progress, func(p progress) bool {
			return p.is(m) && (p.straggles || c.now < p.barred && !slices.ContainsFunc(l.stored, m.is))
		})
	}
	remaining := 0
	for _, m := range set {
		if c.canSucceed(m) && !isUnwanted(m) {
			remaining++
		}
	}
	if remaining < c.minSlaves() {
		return set
	}
	return slices.DeleteFunc(set, isUnwanted)
}

// stragglersOutside returns the members that a new set drops before DeadAfter has passed.
func (c *Core) stragglersOutside(set []Member) (all []*progress) {
	l := c.lead
	for i := range l.progress {
		p := &l.progress[i]
		hasPlace := slices.ContainsFunc(set, p.sharesPlace)
		if p.straggles && !hasPlace && c.keepsUp(p.Member) && slices.ContainsFunc(l.stored, p.is) {
			all = append(all, p)
		}
	}
	return all
}

// mayDropStragglers reports whether a new set may leave out its stragglers now. Enough of its slaves must have the
// records that were waiting at the beginning of the change. Otherwise no append would gain, and the group would lose a
// member that can be elected.
func (c *Core) mayDropStragglers(change *setChange) bool {
	holders := 0
	for _, s := range c.seen.Slaves {
		// If no record waits, only a heartbeat shows that this slave has not failed together with the straggler.
		runs := s.Held > c.seen.Visible || s.Heard > change.since
		if runs && s.Held >= change.mark && slices.ContainsFunc(change.members, s.is) {
			holders++
		}
	}
	return holders >= c.minSlaves() || len(c.stragglersOutside(change.members)) == 0
}

// beginProbations is called when a new set is sent to the lease.
func (c *Core) beginProbations(change *setChange) {
	if c.lead.failed { // the request is only repeated
		return
	}
	for _, p := range c.stragglersOutside(change.members) {
		isConnected := findSlave(c.seen.Slaves, p.Member) != nil
		p.probation = c.nextProbation(&p.conduct, isConnected)
		p.dropped, p.barred = c.now, c.now+p.probation
		c.notice(slog.LevelInfo, "a slave holds up messages that enough others have: it leaves the in-sync set",
			slog.String("slave", p.Name), slog.Bool("connected", isConnected), slog.Duration("probation", p.probation))
	}
}

// nextProbation returns the length of the probation of a straggler that is dropped now.
func (c *Core) nextProbation(past *conduct, isConnected bool) Time {
	deadAfter := c.config.DeadAfter
	wasDroppedWithin := func(d Time) bool { return past.dropped != 0 && c.now-past.dropped < d }
	switch {
	case !isConnected && !wasDroppedWithin(2*deadAfter): // a single crash does not show that a slave is slow
		return 0
	case isConnected && wasDroppedWithin(probationMemory*deadAfter):
		return min(max(2*past.probation, deadAfter), maxProbation*deadAfter)
	}
	return deadAfter
}
