package retention

import (
	"context"
	"errors"
	"time"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/internal/store/work"
)

// A message can exceed its age before its segment can go. The master then removes it by a trim record.

// ownAge returns the age of a topic that has one of its own, or 0.
func (r *run) ownAge(topic string) time.Duration { return r.applied.TopicMaxAge[topic] }

// expireOthers is expireQueues for the topics without an age of their own. A trim record removes messages at all nodes,
// so it waits until they also exceed the ages of the sources.
func (r *run) expireOthers(ctx context.Context) error {
	age := r.options.Queues.Sources().LongestAge(r.applied.MaxAge)
	return r.expireQueues(ctx, func(topic string) time.Duration {
		if _, hasOwn := r.applied.TopicMaxAge[topic]; hasOwn {
			return 0
		}
		return age
	})
}

// expireQueues raises the trim points of a master's queues past the messages that exceed their age. ageOf returns that
// of a topic, or 0 for no limit.
func (r *run) expireQueues(ctx context.Context, ageOf func(topic string) time.Duration) error {
	o := &r.options
	// Until the last records are visible, their points would be found again.
	isUnconfirmed := o.Log.Max() < r.pointsEnd && r.pointsEnd <= o.Appender.End()
	if !r.agesApply || isUnconfirmed || !o.Host.MayRoll() {
		return nil
	}
	found := r.newRemovals(r.explainExpiry)
	found.isDue = true
	o.Dispatcher.CatchUp()
	found.byOrigin[work.Passing] = r.unwritten.owed(found.term, o.Log.Min())
	searches := map[time.Duration]*expirySearch{}
	for q := range o.Queues.Each {
		age := ageOf(q.Topic())
		if age == 0 || trim.IsSystemTopic(q.Topic()) {
			continue
		}
		if searches[age] == nil {
			err := o.Host.WhileOpen(func() error {
				searches[age] = r.searchFor(age)
				return nil
			})
			if err != nil {
				return err
			}
		}
		search := searches[age]
		search.queue, search.isOrdered = q, o.Dispatcher.Disorder() == 0
		if !search.isOldBelow && search.rulesOut(q.Generation()) {
			continue
		}
		if err := r.collect(ctx, found, q, search.find); err != nil {
			return err
		}
	}
	return r.remove(ctx, found, func(all []removal, write func([]removal) error) error {
		r.doubtMu.Lock()
		defer r.doubtMu.Unlock()
		if r.areAgesOutdated() {
			return nil
		}
		err := write(all)
		r.pointsEnd, r.unwritten = o.Appender.End(), unwritten{}
		if errors.Is(err, commitlog.ErrNoSpace) && o.Host.HasReplicas() {
			r.unwritten = unwritten{term: found.term, points: pointsOf(all), logMin: o.Log.Min()}
		}
		return err
	})
}

// searchFor returns the part of a search that all queues with an age share. It is called within Host.WhileOpen.
func (r *run) searchFor(age time.Duration) *expirySearch {
	o := &r.options
	s := &expirySearch{heads: r.heads, clock: r.clock, maxAge: age, logMin: o.Log.Min()}
	s.before = r.clock.Now - age.Milliseconds()
	// The messages that only other nodes have are at least as old as the beginning of this log.
	s.isOldBelow = len(o.Queues.Sources().Older()) > 0 && r.clock.IsOlder(s.logMin, s.before)
	return s
}

// explainExpiry is the [explainFunc] of ages.
func (r *run) explainExpiry(last removal) Expired {
	e := Expired{Why: whyOlder(last.age)}
	if seg := r.options.Log.Segment(last.Physical - 1); seg != nil {
		e.File = seg.Path()
	}
	return e
}

// unwritten are trim points that have found no disk space. The master then deletes their segments without them, and its
// queues no longer lead to these points. Slaves would go on showing the messages.
type unwritten struct {
	term   int64
	points []trim.Point
	logMin int64 // the beginning of the log at the attempt
}

// owed returns the points as far as the log has been deleted since. logMin is its present beginning. The
// removals have no messages, because those were reported with their segments.
func (u unwritten) owed(term, logMin int64) (all []removal) {
	if term != u.term {
		return nil
	}
	for _, p := range u.points {
		if p.Physical <= logMin || logMin > u.logMin {
			p.Physical = min(p.Physical, logMin)
			all = append(all, removal{Point: p})
		}
	}
	return all
}
