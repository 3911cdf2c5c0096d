package retention

import (
	"context"
	"slices"

	"github.com/warmlog/warmlog/internal/store/view"
)

// A master trims the oldest messages of each queue that exceeds the [Size] of its topic. One record has the points of
// many queues, and nothing waits for the disk. Readers do not wait for that record if they know the number of messages:
// see trim.Counts.

// whyExcess is the reason for these trims.
const whyExcess = "more messages or bytes than the topic allows"

// trimExcess raises the trim points of a master's queues past the messages that exceed their size.
func (r *run) trimExcess(ctx context.Context) error {
	o, sizes := &r.options, r.origin.topics.Sizes
	found := r.newRemovals(func(removal) Expired { return Expired{File: o.Paths.CommitLog(), Why: whyExcess} })
	if len(sizes) == 0 || !r.mayTrim() || !r.areAgesKnown() {
		return nil
	}
	o.Dispatcher.CatchUp()
	for q := range o.Queues.Each {
		if size, isLimited := sizes[q.Topic()]; !isLimited || r.meters.isWithin(q, size) {
			continue
		}
		if err := r.collect(ctx, found, q, r.findExcess); err != nil {
			return err
		}
	}
	return r.remove(ctx, found, func(all []removal, write func([]removal) error) error {
		now := r.topics.Load().Sizes
		if !r.areAgesKnown() { // the sizes come from the same catalogue
			return nil
		}
		return write(slices.DeleteFunc(all, func(one removal) bool { return now[one.Topic] != sizes[one.Topic] }))
	})
}

// findExcess is the [findFunc] of sizes.
func (r *run) findExcess(ctx context.Context, q view.Queue) (removal, bool, error) {
	began := q.Generation()
	m := r.meters.of(began, r.origin.topics.Sizes[q.Topic()])
	first, end, err := m.measure(ctx, q)
	if err != nil {
		return removal{}, false, err
	}
	one, ok, err := removalBelow(ctx, q, began, first)
	if !ok && err == nil {
		m.fitsUpTo = end
	}
	one.isHidden = m.size.Messages > 0 && first <= end-m.size.Messages
	return one, ok, err
}
