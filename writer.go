package warmlog

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/checkpoint"
	"github.com/warmlog/warmlog/internal/fsutil"
	"github.com/warmlog/warmlog/internal/health"
	"github.com/warmlog/warmlog/internal/layout"
)

// writer is the part of a Store that only a writable one has.
type writer struct {
	lock      *layout.Lock
	state     *checkpoint.StateFile
	clean     chan struct{}   // wakes retention
	retainMu  sync.Mutex      // guards Retain; locked before using
	clock     clockWatch      // guarded by retainMu
	rolledEnd int64           // end of the segment that was last rolled by age; guarded by retainMu
	rolledAt  int64           // when, in ms since 1970
	closing   <-chan struct{} // closed when Close begins

	compactor atomic.Pointer[func(context.Context, int64, bool) error] // see Replica.SetCompactor

}

// lockStore acquires the store's write lock and loads the state file.
func lockStore(ctx context.Context, paths layout.Store, o Options) (*writer, error) {
	w := &writer{clean: make(chan struct{}, 1)}
	var err error
	if w.lock, err = takeLock(ctx, paths, o); err != nil {
		return nil, err
	}
	if o.Events.Locked != nil {
		if err := o.Events.Locked(); err != nil {
			w.unlock()
			return nil, err
		}
	}
	w.state, err = checkpoint.OpenStateFile(paths, o.Logger)
	if err == nil && w.state.Last().StartingOver {
		err = finishStartOver(paths, w.state)
	}
	if err == nil {
		err = os.MkdirAll(paths.CommitLog(), 0o755)
	}
	if err == nil {
		err = layout.RemoveTemp(paths.CommitLog())
	}
	if err == nil {
		err = layout.RemoveTemp(filepath.Dir(paths.State()))
	}
	if err != nil {
		w.unlock()
		return nil, err
	}
	return w, nil
}

// lockPoll is the interval of attempts to get the lock. A blocking wait in the kernel could not be cancelled.
const lockPoll = 20 * time.Millisecond

// takeLock acquires the store's lock. It waits for up to Options.LockWait.
func takeLock(ctx context.Context, paths layout.Store, o Options) (*layout.Lock, error) {
	for until := time.Now().Add(o.LockWait); ; {
		l, err := layout.AcquireLock(paths)
		left := time.Until(until)
		if o.LockWait == 0 || !errors.Is(err, ErrInUse) {
			return l, err
		}
		if left <= 0 {
			return nil, fmt.Errorf("%w; waited %v", err, o.LockWait)
		}
		o.Events.Progress(Progress{Phase: fmt.Sprintf("waiting: %v", err)})
		select {
		case <-ctx.Done():
			return nil, errors.Join(ctx.Err(), err)
		case <-time.After(min(left, lockPoll)):
		}
	}
}

// unlock closes the writer's files and releases the lock.
func (w *writer) unlock() {
	if w.state != nil {
		_ = w.state.Close() // each write was synced
	}
	_ = w.lock.Release()
}

// refuseSize returns an error if Options.SegmentSize differs from the size of the segments.
func (s *Store) refuseSize() error {
	// A log with a single segment may have a truncated one, which would be extended.
	if all := s.log.Segments(); len(all) == 1 && all[0].Size != s.log.SegmentSize() && s.options.SegmentSize != 0 {
		return fmt.Errorf("%s: segment has %d bytes, requested %d: %w", all[0].Path(), all[0].Size, s.options.SegmentSize, layout.ErrFileSize)
	}
	return nil
}

// startWriting prepares the store for appends after recovery.
func (s *Store) startWriting(ctx, run context.Context) error {
	w := s.w
	if err := s.quarantineTail(ctx); err != nil {
		return err
	}
	end, visible := s.end, s.log.Max()
	if s.Role() == getmessage.Master { // a power cut can lose the end of the log but not the tombstones
		if err := s.dispatch.TruncateTombstones(end); err != nil {
			return err
		}
	}
	if s.stateKnown { // retention uses it until the next checkpoint
		s.checkpoints.RestoreOffset(min(s.state.Dispatched, end))
	}
	durable, err := s.durableTo(end)
	if err != nil {
		return err
	}
	s.appender, err = s.log.OpenAppender(end, durable, max(s.dispatch.LastTime(), s.endTime, s.checkpoints.Last().PhysicTime), commitlog.AppendOptions{
		Synced: s.observers.synced, Flushed: s.options.Durability == Flushed, RecordCRC: s.options.RecordCRC, Failed: s.logFailed,
	})
	if err != nil {
		return err
	}
	s.health.Start(s.appender)
	s.dispatch.Start(s.appender)
	s.checkpoints.Start(s.appender)
	if err = s.setVisibleLimit(s.initialWatermark()); fsutil.NoSpace(err) {
		err = nil // the follower shows less after it is reopened
	}
	if err == nil {
		err = s.fitSegments(&s.options.Retention)
	}
	if err == nil {
		err = s.saveRecovery(ctx)
	}
	if err == nil {
		err = layout.CreateAbort(s.paths.Abort())
	}
	if err != nil {
		s.appender.Close()
		return err
	}
	w.closing = run.Done()
	s.acks.wake = make(chan struct{}, 1)
	s.dispatch.SetForeign(visible < end || s.Role() == getmessage.Slave)
	s.done.Go(func() { s.dispatch.DispatchLoop(run) })
	s.done.Go(func() { s.acks.run(run, s) })
	s.done.Go(func() { s.checkpoints.SyncLoop(run) })
	s.done.Go(func() { s.health.MeasureLoop(run, s.diskLimits, w.wakeRetention) })
	if r := s.options.Retention; end > 0 && (r.MaxAge > 0 || r.MaxBytes > 0 || r.DeleteAbove > 0) {
		w.wakeRetention()
	}
	s.done.Go(func() { s.keepLimits(run) })
	return nil
}

