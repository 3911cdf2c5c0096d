package dispatch

import "github.com/warmlog/warmlog/internal/files/consumequeue"

// queueChanges finds the queues whose rows in the table of a checkpoint are outdated, without a look at the idle ones.
//
// A queue whose end changes has something to flush. It then enters the list of dirty queues, unless it is there
// already. So the changed queues are those that have entered the list, and those that were in it and have other bounds
// now. Dispatcher.listMu guards the fields.
type queueChanges struct {
	entered []*consumequeue.Queue // since the last TakeChanged
	watched []watchedQueue        // were dirty at the last TakeChanged
}

type watchedQueue struct {
	queue  *consumequeue.Queue
	bounds consumequeue.Bounds
}

// TakeChanged returns the queues that were deleted or have another end since the last call. Some may appear twice, or
// have left the table. It is called within [Dispatcher.Pause].
//
// It omits queues that only begin later because of retention, whose earlier bounds are still valid for the earlier
// beginning of the log. It also omits the changes of a truncation.
func (d *Dispatcher) TakeChanged() []*consumequeue.Queue {
	d.listMu.Lock()
	defer d.listMu.Unlock()
	changed := d.changes.entered
	for _, w := range d.changes.watched {
		if now, _ := w.queue.Known(); now != w.bounds {
			changed = append(changed, w.queue)
		}
	}
	d.changes = queueChanges{watched: make([]watchedQueue, len(d.dirty))}
	for i, q := range d.dirty {
		now, _ := q.Known()
		d.changes.watched[i] = watchedQueue{q, now}
	}
	return changed
}

// markChanged makes TakeChanged return a queue that may have nothing to flush.
func (d *Dispatcher) markChanged(q *consumequeue.Queue) {
	d.listMu.Lock()
	defer d.listMu.Unlock()
	d.changes.entered = append(d.changes.entered, q)
}
