package offsets

import (
	"maps"
	"sync"

	"github.com/warmlog/warmlog/internal/store/history"
	"github.com/warmlog/warmlog/internal/store/view"
)

// A group without progress in a queue is in one of two situations. Either the queue was added after the group began in
// the topic, and the group must read all of it. Or the group is new, and its consumers begin in one queue after the
// other, where their settings say. The progress in the other queues looks the same in both cases. So the broker notes
// the state of the topic when a group gets its first progress there.
//
// The notes are in memory, because a new group has progress in all its queues within seconds. Without a note, as after
// a restart or fail-over, every queue without progress counts as added. That skips no message.

// origin is the state of a topic when a group began in it. In the zero value, all queues are added later.
type origin struct {
	queues int32 // that could be read
	end    int64 // of the log
}

// reader is a group in a topic.
type reader struct{ topic, group string }

// origins has the origins of the groups that have begun since the broker started.
type origins struct {
	mu   sync.Mutex        // taken before the lock of the progress
	all  map[reader]origin // guarded by mu
	kept int               // size of all after deleted groups were last removed; guarded by mu
}

// noteOrigin is called before a group gets progress in a topic with a number of readable queues.
func (o *Offsets) noteOrigin(r reader, queues int32) {
	table := o.Progress()
	if table.HasProgress(r.topic, r.group) {
		return
	}
	_, end := o.store.Bounds()
	o.origins.mu.Lock()
	defer o.origins.mu.Unlock()
	if all := o.origins.all; len(all) > 2*o.origins.kept+minOrigins {
		maps.DeleteFunc(all, func(r reader, _ origin) bool { return !table.HasProgress(r.topic, r.group) })
		o.origins.kept = len(all)
	}
	o.origins.all[r] = origin{queues, end}
}

// minOrigins is the number of origins below which those of deleted groups and topics stay.
const minOrigins = 1024

func (o *Offsets) originOf(r reader) origin {
	o.origins.mu.Lock()
	defer o.origins.mu.Unlock()
	return o.origins.all[r]
}

// IsAdded reports whether a group that has no progress in a queue must read all of it. That is so if the group has
// progress in the topic, and the queue or all its messages were added after the group began.
func (o *Offsets) IsAdded(topic, group string, queue int32) (bool, error) {
	if !o.Progress().HasProgress(topic, group) {
		return false, nil
	}
	began := o.originOf(reader{topic, group})
	if queue >= began.queues {
		return true, nil
	}
	_, end, err := o.Bounds(topic, queue)
	q, exists := o.history.Queues.Find(topic, queue)
	if err != nil || !exists {
		return false, err
	}
	first, later, err := o.divide(q, began.end)
	return err == nil && first == later && later < end, err
}

// divide returns the offset of the first message of a queue, and that of the first one at or above a physical offset.
// In doubt they are equal. It asks another node only about a place below this log.
func (o *Offsets) divide(q view.Queue, physical int64) (first, later int64, err error) {
	known, err := q.Beginning(o.ctx)
	if err != nil {
		return 0, 0, err
	}
	if oldest, _ := o.store.Bounds(); physical >= oldest {
		if first = known.Local; known.IsReported {
			first = known.First
		}
		later, err = q.OffsetAt(o.ctx, physical)
		return first, later, err
	}
	if o.history.CheckRole() != nil { // a slave cannot ask
		return known.First, known.First, nil
	}
	if later, err = o.history.OffsetAt(o.ctx, q, physical); err == nil {
		first, err = o.history.First(o.ctx, q.Topic(), q.ID(), 0, history.Fetchable, history.Wait)
	}
	return min(first, later), later, err
}