// logFailed records a failed sync in the state file: the next Open must rewrite the end of the log.
func (s *Store) logFailed(err error) {
	if noted := s.w.state.MarkSyncFailed(); noted != nil {
		s.options.Logger.Error("cannot record the failed sync in the state file", "error", noted)
	}
	s.health.ReportFailure(err)
}

// saveRecovery saves the results of recovery that the next Open depends on.
func (s *Store) saveRecovery(ctx context.Context) error {
	w, end := s.w, s.log.Max()
	if s.trim {
		for _, q := range s.queues.All() {
			if err := q.Trim(); err != nil {
				return err
			}
		}
	}
	x := s.checkpoints.Exclusive()
	defer x.Release()
	if s.abort.Exists && s.adopting() {
		x.RequestFullSync()
	}
	if s.state.Truncating && s.stateKnown {
		if err := x.EndTruncation(s.queues.All()); err != nil {
			return err
		}
	} else if s.state.Truncating {
		// The log has been cut already, or another engine has written it since. With the next checkpoint the state
		// counts again, and its mark would truncate new records.
		if err := w.state.CancelTruncation(); err != nil {
			return err
		}
	}
	st := w.state.Last()
	switch {
	case s.adopting(), s.trim:
	case s.abort.Exists: // the state is still valid, and a checkpoint would have much to sync
		return w.state.SetMode(s.mode())
	case !s.dispatch.AnyQueueDirty() && st.Dispatched == end && st.Indexed == end && st.Durable == s.end && st.Mode == s.mode():
		return nil // a checkpoint would change nothing
	}
	err := x.Save(ctx)
	if fsutil.NoSpace(err) {
		s.note("opened without a checkpoint: %v", err) // the full disk needs reads and deletions
		err = nil
	}
	return err
}

// maxUnsynced is the number of segments that Open leaves to the first sync in the background.
const maxUnsynced = 8

// durableTo returns the offset up to which the log is on disk. It syncs the log if the last run may have left
// many segments unsynced.
func (s *Store) durableTo(end int64) (int64, error) {
	if !s.abort.Exists {
		return end, nil
	}
	durable := s.log.Min()
	if s.w.state.WasFound() {
		durable = max(durable, min(s.w.state.Last().Durable, end))
	}
	left := s.files.PathsBetween(durable, math.MaxInt64)
	// In a Flushed store, readers see durable messages only.
	if len(left) <= maxUnsynced && s.mode() == layout.Written {
		return durable, nil
	}
	return end, fsutil.Sync(append(left, s.paths.CommitLog()), s.paths.Parts())
}

// mode returns the way in which appends reach the log.
func (s *Store) mode() layout.Mode {
	if s.options.Durability == Flushed {
		return layout.Flushed
	}
	return layout.Written
}

// keepLimits applies retention at intervals until ctx ends.
func (s *Store) keepLimits(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(s.Retention().Interval):
		case <-s.w.clean:
		}
		_, err := s.Retain(ctx)
		failed := err != nil && ctx.Err() == nil && !errors.Is(err, ErrClosed) // the store is marked closed before ctx ends
		if !failed {
			err = nil
		}
		s.health.Update(health.RetentionFailed, s.paths.CommitLog(), err)
	}
}

func (w *writer) wakeRetention() {
	select {
	case w.clean <- struct{}{}:
	default:
	}
}

// Checkpoint syncs all appended and dispatched data, and records the position: the next Open reads the log
// from there. The store calls it in the background and in Close.
func (s *Store) Checkpoint(ctx context.Context) error {
	return s.whileOpen(func() error { return s.checkpoints.Save(ctx) })
}

// Dispatch waits until the queues have every message of the visible log, and deletions up to there are
// complete. Consumers do not need it: pulls dispatch what they need.
func (s *Store) Dispatch(ctx context.Context) error {
	if s.readOnly {
		return ErrReadOnly
	}
	return s.dispatch.AwaitVisible(ctx)
}

// close dispatches and syncs all appended messages. If that fails, the abort file stays, and the next Open
// recovers.
func (w *writer) close(s *Store) error {
	s.closingStep("appends under way")
	s.awaitChanges()
	s.closingStep("sync of the log, %d bytes", s.appender.End()-s.appender.Durable())
	s.acks.drain(s)
	err := s.appender.Commit(context.Background(), s.appender.End())
	if err == nil {
		err = s.appender.Failed() // a sync can have failed although all earlier appends are durable
	}
	s.closingStep("queues and index, %d bytes of the log behind", s.appender.End()-s.checkpoints.Offset())
	if err == nil {
		s.dispatch.Drain()
	}
	err = errors.Join(err, s.health.DispatchFailure(), s.dispatch.Stalled())
	if err == nil {
		err = s.checkpoints.Save(context.Background())
	}
	// From here on, pulls under way change no files.
	s.dispatch.Stop()
	s.dispatch.CloseQueues()
	err = errors.Join(err, s.dispatch.CloseIndex(), s.appender.Close())
	if err == nil {
		err = layout.RemoveAbort(s.paths.Abort())
	}
	w.unlock()
	if err != nil {
		return fmt.Errorf("close: %w", err)
	}
	return nil
}

// unlock closes the files of a store that failed to open, and releases the lock.
func (s *Store) unlock() {
	if s.dispatch != nil {
		_ = s.dispatch.CloseIndex() // the next Open indexes what is missing
	}
	s.w.unlock()
}
