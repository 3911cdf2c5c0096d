//go:build linux

package sim_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/archived"
	"github.com/warmlog/warmlog/node"
)

// archiveEvery selects the seeds with an archive: its multiples.
const archiveEvery = 3

// archiving is the archive of a run.
type archiving struct {
	warmlog.Archive // without Bucket
	r               *run
	objects         bucket
	foreign         bucket             // those of another log or program
	uploads         map[string]*upload // by key, also after the deletion of the object
	roots           bucket             // all that were ever written
	publishedIn     map[*machine]int64 // the epoch of its last head
	// ages has MaxAge for each machine. wrongAge is the one that an operator has set by mistake, until that is undone.
	ages      map[*machine]time.Duration
	wrongAge  time.Duration
	mustSweep bool // the round must end with a clean bucket
	quota     int  // in bytes; see bucketFull
	// isCramped is set from a fault that refuses uploads until the end of its round.
	isCramped bool
}

// withArchive adds the archive to a configuration. It replaces the feature limits.
func (c config) withArchive(plan *rand.Rand) config {
	c.features = slices.DeleteFunc(c.features, func(f feature) bool { return f.name == "limits" })
	c.features = append(c.features, feature{name: "archive", add: addArchive})
	if plan.IntN(4) > 0 {
		c.segment = 32 << 10
	}
	if f := (fault{name: "bucket", strike: (*machine).spoilBucket}); !isOmitted(f.name) {
		c.faults = append(c.faults, f, f)
	}
	return c
}

// addArchive gives the nodes a bucket and small limits. Readers must get all messages, as if there were no limits.
func addArchive(r *run) {
	a := &archiving{
		r: r, objects: bucket{}, foreign: bucket{}, roots: bucket{},
		uploads: map[string]*upload{}, ages: map[*machine]time.Duration{}, publishedIn: map[*machine]int64{},
	}
	a.MaxDelay, a.Grace = pick(r.plan, 2*time.Second, 8*time.Second), pick(r.plan, 2*maxLateness, 4*maxLateness)
	a.MaxAge, a.DeleteUnarchived = pick(r.plan, 0, 0, 0, 0, 40*time.Second), r.plan.IntN(5) == 0
	r.note("the archive has %+v", a.Archive)
	r.archive, r.limits.removesUnread = a, a.MaxAge > 0 || a.DeleteUnarchived
	for _, m := range r.machines {
		small := warmlog.Retention{MaxBytes: r.segment}
		larger := warmlog.Retention{MaxBytes: 3 * r.segment, KeepUnread: !r.limits.removesUnread}
		other := pick(r.plan, warmlog.Retention{}, warmlog.Retention{MaxAge: time.Minute},
			warmlog.Retention{DeleteAbove: 90}, larger)
		m.setLimit(pick(r.plan, small, small, other))
		a.ages[m] = a.MaxAge
	}
	r.configure(func(m *machine, o *node.Options) {
		o.Store.Archive = a.Archive
		o.Store.Archive.Bucket, o.Store.Archive.MaxAge = bucketPath{a.objects, m.process}, a.ages[m]
	})
	r.prepare(a.addForeign)
	r.operation(4*time.Second, func() { oneOf(r.topics...).replay() })
	r.operation(20*time.Second, r.topics[0].beginAtFirst)
	r.operation(30*time.Second, a.flush)
	if r.segment < largeSegment { // else it takes too much memory
		r.operation(20*time.Second, a.checkHeads)
	}
	r.goal(goal{name: "archives", needsSpace: true, check: hasArchived})
	r.rule(a.settle)
	r.rule(func() { r.await(r.running, goal{name: "leaves-to-archive", check: a.hasLeftOldSegments}) })
}

// hasLeftOldSegments returns an error while messages keep a segment at a node with an age, whatever the age of their
// topic is. They arrive no more, so each segment reaches that age, unless a wrong clock has given it a later time.
func (a *archiving) hasLeftOldSegments(p *process) error {
	keeper := p.Store().Stats().KeptBy
	isKept := a.r.limits.own[p.machine].MaxAge > 0 && keeper != "" && keeper != warmlog.JournalTopic
	if isKept && !a.r.hasWrongClocks() {
		return fmt.Errorf("%s keeps the oldest segment", keeper)
	}
	return nil
}

// addForeign puts the objects of another log and of another program into the bucket, once that belongs to this log.
func (a *archiving) addForeign(ctx context.Context, p *process) error {
	if err := p.Store().FlushArchive(ctx); err != nil {
		return err
	}
	c := archived.NewClient(a.foreign, 0)
	defer c.Close()
	root, err := c.Load(ctx, archived.Head{Log: archived.NewID()})
	check(err)
	for range 2 { // no head needs the first root
		d := c.NewDraft(root, 0, 0)
		d.SegmentSize = a.r.segment
		root, err = d.Write(ctx, 1)
		check(err)
	}
	check(c.Publish(ctx, root))
	check(a.foreign.Put(ctx, "data/notes.txt", nil))
	maps.Copy(a.objects, a.foreign)
	return nil
}

// lack returns the warrant that the options of an archive, which may be nil, give for the loss of a message.
func (a *archiving) lack(t *topic, at place) warrant {
	if a == nil {
		return unwarranted
	}
	born := a.r.began // unless clients know the message at that place
	if id, isKnown := t.safe(at); isKnown {
		born = a.r.born[id]
	}
	w := warrantOf(false, a.mayHaveDropped(born))
	if a.MaxAge > 0 {
		w = max(w, t.hasReached(at, a.MaxAge, time.Now()))
	}
	return w
}

