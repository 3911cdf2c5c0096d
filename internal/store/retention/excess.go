package retention

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/internal/store/view"
	"github.com/warmlog/warmlog/internal/store/work"
)

// A master trims the oldest messages of each queue that exceeds the [Size] of its topic. One record has the points of
// many queues, and nothing waits for the disk. Readers do not wait for that record if they know the number of messages:
// see trim.Counts.

// whyExcess is the reason for these trims.
const whyExcess = "more messages or bytes than the topic allows"

// excess is the messages of a queue between two offsets, which exceed its size.
type excess struct {
	queue    view.Queue
	from, to int64
	point    trim.Point
}

// trimExcess raises the trim points of a master's queues past the messages that exceed their size.
func (r *run) trimExcess(ctx context.Context) error {
	o := &r.options
	term := o.Trimmer.Term()
	mayAppend := o.Host.MayRoll() || o.Trimmer.HasFullSlave()
	if len(r.origin.topics.Sizes) == 0 || !mayAppend || !r.areAgesKnown() {
		return nil
	}
	o.Dispatcher.CatchUp()
	byOrigin, failure, err := r.findExcess(ctx, term)
	if err != nil {
		return err
	}
	if o.Health.RefusesForSpace() || o.Trimmer.HasFullSlave() {
		delete(byOrigin, work.Partial) // a later trim covers them
	}
	for _, origin := range [...]work.Origin{work.Releasing, work.Passing, work.Partial} { // see removeConsumed
		err := r.removeExcess(ctx, term, byOrigin[origin])
		if canWait := origin == work.Partial && errors.Is(err, commitlog.ErrNoSpace); err != nil && !canWait {
			failure = fmt.Errorf("trim queues to their sizes: %w", err)
		}
	}
	return failure
}

// findExcess returns the excess of all queues, by the origin of its trim. unreadable is the error of the last queue
// that cannot be read: the others are still trimmed.
func (r *run) findExcess(ctx context.Context, term int64) (byOrigin map[work.Origin][]excess, unreadable, err error) {
	o := &r.options
	byOrigin = map[work.Origin][]excess{}
	for q := range o.Queues.Each {
		size, isLimited := r.origin.topics.Sizes[q.Topic()]
		if !isLimited || r.meters.isWithin(q, size) {
			continue
		}
		err := o.Host.WhileOpen(func() error {
			e, ok, err := r.excessOf(ctx, q, size)
			if err != nil {
				unreadable = fmt.Errorf("trim %s to its size: %w", q, err)
			}
			if !ok {
				return ctx.Err()
			}
			if origin, isNew := o.Trimmer.OriginOf(ctx, term, e.point, e.to); isNew {
				byOrigin[origin] = append(byOrigin[origin], e)
			}
			return ctx.Err()
		})
		if err != nil {
			return nil, nil, err
		}
	}
	return byOrigin, unreadable, nil
}

// excessOf returns the excess of a queue. ok is false if it has none.
func (r *run) excessOf(ctx context.Context, q view.Queue, size Size) (e excess, ok bool, err error) {
	began := q.Generation()
	m := r.meters.of(began, size)
	first, end, err := m.measure(ctx, q)
	if err != nil {
		return e, false, err
	}
	b, err := q.Beginning(ctx)
	if err != nil {
		return e, false, err
	}
	if first <= b.Shown {
		m.fitsUpTo = end
		return e, false, nil
	}
	point, ok, err := q.PointAt(ctx, first)
	return excess{q, b.First, first, point}, ok && !began.Ended(), err
}

// removeExcess trims some queues, and reports the messages that groups have not read.
func (r *run) removeExcess(ctx context.Context, term int64, all []excess) error {
	if len(all) == 0 {
		return nil
	}
	o := &r.options
	topics := map[string]bool{}
	for _, e := range all {
		topics[e.queue.Topic()] = true
	}
	readers, _, err := r.listReaders(ctx, func(topic string) bool { return topics[topic] })
	if err != nil {
		return err
	}
	if report := r.describeExcess(all, readers); len(report.Unread) > 0 {
		if err := r.notify(o.UnreadExpiring, report); err != nil {
			return err
		}
	}
	if err := cmp.Or(r.saveBeforeTrim(ctx, pointsOfExcess(all)), r.updateAges()); err != nil {
		return err
	}
	var wait func(context.Context) error
	err = o.Host.WhileOpen(func() (err error) {
		before, now := r.origin.topics.Sizes, r.topics.Load().Sizes
		all = slices.DeleteFunc(all, func(e excess) bool { return now[e.point.Topic] != before[e.point.Topic] })
		if len(all) > 0 && r.areAgesKnown() && !r.isOutdated(term) {
			wait, err = o.Trimmer.AppendPoints(ctx, term, pointsOfExcess(all))
		}
		return err
	})
	if wait == nil {
		return err
	}
	report := r.describeExcess(all, readers)
	r.warnUnread(&report)
	if err = r.awaitPoints(ctx, term, wait); len(report.Unread) > 0 {
		err = cmp.Or(r.notify(o.UnreadExpired, report), err)
	}
	return err
}

// describeExcess returns the report of the messages that some readers lose.
func (r *run) describeExcess(all []excess, readers []reader) Expired {
	report := Expired{File: r.options.Paths.CommitLog(), Why: whyExcess}
	byQueue := make(map[view.Queue]excess, len(all))
	for _, e := range all {
		byQueue[e.queue] = e
	}
	for _, one := range readers {
		e := byQueue[one.queue]
		if n := e.to - max(one.next, e.from); n > 0 {
			report.Unread = append(report.Unread, Unread{one.group, e.point.Topic, e.point.QueueID, n})
		}
	}
	sortUnread(report.Unread)
	return report
}

func pointsOfExcess(all []excess) []trim.Point {
	points := make([]trim.Point, len(all))
	for i, e := range all {
		points[i] = e.point
	}
	return points
}
