package retention

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/store/readers"
)

// A group counts for Limits.TrimConsumed from its first pull on. So one pull from a console stops the trims of a topic
// for good, and the operator would see only a growing log. A warning therefore names each group that keeps messages
// which another group has consumed, and that no check has seen move.

// idlerPatience is the time between two warnings about a group. A group that may have committed before the first check
// gets the same time to commit again.
const idlerPatience = time.Hour

type topicGroup struct{ topic, group string }

// idler is what the checks have seen of a group.
type idler struct {
	offsets map[int32]int64 // at the last check, by queue id; nil once the group has moved
	warnAt  time.Time
}

// warnOfIdlers compares the groups with the last check, and forgets those that are gone.
func (r *run) warnOfIdlers(ctx context.Context, byTopic map[string][]slowest, list readers.List) error {
	present := map[topicGroup]idler{}
	for topic, queues := range byTopic {
		if len(queues) == 0 {
			continue
		}
		unmoved := map[string]map[int32]int64{} // the offsets, by group and queue id
		for _, p := range list[topic].Listed() {
			key := topicGroup{topic, p.Group}
			if last, isKnown := r.idlers[key]; isKnown && last.offsets == nil {
				present[key] = last
			} else if unmoved[p.Group] == nil {
				unmoved[p.Group] = map[int32]int64{p.QueueID: p.Offset}
			} else if other, hasOther := unmoved[p.Group][p.QueueID]; !hasOther || p.Offset < other {
				unmoved[p.Group][p.QueueID] = p.Offset
			}
		}
		for _, group := range slices.Sorted(maps.Keys(unmoved)) {
			key := topicGroup{topic, group}
			err := r.options.Host.WhileOpen(func() error {
				present[key] = r.checkIdler(ctx, key, unmoved[group], queues)
				return ctx.Err()
			})
			if err != nil {
				return err
			}
		}
	}
	r.idlers = present
	return nil
}

// checkIdler returns the next state of a group that has not moved so far, and warns of it if that is due. It is called
// within Host.WhileOpen.
func (r *run) checkIdler(ctx context.Context, key topicGroup, offsets map[int32]int64, queues []slowest) idler {
	last, isKnown := r.idlers[key]
	next, now := idler{offsets, last.warnAt}, time.Now()
	var kept int64 // messages that another group has consumed
	for _, s := range queues {
		offset := offsets[s.queue.ID()]
		if offset == readers.Never || s.highest == 0 {
			continue
		}
		b, err := s.queue.Beginning(ctx)
		if err != nil { // collect reports that
			continue
		}
		// A first pull gives the group the beginning of its queue as its offset, which is no commit.
		if isKnown && offset != last.offsets[s.queue.ID()] && offset > b.First {
			return idler{}
		}
		// Before a restart, a trim may have followed the group's last commit.
		if mayHaveCommitted := offset > b.First || r.idlers == nil && offset > 0; !isKnown && mayHaveCommitted {
			next.warnAt = now.Add(idlerPatience)
		}
		if offset == s.consumed {
			kept += max(s.highest-max(offset, b.First), 0)
		}
	}
	if kept > 0 && !now.Before(next.warnAt) {
		r.options.Logger.Warn("group holds back trims and has never committed; delete it if it has no consumer",
			"group", key.group, "topic", key.topic, "messages", kept)
		next.warnAt = now.Add(idlerPatience)
	}
	return next
}
