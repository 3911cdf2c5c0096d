package retention

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/internal/store/view"
)

// A message can exceed its age before its segment can go. The master then removes it by a trim record, in the same
// steps as a segment: find what is old, count the unread messages, and report them around the removal.

// expiredQueues has the physical offsets below which some queues exceed one age.
type expiredQueues map[view.Queue]int64

// ownAge returns the age of a topic that has one of its own, or 0.
func (r *run) ownAge(topic string) time.Duration { return r.applied.TopicMaxAge[topic] }

// storeAge returns MaxAge for a topic without an age of its own, or 0.
func (r *run) storeAge(topic string) time.Duration {
	if _, hasOwn := r.applied.TopicMaxAge[topic]; hasOwn {
		return 0
	}
	return r.applied.MaxAge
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
	term := o.Trimmer.Term()
	o.Dispatcher.CatchUp()
	byAge, unreadable, err := r.findExpired(ctx, ageOf)
	if err != nil {
		return err
	}
	if err := r.removeExpired(ctx, term, byAge); err != nil {
		return fmt.Errorf("expire messages: %w", err)
	}
	return unreadable
}

// findExpired returns the queues with expired messages, by their age. unreadable is the error of the last queue that
// cannot be read: the others still expire.
func (r *run) findExpired(
	ctx context.Context, ageOf func(topic string) time.Duration,
) (byAge map[time.Duration]expiredQueues, unreadable, err error) {
	o := &r.options
	byAge = map[time.Duration]expiredQueues{}
	searches := map[time.Duration]expirySearch{}
	for q := range o.Queues.Each {
		age := ageOf(q.Topic())
		if age == 0 || trim.IsSystemTopic(q.Topic()) {
			continue
		}
		err := o.Host.WhileOpen(func() error {
			search, ok := searches[age]
			if !ok {
				search = r.searchFor(age)
				searches[age] = search
			}
			search.queue, search.isOrdered = q, o.Dispatcher.Disorder() == 0
			point, err := search.find(ctx)
			if err != nil {
				unreadable = fmt.Errorf("expire the messages of %s: %w", q, err)
			} else if point > 0 {
				if byAge[age] == nil {
					byAge[age] = expiredQueues{}
				}
				byAge[age][q] = point
			}
			return ctx.Err()
		})
		if err != nil {
			return nil, nil, err
		}
	}
	return byAge, unreadable, nil
}

// searchFor returns the part of a search that all queues with an age share. It is called within Host.WhileOpen.
func (r *run) searchFor(age time.Duration) expirySearch {
	o := &r.options
	s := expirySearch{heads: r.heads, clock: r.clock, before: r.clock.Now - age.Milliseconds(), logMin: o.Log.Min()}
	// The messages that only other nodes have are at least as old as the beginning of this log.
	s.isOldBelow = len(o.Queues.Sources().Older()) > 0 && r.clock.IsOlder(s.logMin, s.before)
	return s
}

// removeExpired trims expired messages, and reports those that groups have not read.
func (r *run) removeExpired(ctx context.Context, term int64, byAge map[time.Duration]expiredQueues) error {
	points := r.unwritten.owed(term, r.options.Log.Min())
	for _, queues := range byAge {
		for q, physical := range queues {
			points = append(points, trim.Point{Topic: q.Topic(), QueueID: q.ID(), Physical: physical})
		}
	}
	if len(points) == 0 {
		return nil
	}
	reports, err := r.describeExpired(ctx, byAge)
	if err != nil {
		return err
	}
	for _, e := range reports {
		if err := r.notify(r.options.UnreadExpiring, e); err != nil {
			return err
		}
	}
	wait, err := r.appendPoints(ctx, term, points)
	if wait == nil {
		return err
	}
	for _, e := range reports {
		r.warnUnread(&e)
	}
	err = r.awaitPoints(ctx, term, wait)
	for _, e := range reports { // also if the wait has failed: the records are written, and no later run finds them
		err = cmp.Or(r.notify(r.options.UnreadExpired, e), err)
	}
	return err
}

