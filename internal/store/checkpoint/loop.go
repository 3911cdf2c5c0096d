package checkpoint

import (
	"context"
	"sync"
	"time"

	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/indexer"
)

const (
	syncInterval       = 500 * time.Millisecond // between syncs of the log
	checkpointInterval = 10 * time.Second
	// After a kill, Open reads the log since the last checkpoint. So a checkpoint follows after minCheckpointBytes of
	// the log. If checkpoints would then take more than a share of the time, as with many queues, it waits for up to
	// maxCheckpointBytes.
	minCheckpointBytes = 32 << 20
	maxCheckpointBytes = 256 << 20
	checkpointShare    = 4
	// A few thousand keys change nearly every page of the index's slot table, which has 20 MB. So the checkpoints of
	// SyncLoop leave the keys in memory until the log has grown by indexShare times the bytes that a sync of the index
	// writes, or by maxCheckpointBytes. After a kill, Open takes them from the log again.
	indexShare = 12
)

// isDue reports whether to write a checkpoint. behind is the number of bytes that were dispatched after the last one,
// since is the time since it began, and took is its duration.
func isDue(behind int64, since, took time.Duration) bool {
	switch {
	case behind >= maxCheckpointBytes:
		return true
	case behind >= minCheckpointBytes && since >= checkpointShare*took:
		return true
	}
	return behind > 0 && since >= checkpointInterval
}

// isIndexDue reports whether a checkpoint at a physical offset should include the index.
func isIndexDue(at int64, backlog indexer.Backlog) bool {
	return backlog.Cost == 0 || at-backlog.Synced >= min(indexShare*backlog.Cost, maxCheckpointBytes)
}

// isIndexOverdue reports whether the index alone calls for a checkpoint at a physical offset.
func isIndexOverdue(at int64, backlog indexer.Backlog) bool {
	return backlog.Cost > 0 && at-backlog.Synced >= maxCheckpointBytes
}

// hasOverdueKeys asks the state first, so that it does not usually compete with dispatch for the lock of the keys.
func (w *Writer) hasOverdueKeys() bool {
	at := w.options.Dispatcher.Offset()
	return at-w.options.State.Last().Indexed >= maxCheckpointBytes && isIndexOverdue(at, w.indexer.Backlog())
}

// hasRest reports whether a checkpoint has work although the log has not grown. Queues change without the log if a
// follower adopts their numbering. And only another attempt ends the condition of one that has failed.
func (w *Writer) hasRest() bool {
	o := &w.options
	return o.Dispatcher.AnyQueueDirty() ||
		o.Health.IsSet(health.NoCheckpoint, string(o.Paths)) || o.Health.IsSet(health.IndexBehind, o.Paths.Index())
}

// RequestSync makes SyncLoop sync the log before its interval has passed. It does not block.
func (w *Writer) RequestSync() {
	select {
	case w.syncNow <- struct{}{}:
	default:
	}
}

// SyncLoop syncs the log, and writes checkpoints, until ctx ends or a sync of the log fails. Checkpoints have a
// goroutine of their own: one can take seconds, and neither the durable offset nor appends may wait for it.
func (w *Writer) SyncLoop(ctx context.Context) {
	backlog := w.options.Health.Backlog()
	context.AfterFunc(ctx, backlog.Close)
	synced := make(chan struct{}, 1)
	var checkpoints sync.WaitGroup
	checkpoints.Go(func() { w.checkpointLoop(ctx, synced) })
	defer checkpoints.Wait()
	defer close(synced)
	tick := time.NewTicker(syncInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-w.syncNow:
		}
		err := backlog.Watch("a sync of the log", func() error { return w.appender.Commit(ctx, w.appender.End()) })
		if err != nil && ctx.Err() == nil {
			const text = "sync of the log failed; appends are refused until the store is reopened"
			w.options.Logger.Error(text, "error", err)
			return // no later sync can be trusted
		}
		select {
		case synced <- struct{}{}:
		default:
		}
	}
}

// checkpointLoop writes a checkpoint if one is due, after a sync of the log or when many entries are in memory. It runs
// until ctx ends or synced is closed.
func (w *Writer) checkpointLoop(ctx context.Context, synced <-chan struct{}) {
	backlog := w.options.Health.Backlog()
	began := time.Now() // the last checkpoint
	var took time.Duration
	for {
		isSyncing := true
		select {
		case _, isSyncing = <-synced:
		case <-backlog.Due():
		}
		if !isSyncing || ctx.Err() != nil {
			return
		}
		behind, since := w.options.Dispatcher.Offset()-w.Offset(), time.Since(began)
		// The reserve holds more for queue entries than they take in their files. A checkpoint frees the difference.
		freesSpace := behind > 0 && w.options.Health.LacksSpace() && since >= checkpointShare*took
		hasRest := since >= checkpointInterval && w.hasRest()
		if freesSpace || hasRest || backlog.IsDue() || isDue(behind, since, took) || w.hasOverdueKeys() {
			began = time.Now()
			_ = w.save(ctx, indexIfDue) // a condition reports the error
			took = time.Since(began)
		}
	}
}
