package checkpoint

import (
	"cmp"
	"context"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
)

// Exclusive keeps other checkpoints away from a change that spans log, queues and index. A checkpoint in between would
// record a position that the files no longer have.
type Exclusive struct{ w *Writer }

// Exclusive waits for the checkpoint under way. The caller must call Release.
func (w *Writer) Exclusive() Exclusive {
	w.mu.Lock()
	return Exclusive{w}
}

// Release admits checkpoints again. The next one writes a whole queue table, because any queue may have changed.
func (x Exclusive) Release() {
	x.w.tables.forget()
	x.w.mu.Unlock()
}

// Save is [Writer.Save], but sets no condition.
func (x Exclusive) Save(ctx context.Context) error {
	x.w.tables.forget()
	return x.w.saveLocked(ctx, withIndex)
}

// RequestFullSync makes the next sync of queues include all queue and index files, because another engine may have left
// them unsynced.
func (x Exclusive) RequestFullSync() { x.w.syncAll = true }

// BeginTruncation marks a truncation in the state file, and moves the tombstones without a record back to its offset.
// After an error it removes the mark. If that fails too, so does the store.
func (x Exclusive) BeginTruncation(off int64) error {
	o := &x.w.options
	err := o.State.markTruncation(off)
	if err == nil {
		err = o.Dispatcher.Tombstones().Truncate(off)
	}
	if err == nil {
		return nil
	}
	if notCancelled := o.State.CancelTruncation(); notCancelled != nil {
		o.Health.Fail(notCancelled)
	}
	return err
}

// TakeBackDeletions undoes the deletions whose records the log has lost, and writes their queues to disk. The state
// file must have the mark of the truncation until then.
func (x Exclusive) TakeBackDeletions(ctx context.Context) error {
	w, d := x.w, x.w.options.Dispatcher
	return d.TakeBackDeletions(ctx, func() error {
		x.RequestFullSync()
		err := w.reserve.SpendOnQueues(func() (err error) {
			w.unsynced, err = d.FlushQueues(d.Offset(), w.unsynced)
			return err
		})
		return cmp.Or(err, w.syncQueuesLocked())
	})
}

// EndTruncation takes back the lost deletions, writes the shortened queues to disk, and removes the mark from the state
// file. If the mark stayed, the next Open would truncate new records.
func (x Exclusive) EndTruncation(ctx context.Context, shortened []*consumequeue.Queue) error {
	w := x.w
	if err := x.TakeBackDeletions(ctx); err != nil {
		return err
	}
	for _, q := range shortened {
		err := w.reserve.SpendOnQueues(func() (err error) {
			w.unsynced, _, err = q.Flush(0, w.unsynced)
			return err
		})
		if err != nil {
			return err
		}
	}
	if err := w.syncQueuesLocked(); err != nil {
		return err
	}
	return w.options.State.completeTruncation(w.options.Log)
}

// BeginStartOver marks the deletion of all data in the state file.
func (x Exclusive) BeginStartOver() error { return x.w.options.State.markStartOver() }

// EndStartOver removes the files of the cleared queues, and then the mark from the state file.
func (x Exclusive) EndStartOver() error {
	for _, q := range x.w.options.Dispatcher.Queues().All() {
		if _, _, err := q.Flush(0, nil); err != nil {
			return err
		}
	}
	return x.w.options.State.Reset()
}

// ResizeQueues replaces the files of all queues by files of another size, before the store has readers or appends. The
// bounds of all queues must be known.
//
// The state file gets the size first. After a crash the remaining old files therefore count as corrupt, and are rebuilt
// from the log. The queue table has the numbering.
func (x Exclusive) ResizeQueues(ctx context.Context, fileSize int64) error {
	w, d := x.w, x.w.options.Dispatcher
	w.indexer.SetQueueFileSize(fileSize)
	if err := w.options.State.record(w.indexer.Derived(), func(*layout.State) {}); err != nil {
		return err
	}
	d.SetQueueFileSize(fileSize)
	for _, q := range d.Queues().All() {
		q.Resize(fileSize)
		// This frees the space and the memory for the next queue. After an error the checkpoint tries again.
		w.unsynced, _, _ = q.Flush(w.Offset(), w.unsynced)
	}
	return x.Save(ctx)
}
