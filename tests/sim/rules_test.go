//go:build linux

package sim_test

import (
	"fmt"
	"slices"
)

// These rules hold for each topic.

// agreement returns the goals that all nodes have the same topics and queues. Those begin at different messages only if
// their logs do: by limits, or because a former master has deleted segments for a trim that was lost. An archive hides
// that.
func (r *run) agreement() (goals []goal) {
	for _, t := range r.topics {
		goals = append(goals, goal{name: "agree", topic: t.name, check: func(p *process) error {
			leader := r.leader()
			for queue := int32(0); queue < t.queues && leader != nil; queue++ {
				own, err := t.boundsAt(p.Store(), queue)
				if err != nil {
					return err
				}
				want, err := t.boundsAt(leader.Store(), queue)
				if err != nil {
					return err
				}
				isApart := own.first != want.first && !r.mayBeginApart(p, leader) &&
					!t.mayHaveLostRemoval(place{queue, max(own.first, want.first) - 1})
				if own.end != want.end || isApart {
					return fmt.Errorf("%s/%d is %+v, at the master %+v", t.name, queue, own, want)
				}
			}
			return nil
		}})
	}
	return append(goals, goal{name: "same-topics", check: r.hasSameTopics})
}

func (r *run) mayBeginApart(one, other *process) bool {
	if r.hasArchive() {
		return r.limits.removesUnread
	}
	return r.limits.isSet || r.wasWeak(period{from: r.began}) && one.Store().Stats().Min != other.Store().Stats().Min
}

// mayHaveLostRemoval reports whether the archive may lack a message for a removal whose record the group has lost. Only
// the nodes with that message in their own logs then have it.
func (t *topic) mayHaveLostRemoval(at place) bool {
	return t.r.hasArchive() && t.r.wasWeak(period{from: t.r.began}) && t.mayBeGone(at)
}

// compare reads the topic at all nodes, and checks its rules.
func (t *topic) compare() {
	if t.isRenumbered {
		clear(t.seen)
	}
	t.judgeSightings() // before the nodes confirm the messages that they still have
	t.compareNodes()
	t.checkPlaces()
	t.checkLosses()
	t.checkOnce()
	t.checkArrivals()
	for _, g := range t.readers {
		g.checkDeliveries()
	}
}

// compareNodes checks that all nodes have the same message at a place.
func (t *topic) compareNodes() {
	var isApart bool
	for queue := range t.queues {
		found := map[place]string{}
		for i, p := range t.r.running() {
			b, all, err := t.read(p.Store(), queue)
			if err != nil {
				t.fail("reads", "%s: queue %d: %v", p.name, queue, err)
			}
			isApart = isApart || i > 0 && b.first != t.bounds[queue].first
			if i == 0 || b.first < t.bounds[queue].first {
				t.bounds[queue] = b
			}
			for _, m := range all {
				if other, ok := found[m.place]; ok && other != m.id {
					t.fail("agree", "%s has %s at %v, another node %s", p.name, m.id, m.place, other)
				}
				found[m.place] = m.id
				t.see(m)
			}
			t.checkFirst(p, place{queue, b.first})
		}
	}
	if isApart && !t.r.limits.isSet {
		t.r.excuseCheck("agree")
	}
}

// checkFirst checks where a queue begins at a node: after each trim, and not after a message that had to stay.
func (t *topic) checkFirst(p *process, first place) {
	for below, done := range t.trimDone {
		if below.queue == first.queue && first.offset < below.offset && done.isSafe() && !t.isRenumbered {
			t.fail("keeps-trim", "%s begins at %v, but was trimmed below %v", p.name, first, below)
		}
	}
	t.checkRemoval(p, place{first.queue, first.offset - 1})
}

// checkPlaces checks that no queue ends before a message that a client has seen.
func (t *topic) checkPlaces() {
	for at, s := range t.seen {
		if at.offset >= t.bounds[at.queue].end && t.r.isKept(s) {
			t.fail("keeps-place", "%v had %s, but the queue ends at %d", at, s.id, t.bounds[at.queue].end)
		}
	}
}

