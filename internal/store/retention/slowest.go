package retention

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/store/view"
	"github.com/warmlog/warmlog/internal/store/work"
)

// neverReads is the offset of a group in a queue that it does not read.
const neverReads = math.MaxInt64

// slowest is how far all groups of a queue have come. The offsets are queue offsets.
type slowest struct {
	queue view.Queue
	// generation was taken before the offsets were read. They do not count once it has ended.
	generation *generation.Generation
	// consumed is the lowest offset of a group, or neverReads. saved is the same without the acknowledgements that the
	// journal has in memory only. After a crash their messages are repeated, and must still be there.
	consumed, saved int64
	highest         int64 // offset of a group that reads the queue
}

// add counts a group.
func (s *slowest) add(p work.Position) {
	if p.Offset != neverReads {
		s.consumed, s.saved = min(s.consumed, p.Offset), min(s.saved, p.Offset-p.Unsaved)
		s.highest = max(s.highest, p.Offset)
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
	workQueues := map[string][]work.Position{}
	for _, p := range positions {
		workQueues[p.Topic] = append(workQueues[p.Topic], p)
	}
	var all []slowest
	var counted []countedTopic
	err = r.callUser(func() {
		for _, topic := range r.applied.TrimConsumed {
			queues := byTopic[topic]
			delete(byTopic, topic) // it may be listed twice
			counted = append(counted, countedTopic{topic, queues, r.countGroups(queues, workQueues[topic])})
			for _, s := range queues {
				if s.consumed > 0 && s.consumed != neverReads && s.generation != nil {
					all = append(all, s)
				}
			}
		}
	})
	if err != nil {
		return nil, err
	}
	return all, r.warnOfIdlers(ctx, counted)
}

// listQueues returns the queues of a topic, without any group yet.
func (r *run) listQueues(topic string) []slowest {
	ids := r.options.Queues.IDs(topic)
	all := make([]slowest, 0, len(ids))
	for _, id := range ids {
		if q, ok := r.options.Queues.Find(topic, id); ok {
			all = append(all, slowest{queue: q, generation: q.Generation(), consumed: neverReads, saved: neverReads})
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

// countGroups adds all groups of a topic to its queues, and returns their positions. Each source has its own names:
// unlike in mergeReaders, a group of Readers hides no work queue.
func (r *run) countGroups(queues []slowest, workQueues []work.Position) []work.Position {
	if len(queues) == 0 {
		return nil
	}
	named, atNode := askReaders(r.applied.Readers, queues), askReaders(r.options.NodeGroups, queues)
	addGroups(queues, workQueues)
	addGroups(queues, named)
	addGroups(queues, atNode)
	return slices.Concat(workQueues, named, atNode)
}

// askReaders returns the groups that a function names in the queues of a topic, which are sorted by id. It always asks
// for queue 0: a group may have announced itself there before the topic had a message.
func askReaders(readers ReadersFunc, queues []slowest) (all []work.Position) {
	ask := func(id int32) {
		for group, next := range groupsOf(readers, queues[0].queue.Topic(), id) {
			all = append(all, work.Position{Group: group, QueueID: id, Offset: next})
		}
	}
	if queues[0].queue.ID() != 0 {
		ask(0)
	}
	for _, s := range queues {
		ask(s.queue.ID())
	}
	return all
}

// addGroups adds some groups to the queues of their topic, which are sorted by id. Where a group has no position, it
// has read nothing.
func addGroups(queues []slowest, positions []work.Position) {
	slices.SortFunc(positions, func(a, b work.Position) int { return cmp.Compare(a.QueueID, b.QueueID) })
	lastQueue := map[string]int{} // by group: the index of the last queue in which it was counted
	for _, p := range positions {
		lastQueue[p.Group] = -1
	}
	for i := range queues {
		id, groups := queues[i].queue.ID(), 0
		for ; len(positions) > 0 && positions[0].QueueID <= id; positions = positions[1:] {
			p := positions[0]
			if p.QueueID != id {
				continue
			}
			queues[i].add(p)
			if lastQueue[p.Group] != i {
				lastQueue[p.Group] = i
				groups++
			}
		}
		if groups < len(lastQueue) {
			queues[i].add(work.Position{})
		}
	}
}
