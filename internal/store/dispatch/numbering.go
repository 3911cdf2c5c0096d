package dispatch

import (
	"context"
	"fmt"
	"unicode/utf8"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
)

// Numbering returns the offsets that the queues have at a physical offset of the dispatched log. It omits the queues
// that begin there with 0, and those that are deleted there or later: their tombstones hide the rest of that
// generation.
func (d *Dispatcher) Numbering(ctx context.Context, at int64) ([]consumequeue.Start, error) {
	var list []consumequeue.Start
	for _, q := range d.queues.All() {
		if !q.Exists() {
			continue
		}
		first, end, err := q.Bounds(ctx)
		if err == nil && first < end && at > d.log.Min() {
			first, err = q.Boundary(at)
		}
		if err != nil {
			return nil, fmt.Errorf("%s/%d: %w", q.Topic(), q.ID(), err)
		}
		start := consumequeue.Start{Topic: q.Topic(), QueueID: q.ID(), Offset: first}
		isDeleted := d.tombstones.Below(q.Topic(), q.ID()) >= at // after the bounds: a tombstone precedes their change
		// Another name comes from a corrupt record, and no message can be appended under it.
		if first > 0 && !isDeleted && ValidStart(start) && utf8.ValidString(q.Topic()) {
			list = append(list, start)
		}
	}
	if begin := d.log.Min(); begin > at { // last: retention runs concurrently
		return nil, fmt.Errorf("%w: the log begins at %d", commitlog.ErrGone, begin)
	}
	return list, nil
}

// ValidStart reports whether a queue can have a name and an offset.
func ValidStart(s consumequeue.Start) bool {
	return consumequeue.Valid([]byte(s.Topic), s.QueueID) && s.Offset >= 0 && s.Offset <= maxQueueOffset
}

// ContinueQueues moves the queues without messages in the log up to the offsets of a list, and returns those that it
// has moved. A queue that was deleted within the log stays: the log has all messages of its generation. The caller
// blocks appends and deletions.
func (d *Dispatcher) ContinueQueues(ctx context.Context, list []consumequeue.Start) ([]*consumequeue.Queue, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	defer d.options.Waiters.WakeAll(getmessage.Changed)
	logMin := d.log.Min()
	d.offset.Store(max(d.offset.Load(), logMin)) // the log may have begun just now
	var moved []*consumequeue.Queue
	for _, s := range list {
		if d.tombstones.Below(s.Topic, s.QueueID) >= logMin { // also if nothing has expired
			continue
		}
		q := d.EnsureQueue(s.Topic, s.QueueID)
		if q.Exists() {
			first, end, err := q.Bounds(ctx)
			if err != nil {
				return nil, fmt.Errorf("%s/%d: %w", s.Topic, s.QueueID, err)
			}
			if first < end || end >= s.Offset {
				continue
			}
		}
		q.Begin(s.Offset)
		q.SetExists()
		d.markChanged(q)
		moved = append(moved, q)
	}
	return moved, nil
}

// KeepNumbering makes the next checkpoint write the files of queues that ContinueQueues has moved.
func (d *Dispatcher) KeepNumbering(queues []*consumequeue.Queue) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, q := range queues {
		q.KeepNumbering()
	}
}
