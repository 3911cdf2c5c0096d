//go:build linux

package sim_test

import (
	"fmt"
	"maps"
	"time"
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
				if own.end != want.end || own.first != want.first && !r.mayBeginApart(p, leader) {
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
	return r.limits.isSet || len(r.weak) > 0 && one.Store().Stats().Min != other.Store().Stats().Min
}

// compare reads the topic at all nodes, and checks its rules.
func (t *topic) compare() {
	if t.isRenumbered {
		clear(t.seen)
	}
	t.compareNodes()
	t.checkPlaces()
	t.checkLosses()
	t.checkOnce()
	for _, g := range t.readers {
		g.checkDeliveries()
	}
}

// compareNodes checks that all nodes have the same message at a place.
func (t *topic) compareNodes() {
	for queue := range t.queues {
		found := map[place]string{}
		for i, p := range t.r.running() {
			b, all, err := t.read(p.Store(), queue)
			if err != nil {
				t.fail("reads", "%s: queue %d: %v", p.name, queue, err)
			}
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
}

// checkFirst checks where a queue begins at a node: after each trim, and not after a message that had to stay.
func (t *topic) checkFirst(p *process, first place) {
	for below, done := range t.trimDone {
		if below.queue == first.queue && first.offset < below.offset && t.r.isSafe(done) && !t.isRenumbered {
			t.fail("keeps-trim", "%s begins at %v, but was trimmed below %v", p.name, first, below)
		}
	}
	t.checkRemoval(p, place{first.queue, first.offset - 1})
}

// checkRemoval checks that a node had a reason to remove a message.
func (t *topic) checkRemoval(p *process, last place) {
	keepsAll := !t.r.limits.isSet || t.r.hasArchive()
	if last.offset >= 0 && !t.mayBeGone(last) && !t.trimsConsumed && keepsAll {
		t.fail("keeps-messages", "%s has removed %v", p.name, last)
	}
}

// checkPlaces checks that no queue ends before a message that a client has seen.
func (t *topic) checkPlaces() {
	for at, s := range t.seen {
		if at.offset >= t.bounds[at.queue].end && t.r.isSafe(s.at) {
			t.fail("keeps-place", "%v had %s, but the queue ends at %d", at, s.id, t.bounds[at.queue].end)
		}
	}
}

// checkLosses checks that a node has reported it if acknowledged messages were lost. A node cannot know what its disk
// has lost.
func (t *topic) checkLosses() {
	acknowledged := t.acknowledged
	t.acknowledged = nil
	if round := &t.r.round; round.isLossReported || round.damaged != nil || t.isRenumbered {
		return
	}
	for _, m := range acknowledged {
		if id, ok := t.safe(m.place); ok && id != m.id || m.offset >= t.bounds[m.queue].end {
			t.fail("reports-loss", "%s at %v was acknowledged and is lost, but no node has the fault", m.id, m.place)
		}
	}
}

// checkOnce checks that no message is stored twice, and that the awaited ones have arrived.
func (t *topic) checkOnce() {
	counts := t.counts()
	for _, id := range sortedKeys(counts) {
		if counts[id] > 1 && !t.r.mayRepeat[id] {
			t.fail("once", "%s is stored %d times", id, counts[id])
		}
	}
	if missing := t.missing(counts); len(missing) > t.unknown() {
		t.fail("arrives", "%v never arrived; %d messages were removed unseen", missing, t.unknown())
	}
}

// missing returns the awaited messages that no client has seen.
func (t *topic) missing(counts map[string]int) []string {
	missing := maps.Clone(t.awaited)
	maps.DeleteFunc(missing, func(id string, at time.Time) bool { return counts[id] > 0 || !t.r.isSafe(at) })
	return sortedKeys(missing)
}

// checkDeliveries checks that the group has got each message, or a report of its loss.
func (g *reader) checkDeliveries() {
	rule := "no-skip"
	if g.hasReturned {
		rule, g.hasReturned = "skips-after-former-master", false
	}
	for queue, b := range g.bounds {
		for offset := g.maySkip[queue]; offset < b.end; offset++ {
			at := place{int32(queue), offset}
			_, hasGot := g.gotAt[at]
			id, isKnown := g.safe(at)
			if isKnown {
				_, hasGot = g.got[placed{at, id}]
			}
			if g.rejects != nil && (!isKnown || g.rejects(id)) {
				continue
			}
			isGone := offset < b.first && (g.mayBeGone(at) || g.r.limits.removesUnread)
			switch {
			case hasGot, g.reported[at], isGone && (g.isWorkQueue || g.isRenumbered):
			case g.isWorkQueue && g.r.limits.removesUnread && g.mayHaveLeftOnlyOrdinary(at):
			default:
				g.fail(rule, "%s has never got %q at %v, and no report", g.group, id, at)
			}
		}
	}
}