// describeExpired returns a report for each age at which groups lose unread messages.
func (r *run) describeExpired(ctx context.Context, byAge map[time.Duration]expiredQueues) ([]Expired, error) {
	o := &r.options
	ageOf := map[string]time.Duration{}
	for age, queues := range byAge {
		for q := range queues {
			ageOf[q.Topic()] = age
		}
	}
	readers, _, err := r.listReaders(ctx, func(topic string) bool { return ageOf[topic] > 0 })
	if err != nil {
		return nil, err
	}
	var unread []Unread
	err = o.Host.WhileOpen(func() (err error) {
		below := func(q view.Queue) int64 { return byAge[ageOf[q.Topic()]][q] }
		unread, err = countUnread(ctx, readers, firstInGroup, below)
		return err
	})
	if err != nil {
		return nil, err
	}
	unreadByAge := map[time.Duration][]Unread{}
	for _, u := range unread {
		unreadByAge[ageOf[u.Topic]] = append(unreadByAge[ageOf[u.Topic]], u)
	}
	var reports []Expired
	for _, age := range slices.Sorted(maps.Keys(unreadByAge)) {
		e := Expired{Why: whyOlder(age), Unread: unreadByAge[age]}
		if seg := o.Log.Segment(slices.Max(slices.Collect(maps.Values(byAge[age]))) - 1); seg != nil {
			e.File = seg.Path() // for the warning
		}
		reports = append(reports, e)
	}
	return reports, nil
}

// appendPoints appends trim records. wait is nil if they were not appended, which is no error if the run is outdated.
func (r *run) appendPoints(
	ctx context.Context, term int64, points []trim.Point,
) (wait func(context.Context) error, err error) {
	o := &r.options
	if err := r.saveBeforeTrim(ctx, points); err != nil {
		return nil, err
	}
	if err := r.updateAges(); err != nil {
		return nil, err
	}
	err = o.Host.WhileOpen(func() (err error) {
		r.doubtMu.Lock()
		defer r.doubtMu.Unlock()
		if r.areAgesOutdated() || r.isOutdated(term) {
			return nil
		}
		wait, err = o.Trimmer.AppendPoints(ctx, term, points)
		r.pointsEnd, r.unwritten = o.Appender.End(), unwritten{}
		if errors.Is(err, commitlog.ErrNoSpace) && o.Host.HasReplicas() {
			r.unwritten = unwritten{term: term, points: points, logMin: o.Log.Min()}
		}
		return err
	})
	return wait, err
}

// isOutdated reports whether the limits or the role have changed since points were found. It is called within
// Host.WhileOpen.
func (r *run) isOutdated(term int64) bool {
	return r.isReconfigured() || term != r.options.Trimmer.Term()
}

// awaitPoints dispatches appended trim records, if the slaves keep up.
func (r *run) awaitPoints(ctx context.Context, term int64, wait func(context.Context) error) error {
	o := &r.options
	if err := wait(ctx); err != nil && term == o.Trimmer.Term() {
		return err
	}
	return o.Host.WhileOpen(func() error {
		o.Dispatcher.CatchUp()
		return nil
	})
}

// unwritten are trim points that have found no disk space. The master then deletes their segments without them, and its
// queues no longer lead to these points. Slaves would go on showing the messages.
type unwritten struct {
	term   int64
	points []trim.Point
	logMin int64 // the beginning of the log at the attempt
}

// owed returns the points as far as the log has been deleted since. logMin is its present beginning.
func (u unwritten) owed(term, logMin int64) (points []trim.Point) {
	if term != u.term {
		return nil
	}
	for _, p := range u.points {
		if p.Physical <= logMin || logMin > u.logMin {
			p.Physical = min(p.Physical, logMin)
			points = append(points, p)
		}
	}
	return points
}
