package dispatch

import (
	"path/filepath"
	"slices"
	"syscall"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/files/reserve"
)

// RemoveFiles removes the files of queues whose deletion is complete, and calls [Dispatcher.ForgetDeleted].
func (d *Dispatcher) RemoveFiles(list []consumequeue.Deletion) error {
	defer d.ForgetDeleted()
	for _, one := range list {
		if q := d.queues.Get(one.Topic, one.QueueID); q != nil {
			if _, _, err := q.Flush(0, nil); err != nil {
				return err
			}
		}
	}
	return nil
}

// ForgetDeleted removes the deleted queues without files or new messages from memory, with the directories of their
// topics, and drops the tombstones whose records have expired. The next call repeats what this one cannot do.
func (d *Dispatcher) ForgetDeleted() {
	if deleted := d.listDeleted(); len(deleted) > 0 {
		removed := d.removeUnnumbered(deleted)
		d.dropRemovedDirty()
		d.removeDirectories(removed)
		d.listDeleted() // drops the removed ones
	}
	if err := d.tombstones.Expire(d.log); err != nil {
		d.options.Logger.Warn("cannot drop expired tombstones", "file", d.options.Paths.Deleted(), "error", err)
	}
}

// noteDeleted passes a queue with a tombstone to ForgetDeleted, after it was cleared or has entered the table.
func (d *Dispatcher) noteDeleted(q *consumequeue.Queue) {
	if d.options.ReadOnly {
		return
	}
	d.listMu.Lock()
	defer d.listMu.Unlock()
	d.deleted = append(d.deleted, q)
}

// listDeleted returns the queues of noteDeleted that are in the table and have no new message. It drops the others.
func (d *Dispatcher) listDeleted() []*consumequeue.Queue {
	d.listMu.Lock()
	defer d.listMu.Unlock()
	seen := map[*consumequeue.Queue]bool{}
	d.deleted = slices.DeleteFunc(d.deleted, func(q *consumequeue.Queue) bool { // keeps the order, so that runs repeat
		isRepeated := seen[q]
		seen[q] = true
		return isRepeated || q.Exists() || d.queues.Get(q.Topic(), q.ID()) != q
	})
	return slices.Clone(d.deleted)
}

// ForgetUnused removes those queues of a refused append from memory that have no message and no files. Some may be nil.
func (d *Dispatcher) ForgetUnused(queues ...*consumequeue.Queue) {
	var unused []*consumequeue.Queue
	for _, q := range queues {
		if q != nil && !q.Exists() {
			unused = append(unused, q)
		}
	}
	if len(unused) > 0 {
		d.removeUnnumbered(unused)
	}
}

// removeUnnumbered removes those queues from the table in which the appender has numbered no new message, and returns
// them.
func (d *Dispatcher) removeUnnumbered(queues []*consumequeue.Queue) []*consumequeue.Queue {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.appender.Lock()
	defer d.appender.Unlock()
	if d.options.Role() == getmessage.Master { // the numbers of a slave are outdated
		queues = slices.DeleteFunc(queues, func(q *consumequeue.Queue) bool {
			return q.Next() != nil && *q.Next() != 0
		})
	}
	removed := d.removeQueues(queues)
	for _, q := range removed {
		q.SetNext(generation.Removed)
	}
	return removed
}

// removeQueues removes the vacant ones of some queues from the table, and returns them. The caller holds mu.
func (d *Dispatcher) removeQueues(queues []*consumequeue.Queue) (removed []*consumequeue.Queue) {
	d.listMu.Lock()
	isPending := map[*consumequeue.Queue]bool{}
	for _, deletion := range d.pending {
		for _, q := range deletion.queues {
			isPending[q] = true
		}
	}
	d.listMu.Unlock()
	written := d.tombstones.Written()
	for _, q := range queues {
		_, waits := d.unconfirmed[q]
		// A queue with a hidden deletion keeps its next offset, which its entries do not show.
		waits = waits || isPending[q] || written.Below(q.Topic(), q.ID()) > d.tombstones.Below(q.Topic(), q.ID())
		if !waits && d.queues.Remove(q) {
			removed = append(removed, q)
			d.trimCost.Add(-reserve.TrimCost(q.Topic()))
		}
	}
	return removed
}

// dropRemovedDirty drops the queues that have left the table from those to flush.
func (d *Dispatcher) dropRemovedDirty() {
	d.listMu.Lock()
	defer d.listMu.Unlock()
	d.dirty = slices.DeleteFunc(d.dirty, func(q *consumequeue.Queue) bool {
		return d.queues.Get(q.Topic(), q.ID()) != q
	})
}

// removeDirectories removes the directories of the topics of some queues, if they are empty.
func (d *Dispatcher) removeDirectories(queues []*consumequeue.Queue) {
	topics := map[string]bool{}
	for _, q := range queues {
		topics[q.Topic()] = true
	}
	d.directoryMu.Lock()
	defer d.directoryMu.Unlock()
	for topic := range topics {
		_ = syscall.Rmdir(filepath.Join(d.queueOptions.Dir, topic)) // fails if the topic has other queues
	}
}