// checkLosses checks that a master has reported it if messages were lost that it had acknowledged. It cannot know of
// those that its disk has lost.
func (t *topic) checkLosses() {
	acknowledged, reporters := t.acknowledged, t.r.round.reporters
	t.acknowledged = nil
	if t.isRenumbered {
		return
	}
	for _, m := range acknowledged {
		id, isKnown := t.safe(m.place)
		isLost := isKnown && id != m.id || m.offset >= t.bounds[m.queue].end
		isReported, isExcused := len(reporters) > 0, isLost && t.r.round.damaged != nil
		if m.reign != nil {
			isExcused = m.isLost() && m.end > m.reign.intact
			isReported = slices.Contains(reporters, m.reign.machine)
		}
		if t.r.judges("reports-loss", isExcused && !isReported) && isLost && !isReported {
			t.fail("reports-loss", "%s at %v was acknowledged and is lost, but its master has no fault", m.id, m.place)
		}
	}
}

// checkOnce checks that no message is stored twice.
func (t *topic) checkOnce() {
	counts := t.counts()
	for _, id := range sortedKeys(counts) {
		if t.r.isNew(id) {
			t.r.judges("once", t.r.mayRepeat[id])
		}
		if counts[id] > 1 && !t.r.mayRepeat[id] {
			t.fail("once", "%s is stored %d times", id, counts[id])
		}
	}
}

// checkArrivals checks that the awaited messages have arrived. Each message that was removed unseen excuses one.
// A timer that the group has lost must not arrive.
func (t *topic) checkArrivals() {
	counts, unknown := t.counts(), t.unknown()
	for _, id := range sortedKeys(t.awaited) {
		if t.awaited[id].isVoid() && !t.r.wasRetried[id] {
			if t.r.judges("arrives", false) && counts[id] > 0 {
				t.fail("arrives", "%s has arrived, although the log lacks its timer", id)
			}
			continue
		}
		isExcused := !t.awaited[id].isSafe()
		if !isExcused && counts[id] == 0 && unknown > 0 {
			isExcused, unknown = true, unknown-1
		}
		if t.r.judges("arrives", isExcused) && counts[id] == 0 {
			t.fail("arrives", "%s has never arrived; %d messages were removed unseen", id, t.unknown())
		}
	}
	clear(t.awaited)
}

// checkDeliveries checks that the group has got each message, or a report of its loss.
func (g *reader) checkDeliveries() {
	for queue, b := range g.bounds {
		for offset := g.maySkip[queue]; offset < b.end; offset++ {
			at := place{int32(queue), offset}
			w := g.delivery(at)
			if offset >= g.formerEnds[queue] {
				g.r.judges("no-skip", w == possible)
			}
			if w == unwarranted {
				g.fail("no-skip", "%s has never got %q at %v, and no report", g.group, g.seen[at].id, at)
			}
		}
	}
}

// delivery returns the warrant of the group to have passed a place.
func (g *reader) delivery(at place) warrant {
	_, hasGot := g.gotAt[at]
	id, isKnown := g.safe(at)
	if isKnown {
		_, hasGot = g.got[placed{at, id}]
	}
	isRemoved := at.offset < g.bounds[at.queue].first
	switch {
	case hasGot, g.reported[at], isRemoved && g.isRenumbered:
		return warranted
	case g.rejects != nil:
		return warrantOf(isKnown && g.rejects(id), !isKnown)
	case !g.isWorkQueue:
		return warrantOf(false, g.unprotected[at])
	case isRemoved && g.r.limits.removesUnread && !g.r.hasArchive(): // keeps-messages checks those limits
		return warranted
	case isRemoved && g.mayBeGone(at):
		return g.removal(at)
	}
	return warrantOf(false, g.r.limits.removesUnread && (isRemoved || g.mayHaveLeftOnlyOrdinary(at)))
}
