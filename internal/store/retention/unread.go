package retention

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/internal/store/view"
)

// Unread is the number of messages of a queue that a consumer group loses unread.
type Unread struct {
	Group    string
	Topic    string
	QueueID  int32
	Messages int64
}

// warnUnread logs the messages that groups lose by a removal.
func (m *Manager) warnUnread(reports ...Expired) {
	for _, e := range reports {
		for _, u := range e.Unread {
			m.options.Logger.Warn("unread messages deleted", "group", u.Group, "topic", u.Topic, "queue", u.QueueID,
				"messages", u.Messages, "file", e.File, "why", e.Why)
		}
	}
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

// explainFunc returns the file and the reason for a report of unread messages. last is the removal of the report that
// reaches furthest in the log.
type explainFunc func(last removal) Expired

// describeLosses returns a report for each age at which groups lose unread messages, the shortest age first.
func (r *run) describeLosses(ctx context.Context, all []removal, explain explainFunc) (reports []Expired, _ error) {
	if explain == nil {
		return nil, nil
	}
	topics, byQueue := map[string]bool{}, make(map[consumequeue.Named]*removal, len(all))
	for i, one := range all {
		if one.from < one.to {
			topics[one.Topic], byQueue[one.Queue()] = true, &all[i]
		}
	}
	readers, _, err := r.listReaders(ctx, func(topic string) bool { return topics[topic] })
	if err != nil {
		return nil, err
	}
	unread, last := map[time.Duration][]Unread{}, map[time.Duration]removal{}
	for _, reader := range readers {
		one := byQueue[reader.queue.Name()]
		// If the topic was deleted in the meantime, the offset of the group belongs to other messages.
		if one == nil || reader.next >= one.to || one.generation.Ended() {
			continue
		}
		lost := one.to - max(reader.next, one.from)
		unread[one.age] = append(unread[one.age], Unread{reader.group, one.Topic, one.QueueID, lost})
		if one.Physical >= last[one.age].Physical {
			last[one.age] = *one
		}
	}
	for _, age := range slices.Sorted(maps.Keys(unread)) {
		e := explain(last[age])
		e.Unread = unread[age]
		sortUnread(e.Unread)
		reports = append(reports, e)
	}
	return reports, nil
}

// restrict returns the part of some reports that concerns the queues of some trims, and overwrites the reports.
func restrict(reports []Expired, written []trim.Point) []Expired {
	isTrimmed := map[consumequeue.Named]bool{}
	for _, p := range written {
		isTrimmed[p.Queue()] = true
	}
	stays := func(u Unread) bool { return !isTrimmed[consumequeue.Named{Topic: u.Topic, ID: u.QueueID}] }
	for i := range reports {
		reports[i].Unread = slices.DeleteFunc(reports[i].Unread, stays)
	}
	return slices.DeleteFunc(reports, func(e Expired) bool { return len(e.Unread) == 0 })
}

// countUnread returns the unread messages of each queue below a physical offset, sorted by topic, queue and group.
// Missing or corrupt queue entries hide none. Trimmed messages do not count.
func countUnread(ctx context.Context, readers []reader, below int64) ([]Unread, error) {
	var all []Unread
	var q view.Queue
	var first, high int64 // the bounds of q
	var end int64         // after its messages below the offset
	const unknown = -1
	for _, r := range readers {
		if known, ok := r.queue.KnownEnd(); ok && r.next >= known { // saves the search for the queue's beginning
			continue
		}
		var err error
		if r.queue != q {
			q, end = r.queue, unknown
			if first, high, err = q.Bounds(ctx); err != nil {
				return nil, err
			}
		}
		if max(r.next, first) >= high { // saves the reads of the log
			continue
		}
		if end == unknown {
			// OffsetAt would follow a trim since the call of Bounds, and the trimmed messages would count.
			if end, err = q.NumberAt(below); err != nil {
				return nil, fmt.Errorf("count the unread messages of %s: %w", q, err)
			}
		}
		if n := end - max(r.next, first); n > 0 {
			all = append(all, Unread{Group: r.group, Topic: q.Topic(), QueueID: q.ID(), Messages: n})
		}
	}
	sortUnread(all)
	return all, nil
}

func sortUnread(all []Unread) {
	slices.SortFunc(all, func(a, b Unread) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.QueueID, b.QueueID), cmp.Compare(a.Group, b.Group))
	})
}
