package retention

import (
	"context"
	"fmt"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/store/work"
)

// A master trims each queue of Limits.TrimConsumed up to its slowest group, which slowest.go finds. No group loses a
// message by that, so nothing is reported. Neither clock nor ages take part. fence.go covers the groups that arrive or
// go back during a check.

// maxCounts limits how often a run counts the groups, if setbacks keep its trims from passing the fence.
const maxCounts = 3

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
	found := r.newRemovals(nil)
	if len(r.applied.TrimConsumed) == 0 || !r.mayTrim() {
		return false, nil
	}
	end := r.fence.begin(found.term)
	defer end()
	all, err := r.findSavedSlowest(ctx)
	if err != nil {
		return false, fmt.Errorf("find the consumed messages: %w", err)
	}
	for _, s := range all {
		if err := r.collect(ctx, found, s.queue, s.findRemoval); err != nil {
			return false, err
		}
	}
	err = r.remove(ctx, found, func(all []removal, write func([]removal) error) error {
		passed := r.fence.pass(found.term, all)
		isFenced = isFenced || len(passed) < len(all)
		err := write(passed)
		r.fence.settle(err == nil)
		return err
	})
	return isFenced, err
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
			return ctx.Err() // collect reports a queue that cannot be read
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
