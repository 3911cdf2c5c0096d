package retention

import (
	"context"
	"fmt"
	"slices"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/store/readers"
	"github.com/warmlog/warmlog/internal/store/view"
	"github.com/warmlog/warmlog/internal/store/work"
)

// slowest is how far all groups of a queue have come. The offsets are queue offsets.
type slowest struct {
	queue view.Queue
	// generation was taken before the offsets were read. They do not count once it has ended.
	generation *generation.Generation
	// consumed is the lowest offset of a group, or readers.Never. saved is the same without the acknowledgements that
	// the journal has in memory only. After a crash their messages are repeated, and must still be there.
	consumed, saved int64
	highest         int64 // offset of a group that reads the queue
}

// count takes the offsets from the readers of the queue's topic.
func (s *slowest) count(topic *readers.Topic) {
	s.consumed, s.saved = readers.Never, readers.Never
	for r := range topic.Of(s.queue.ID()) {
		if r.Offset != readers.Never {
			s.consumed, s.saved = min(s.consumed, r.Offset), min(s.saved, r.Offset-r.Unsaved)
			s.highest = max(s.highest, r.Offset)
		}
		if r.IsImplied { // all further readers have the same offset
			break
		}
	}
}

// findRemoval returns the messages before the first one that a group needs. ok is false if there are none, or if an
// offset cannot be trusted. A group beyond the end has read another queue of this name, or another log.
func (s *slowest) findRemoval(ctx context.Context, q view.Queue) (_ removal, ok bool, _ error) {
	end, err := q.End(ctx)
	if err != nil || s.highest > end {
		return removal{}, false, err
	}
	return removalBelow(ctx, q, s.generation, s.saved)
}

// findSlowest returns the queues of Limits.TrimConsumed in which all groups have consumed a message. It returns none
// while a group may be unknown.
func (r *run) findSlowest(ctx context.Context) ([]slowest, error) {
	o := &r.options
	o.Dispatcher.CatchUp()
	byTopic := map[string][]slowest{}
	for _, topic := range r.applied.TrimConsumed {
		byTopic[topic] = r.listQueues(topic)
	}
	// This follows the list, so that the offsets of a node include each deletion before the generations in it.
	if o.Progress != nil && !o.Progress.AreGroupsKnown(ctx) {
		return nil, nil
	}
	positions, known, err := r.findWorkQueues(ctx)
	if err != nil || !known {
		return nil, err
	}
	list, err := r.askReaders(namesOf(byTopic), positions)
	if err != nil {
		return nil, err
	}
	var all []slowest
	for topic, queues := range byTopic {
		for i := range queues {
			s := &queues[i]
			s.count(list[topic])
			if s.consumed > 0 && s.consumed != readers.Never && s.generation != nil {
				all = append(all, *s)
			}
		}
	}
	return all, r.warnOfIdlers(ctx, byTopic, list)
}

// namesOf returns the names of some queues, which are sorted by id. It adds queue 0 to each topic: a group may have
// announced itself there before the topic had a message.
func namesOf(byTopic map[string][]slowest) (names []consumequeue.Named) {
	for topic, queues := range byTopic {
		names = slices.Grow(names, len(queues)+1)
		if len(queues) > 0 && queues[0].queue.ID() != 0 {
			names = append(names, consumequeue.Named{Topic: topic})
		}
		for _, s := range queues {
			names = append(names, s.queue.Name())
		}
	}
	return names
}

// listQueues returns the queues of a topic, without any group yet.
func (r *run) listQueues(topic string) []slowest {
	ids := r.options.Queues.IDs(topic)
	all := make([]slowest, 0, len(ids))
	for _, id := range ids {
		if q, ok := r.options.Queues.Find(topic, id); ok {
			all = append(all, slowest{queue: q, generation: q.Generation()})
		}
	}
	return all
}

// findWorkQueues returns the positions of the groups in the journal, and whether it has no other ones.
func (r *run) findWorkQueues(ctx context.Context) (positions []work.Position, known bool, err error) {
	if positions, known, err = r.inspectGroups(ctx); err != nil {
		return nil, false, fmt.Errorf("read the positions of groups: %w", err)
	}
	if !known {
		var j journal
		if err := r.readKeepPoint(ctx, &j); err != nil {
			return nil, false, err
		}
		known = !j.mayHaveGroups()
	}
	if !known && !r.awaitsScheduler {
		r.options.Logger.Info("consumed messages stay until a scheduler is open; the store may have work queues")
	}
	r.awaitsScheduler = !known
	return positions, known, nil
}
