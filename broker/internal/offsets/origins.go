package offsets

import (
	"maps"
	"sync"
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
	low, high, err := o.Bounds(topic, queue)
	if err != nil || low == high {
		return false, err
	}
	first, _, err := o.store.Locate(o.ctx, topic, queue, low)
	return err == nil && first >= began.end, err
}
