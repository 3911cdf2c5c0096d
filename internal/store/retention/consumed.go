package retention

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/internal/store/work"
)

// A master trims each queue of Limits.TrimConsumed up to its slowest group, which slowest.go finds. No group loses a
// message by that, so nothing is reported. Neither clock nor ages take part. fence.go covers the groups that arrive or
// go back during a check.

// maxCounts limits how often a run counts the groups, if setbacks keep its trims from passing the fence.
const maxCounts = 3

// consumedTrim is the trim of a queue up to its slowest group.
type consumedTrim struct {
	trim.Point
	cut cut
}

// consumedTrims are the trims of a check, by their origin.
type consumedTrims map[work.Origin][]consumedTrim

// trimConsumed raises the trim points of a master's queues past the messages that all their groups have consumed.
func (r *run) trimConsumed(ctx context.Context) error {
	for count := 1; ; count++ {
		isFenced, err := r.countAndTrim(ctx)
		if err != nil || !isFenced || count == maxCounts {
			return err
		}
	}
}

// countAndTrim is one attempt of trimConsumed. It reports whether the fence has stopped a trim.
func (r *run) countAndTrim(ctx context.Context) (isFenced bool, err error) {
	o := &r.options
	term := o.Trimmer.Term()
	mayAppend := o.Host.MayRoll() || o.Trimmer.HasFullSlave()
	if len(r.applied.TrimConsumed) == 0 || !mayAppend {
		return false, nil
	}
	end := r.fence.begin(term)
	defer end()
	all, err := r.findSavedSlowest(ctx)
	if err != nil {
		return false, fmt.Errorf("find the consumed messages: %w", err)
	}
	byOrigin, unreadable, err := r.findConsumed(ctx, term, all)
	if err != nil {
		return false, err
	}
	if isFenced, err = r.removeConsumed(ctx, term, byOrigin); err != nil {
		return false, fmt.Errorf("trim consumed messages: %w", err)
	}
	return isFenced, unreadable
}

// findSavedSlowest is findSlowest that first lets the journal save the progress whose trims would free space. On a full
// disk, the journal alone would wait for up to an hour with that.
func (r *run) findSavedSlowest(ctx context.Context) ([]slowest, error) {
	o := &r.options
	all, err := r.findSlowest(ctx)
	if err != nil {
		return nil, err
	}
	unsaved := map[consumequeue.Named]bool{}
	for _, s := range all {
		if s.saved == s.consumed {
			continue
		}
		err := o.Host.WhileOpen(func() error {
			low, _, err := s.queue.Bounds(ctx)
			exit := o.Work.ExitOf(ctx, s.queue.Topic(), s.queue.ID())
			if err == nil && exit.OriginOfTrim(max(low, s.saved), s.consumed) != work.Partial {
				unsaved[consumequeue.Named{Topic: s.queue.Topic(), ID: s.queue.ID()}] = true
			}
			return ctx.Err() // findConsumed reports a queue that cannot be read
		})
		if err != nil {
			return nil, err
		}
	}
	if len(unsaved) == 0 {
		return all, nil
	}
	if j := o.Work.Journal(); j != nil {
		j.SaveQueues(ctx, unsaved)
	}
	return r.findSlowest(ctx)
}

// findConsumed returns the points that would remove a message, by their origin. unreadable is the error of the last
// queue that cannot be read: the others are still trimmed.
func (r *run) findConsumed(
	ctx context.Context, term int64, all []slowest,
) (byOrigin consumedTrims, unreadable, err error) {
	o := &r.options
	byOrigin = consumedTrims{}
	for _, s := range all {
		err := o.Host.WhileOpen(func() error {
			point, ok, err := s.point(ctx)
			if err != nil {
				unreadable = fmt.Errorf("trim the consumed messages of %s: %w", s.queue, err)
			}
			if !ok {
				return ctx.Err()
			}
			if origin, isNew := o.Trimmer.OriginOf(ctx, term, point, s.saved); isNew {
				byOrigin[origin] = append(byOrigin[origin], consumedTrim{point, cut{s.saved, term, s.generation}})
			}
			return ctx.Err()
		})
		if err != nil {
			return nil, nil, err
		}
	}
	return byOrigin, unreadable, nil
}

// removeConsumed appends the points of each origin on their own, those that free most first. In a common record, one
// point that frees nothing would keep the others from the reserve of a full disk.
func (r *run) removeConsumed(ctx context.Context, term int64, byOrigin consumedTrims) (isFenced bool, _ error) {
	o := &r.options
	if o.Health.RefusesForSpace() || o.Trimmer.HasFullSlave() {
		delete(byOrigin, work.Partial) // a later trim covers them
	}
	var waitForLast func(context.Context) error
	var failure error
	for _, origin := range [...]work.Origin{work.Releasing, work.Passing, work.Partial} {
		if len(byOrigin[origin]) == 0 {
			continue
		}
		wait, fenced, err := r.appendConsumed(ctx, term, byOrigin[origin])
		isFenced = isFenced || fenced > 0
		if wait != nil {
			waitForLast = wait
		}
		if canWait := origin == work.Partial && errors.Is(err, commitlog.ErrNoSpace); !canWait {
			failure = cmp.Or(failure, err)
		}
	}
	if waitForLast == nil {
		return isFenced, failure
	}
	return isFenced, cmp.Or(failure, r.awaitPoints(ctx, term, waitForLast))
}

// appendConsumed is appendPoints for trims that depend on no age. fenced is the number of those that the fence stops.
func (r *run) appendConsumed(
	ctx context.Context, term int64, all []consumedTrim,
) (wait func(context.Context) error, fenced int, err error) {
	o := &r.options
	if err := r.saveBeforeTrim(ctx, pointsOf(all)); err != nil {
		return nil, 0, err
	}
	err = o.Host.WhileOpen(func() (err error) {
		if r.isOutdated(term) {
			return nil
		}
		passed := r.fence.pass(all)
		if fenced = len(all) - len(passed); len(passed) > 0 {
			wait, err = o.Trimmer.AppendPoints(ctx, term, pointsOf(passed))
		}
		r.fence.settle(err == nil)
		return err
	})
	return wait, fenced, err
}

func pointsOf(all []consumedTrim) []trim.Point {
	points := make([]trim.Point, len(all))
	for i, t := range all {
		points[i] = t.Point
	}
	return points
}
