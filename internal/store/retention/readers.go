package retention

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/internal/store/work"
)

// Unread is the number of messages of a queue that a consumer group has not read in a segment.
type Unread struct {
	Group    string
	Topic    string
	QueueID  int32
	Messages int64
}

// describeUnread describes the first group of a list that is not empty.
func describeUnread(all []Unread) string {
	u := all[0]
	text := fmt.Sprintf("group %s has %d unread messages of %s/%d in it", u.Group, u.Messages, u.Topic, u.QueueID)
	if more := len(all) - 1; more > 0 {
		text += fmt.Sprintf(", and %d more", more)
	}
	return text
}

// reader is a consumer group in a queue.
type reader struct {
	queue *consumequeue.Queue
	group string
	next  int64 // queue offset
}

// groupOffsets are the next offsets in the queues of one topic, by group and queue id.
type groupOffsets map[string]map[int32]int64

// topicOffsets are the offsets of all groups, by topic.
type topicOffsets map[string]groupOffsets

func (all topicOffsets) set(p work.Position) {
	if all[p.Topic] == nil {
		all[p.Topic] = groupOffsets{}
	}
	if all[p.Topic][p.Group] == nil {
		all[p.Topic][p.Group] = map[int32]int64{}
	}
	all[p.Topic][p.Group][p.QueueID] = p.Offset
}

// listReaders returns the results of Limits.Readers, and the groups of the journal that it does not name in their
// topic, queue by queue. A group of one queue counts for all queues of the topic.
func listReaders(table *consumequeue.Table, limits Limits, journal []work.Position) []reader {
	if limits.Readers == nil && len(journal) == 0 {
		return nil
	}
	queues := slices.Collect(table.Each)
	named, unnamed := topicOffsets{}, topicOffsets{}
	for _, q := range queues {
		for group, next := range limits.readers(q) {
			named.set(work.Position{Group: group, Topic: q.Topic(), QueueID: q.ID(), Offset: next})
		}
	}
	for _, p := range journal {
		if named[p.Topic][p.Group] == nil {
			unnamed.set(p)
		}
	}
	var all []reader
	for _, q := range queues {
		for _, topics := range [...]topicOffsets{named, unnamed} {
			for group, offsets := range topics[q.Topic()] {
				all = append(all, reader{q, group, offsets[q.ID()]})
			}
		}
	}
	return all
}

// readers calls Readers. Both the function and its result may be nil.
func (l Limits) readers(q *consumequeue.Queue) iter.Seq2[string, int64] {
	if l.Readers != nil {
		if groups := l.Readers(q.Topic(), q.ID()); groups != nil {
			return groups
		}
	}
	return func(func(string, int64) bool) {}
}

// countUnread returns the unread messages below a physical offset, sorted by topic, queue and group. Missing or
// corrupt queue entries hide none. Trimmed messages do not count. floors may be nil.
func countUnread(ctx context.Context, floors *trim.Table, readers []reader, below int64) ([]Unread, error) {
	var all []Unread
	var q *consumequeue.Queue
	var first, high int64 // the bounds of q
	var end int64         // after its messages below the offset
	const unknown = -1
	for _, r := range readers {
		if known, ok := r.queue.Known(); ok && r.next >= known.Max { // saves the search for the queue's beginning
			continue
		}
		if r.queue != q {
			q = r.queue
			var err error
			if floors != nil {
				first, high, err = floors.Bounds(ctx, q)
			} else {
				first, high, err = q.Bounds(ctx)
			}
			if err != nil {
				return nil, err
			}
			end = unknown
		}
		if max(r.next, first) >= high { // saves the reads of the log
			continue
		}
		if end == unknown {
			var err error
			end, err = q.Boundary(below)
			if err != nil {
				return nil, fmt.Errorf("count the unread messages of %s/%d: %w", q.Topic(), q.ID(), err)
			}
		}
		if n := end - max(r.next, first); n > 0 {
			all = append(all, Unread{Group: r.group, Topic: q.Topic(), QueueID: q.ID(), Messages: n})
		}
	}
	slices.SortFunc(all, func(a, b Unread) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.QueueID, b.QueueID), cmp.Compare(a.Group, b.Group))
	})
	return all, nil
}
