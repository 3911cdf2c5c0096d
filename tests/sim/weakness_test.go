//go:build linux

package sim_test

import (
	"slices"
	"sort"
	"time"

	"github.com/warmlog/warmlog/internal/store/parts"
)

// A loss is excused only if two things hold: the configuration allows one at that time, and the log of a later master
// really lacks the record. This file has the first condition, and reigns_test.go has the second.

// period is a time span. An open one has no end.
type period struct{ from, to time.Time }

func (p period) overlaps(other period) bool {
	return (p.to.IsZero() || !p.to.Before(other.from)) && (other.to.IsZero() || !other.to.Before(p.from))
}

// weaken notes that the group may lose what it has acknowledged since a time, until the round has settled.
func (r *run) weaken(since time.Time, why string) {
	r.note("messages may be lost: %s", why)
	r.weak = append(r.weak, period{from: since})
}

// weakenWithoutAcks is called before a fault that can replace a static master. Without Acks, that has its newest
// messages alone.
func (r *run) weakenWithoutAcks() {
	if !r.hasLease() && r.acks == 0 && !r.isLone() {
		r.weaken(r.round.began, "the master waits for no slave")
	}
}

// endWeakness is called when all nodes have the same log on disk.
func (r *run) endWeakness() {
	r.closeReigns()
	for i := range r.weak {
		if r.weak[i].to.IsZero() {
			r.weak[i].to = time.Now()
		}
	}
}

// mayLose reports whether the configuration allows the loss of what a client has seen at a time. It is for clients that
// must not act on such a thing. Rules use isSafe.
func (r *run) mayLose(seen time.Time) bool {
	return slices.ContainsFunc(r.weak, func(p period) bool {
		return !seen.Before(p.from) && (p.to.IsZero() || seen.Before(p.to))
	})
}

// isSafe reports whether the group must still have what a client has seen at a time. A later fail-over can change the
// answer, so a rule asks when it judges, and does not store the answer.
func (r *run) isSafe(seen time.Time) bool {
	return !r.mayLose(seen) || !r.wasForked(period{seen, seen})
}

// wasWeak reports whether the group has lost records of a period, and was allowed to.
func (r *run) wasWeak(in period) bool {
	return slices.ContainsFunc(r.weak, func(weak period) bool {
		both := in
		if weak.from.After(in.from) {
			both.from = weak.from
		}
		if in.to.IsZero() || !weak.to.IsZero() && weak.to.Before(in.to) {
			both.to = weak.to
		}
		return weak.overlaps(in) && r.wasForked(both)
	})
}

// wasForked reports whether, at any time of a period, a running node had records that a later master lacks.
func (r *run) wasForked(in period) bool {
	r.observe()
	return slices.ContainsFunc(r.machines, func(m *machine) bool { return m.wasForked(in) })
}

func (m *machine) wasForked(in period) bool {
	first := sort.Search(len(m.stages), func(i int) bool { return m.stages[i].overlaps(period{from: in.from}) })
	for _, s := range m.stages[first:] {
		if !s.overlaps(in) {
			break
		}
		if s.isLost() {
			return true
		}
	}
	return false
}

// isSafeAt is isSafe for what a client has seen at one machine. A replaced master elsewhere does not excuse that.
func (r *run) isSafeAt(m *machine, seen time.Time) bool {
	r.observe()
	return !r.mayLose(seen) || !m.wasForked(period{seen, seen})
}

// keeps is isSafe for a record with a known origin.
func (r *run) keeps(seen time.Time, o origin) bool {
	if !r.mayLose(seen) {
		return true
	}
	r.observe()
	return !o.isLost()
}

// moment is when and where a node has confirmed a change. Its origin is the end of the log that has the change.
type moment struct {
	time.Time
	origin
	machine    *machine
	taker      *reign // in which the node has confirmed it; it may have written no record yet
	isDiskFull bool
	// first is a byte of the log that the change does not precede. It is zero if that is unknown.
	first origin
}

// now returns the moment of a change that the node has just confirmed.
func (p *process) now() moment {
	p.r.observe()
	return moment{time.Now(), p.originOf(p.logEnd()), p.machine, p.reign, p.isShortOfSpace(), origin{}}
}

// next returns the origin of the next byte that the node appends.
func (p *process) next() origin {
	p.r.observe()
	return origin{p.reign, p.logEnd() + 1}
}

// nowSince is now for a change whose call began after a call of next.
func (p *process) nowSince(first origin) moment {
	at := p.now()
	if at.reign == first.reign {
		at.first = first
	}
	return at
}

// nowSynced is now for a change that the node has also synced.
func (p *process) nowSynced() moment {
	at := p.now()
	at.origin = p.originOf(parts.Of(p.Store()).Appender.Durable())
	return at
}

// isSafe reports whether the group must still have the change. It is false for the zero value.
func (at moment) isSafe() bool {
	return at.machine != nil && at.machine.r.keeps(at.Time, at.origin)
}

// isSafeCommit is isSafe for a durable commit. On a full disk that is only in the file of its node, and not in the log.
func (at moment) isSafeCommit() bool {
	return at.isSafe() && (!at.isDiskFull || !at.machine.r.mayLose(at.Time))
}

// isVoid reports whether the group has lost the change for sure, and was allowed to. It must then have no effect.
func (at moment) isVoid() bool {
	return at.machine != nil && !at.isSafe() && at.machine.r.lacks(at.first)
}