// mayHaveDropped reports whether DeleteUnarchived may have taken effect since a time.
func (a *archiving) mayHaveDropped(since time.Time) bool {
	return a.DeleteUnarchived && slices.ContainsFunc(a.r.machines, func(m *machine) bool { return m.wasFull(since) })
}

// replay reads some messages from any offset at any node, and searches for the last one by its time.
func (t *topic) replay() {
	r := t.r
	_ = r.atAnyNode(func(ctx context.Context, p *process) error {
		queue, began := rand.N(t.used), time.Now()
		b, err := t.boundsAt(p.Store(), queue)
		if err != nil || b.end == 0 || p.isDead {
			return err
		}
		t.checkFirstInArchive(p, place{queue, b.first})
		next, stored := rand.N(b.end), int64(0)
		maySkip := next == 0
		for v, err := range p.Store().Messages(ctx, t.name, queue, next) {
			if errors.Is(err, warmlog.ErrGone) {
				maySkip = true
				continue
			}
			if errors.Is(err, warmlog.ErrCorrupt) && !p.isDead && !r.round.hasCorruption {
				t.fail("reads", "%s: %v", p.name, err)
			}
			if err != nil || p.isDead {
				return err
			}
			m := placedOf(v)
			t.noteGrouplessRead(m.place)
			if m.offset > next && !maySkip {
				t.fail("reads", "%s passes from offset %d to %v without a report", p.name, next, m.place)
			}
			maySkip = false
			if t.seeAt(p, v); m.offset > next {
				t.checkFirstInArchive(p, m.place)
			}
			if next, stored = m.offset+1, v.StoreTimestamp(); chance(20) {
				break
			}
		}
		if stored > 0 {
			t.search(ctx, p, place{queue, next - 1}, stored, b.first, began)
		}
		return nil
	})
}

// checkFirstInArchive checks that a node had a reason to remove the message before a place. A slave that starts over
// forgets its archive before it deletes its log, and learns it again from its master.
func (t *topic) checkFirstInArchive(p *process, first place) {
	if !t.r.hasStartedOver(p.name, t.r.round.traceFrom) || t.r.follows(p) == nil {
		t.checkRemoval(p, place{first.queue, first.offset - 1})
	}
}

// search checks that a message lies between the results of the two searches for its store time.
func (t *topic) search(ctx context.Context, p *process, at place, stored, first int64, read time.Time) {
	low, failed := p.Store().OffsetByTime(ctx, t.name, at.queue, stored, consumequeue.Lower)
	high, err := p.Store().OffsetByTime(ctx, t.name, at.queue, stored, consumequeue.Upper)
	if failed != nil || err != nil || p.isDead || t.mayBeGone(at) || t.trimsConsumed {
		return
	}
	// The queues of a node that starts over are empty until it has adopted the numbering of its master.
	isEmptied := high == 0 && t.r.hasStartedOver(p.name, t.r.round.traceFrom)
	isOutside := at.offset < low || at.offset > high && !isEmptied
	isExcused := !t.r.isSafeAt(p.machine, read) || !t.r.isSafeAt(p.machine, time.Now()) ||
		t.isOutOfOrder(at, stored, first)
	if t.r.judges("searches", isExcused) && isOutside {
		t.fail("searches", "%s finds the time of %v from %d to %d", p.name, at, low, high)
	}
}

// isOutOfOrder reports whether a clock that went back has left a message on the wrong side of one with a store time.
// That can mislead a search in the archive. After a large step, it may be a message of another topic, also one that
// precedes the first message of the queue in the same object.
func (t *topic) isOutOfOrder(at place, stored, first int64) bool {
	before := place{at.queue, max(first-1, 0)}
	if _, back := t.r.masterSteps(period{from: t.r.born[t.seen[before].id]}); back > maxLead {
		return true
	}
	for other, otherTime := range t.storeTimes {
		isWrong := other.offset < at.offset && otherTime > stored || other.offset > at.offset && otherTime < stored
		if isWrong && other.queue == at.queue && other.offset >= first {
			_, back := t.r.masterSteps(period{from: t.r.began})
			return back > 0
		}
	}
	return false
}

// beginAtFirst checks that a new group at any node begins with the first message.
func (t *topic) beginAtFirst() {
	var batch getmessage.Batch
	defer batch.Release()
	group := fmt.Sprint("late", time.Since(t.r.began).Milliseconds())
	_ = t.r.atAnyNode(func(ctx context.Context, p *process) error {
		req := node.PullRequest{Topic: t.name, Group: group, Offset: node.Committed, Stay: chance(2), MaxMessages: 1}
		result, err := p.Pull(ctx, req, &batch)
		if err == nil && !p.isDead {
			t.r.log("%s: %s gets %v, and goes on at %d", p.name, group, batch.Status, result.NextOffset)
			t.checkRemoval(p, place{0, result.NextOffset - int64(len(batch.Records())) - 1})
		}
		return err
	})
}

// flush checks that a published head has the visible log when FlushArchive returns.
func (a *archiving) flush() {
	_ = a.r.atMaster(func(ctx context.Context, p *process) error {
		end := p.Status().Replication.Visible
		if err := p.Store().FlushArchive(ctx); err != nil || p.isDead {
			return finalUnlessSlave(err)
		}
		if !a.r.judges("flushes", !a.r.isSafeAt(p.machine, time.Now())) {
			return nil
		}
		s := a.snapshot()
		defer s.Close()
		if !slices.ContainsFunc(s.heads, func(h archived.Published) bool { return h.Root.End >= end }) {
			a.r.abort("flushes", "%s has flushed the archive up to %d, which no head reaches", p.name, end)
		}
		return nil
	})
}
