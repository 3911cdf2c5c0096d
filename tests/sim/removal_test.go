//go:build linux

package sim_test

import (
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/store/parts"
)

// A node may remove a message only for a trim, a deletion or a limit. This file has the rule "keeps-messages".

// warrant tells whether there was a reason for a removal. The largest of several warrants counts.
type warrant int

const (
	unwarranted warrant = iota
	possible            // a fault hides the answer, so the check is excused
	warranted
)

func warrantOf(isCertain, isPossible bool) warrant {
	switch {
	case isCertain:
		return warranted
	case isPossible:
		return possible
	}
	return unwarranted
}

// removal returns the warrant that a trim, a deletion or an age gives all nodes to remove a message.
func (t *topic) removal(at place) warrant {
	return max(t.intendedRemoval(at), t.r.archive.mistake(t, at))
}

// intendedRemoval is removal without a wrong age of the archive.
func (t *topic) intendedRemoval(at place) warrant {
	if at.offset < t.trimAsked[at.queue] || t.isRenumbered {
		return warranted
	}
	w := t.r.archive.lack(t, at)
	if t.expires != nil {
		w = max(w, t.expires(at))
	}
	return max(w, warrantOf(false, t.mayBeConsumedElsewhere(at)))
}

// mayBeConsumedElsewhere reports whether the archive may have a trim by TrimConsumed from a master whose records the
// group has lost. A group that has got the message at that master then misses it at the next one.
func (t *topic) mayBeConsumedElsewhere(at place) bool {
	lacksIt := func(g *reader) bool { return g.gotAt[at].IsZero() }
	return t.trimsConsumed && t.r.hasArchive() && !slices.ContainsFunc(t.readers, lacksIt) &&
		t.r.wasWeak(period{from: t.r.began})
}

// mayBeGone reports whether a trim, a deletion or an age may have removed a message that a group has not read.
func (t *topic) mayBeGone(at place) bool { return t.removal(at) != unwarranted }

// removalAt is removal for one node, which also has the limits of its log. With an archive, those remove no message.
func (t *topic) removalAt(p *process, at place) warrant {
	w := t.removal(at)
	if w != warranted && t.r.limits.isSet && !t.r.hasArchive() {
		w = max(w, t.segmentRemoval(p, at))
	}
	if w == unwarranted && !t.r.isSafeAt(p.machine, time.Now()) {
		return possible // the node may have another message at that place
	}
	return w
}

// segmentRemoval returns the warrant of a node to delete the segment with a message. A node that has copied the log of
// another one may lack what the limits of that one have deleted.
func (t *topic) segmentRemoval(p *process, at place) warrant {
	end := t.seen[at].end
	if _, isKnown := t.safe(at); !isKnown || end == 0 {
		return possible
	}
	w := unwarranted
	for _, m := range t.r.machines {
		if end <= parts.Of(p.Store()).Log.Min() && (m == p.machine || p.isRebuilt) {
			w = max(w, t.limitRemoval(m, at, end))
		}
	}
	return w
}

// limitRemoval returns the warrant that the limits of a machine give to delete a record that ends at a physical offset.
func (t *topic) limitRemoval(m *machine, at place, end int64) warrant {
	limit := t.r.limits.own[m]
	var after int64 // the bytes that have followed the record in any log
	for _, g := range t.r.reigns {
		after = max(after, g.end-end)
	}
	switch {
	case limit.MaxBytes > 0:
		return warrantOf(after >= limit.MaxBytes, false)
	case limit.MaxAge > 0:
		return t.hasReached(at, limit.MaxAge, time.Now())
	case limit.DeleteAbove > 0:
		// A few large segments fill the disk by themselves.
		return warrantOf(m.wasFull(t.r.born[t.seen[at].id]), t.r.segment == largeSegment && after > largeSegment)
	}
	return unwarranted
}

// checkRemoval checks that a node had a reason to remove a message. The rules of the groups cover TrimConsumed.
func (t *topic) checkRemoval(p *process, last place) {
	if last.offset < 0 || t.trimsConsumed || t.isRenumbered {
		return
	}
	if w := t.removalAt(p, last); t.r.judges("keeps-messages", w == possible) && w == unwarranted {
		t.fail("keeps-messages", "%s has removed %v", p.name, last)
	}
}
