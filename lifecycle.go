package warmlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/store/archiver"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/parts"
)

// startLoops starts the background work of the store. Close ends it.
func (s *Store) startLoops() {
	ctx := s.run
	if s.readOnly {
		s.done.Go(func() { s.dispatch.FollowLoop(ctx) })
	} else {
		s.done.Go(func() { s.dispatch.DispatchLoop(ctx) })
		s.done.Go(func() { s.indexer.WriteLoop(ctx) })
		s.done.Go(func() { s.acks.Run(ctx) })
		s.done.Go(func() { s.repairer.Run(ctx) })
		s.done.Go(func() { s.scrubber.Run(ctx) })
		s.done.Go(func() { s.deletions.run(ctx) })
		s.done.Go(func() { s.checkpoints.SyncLoop(ctx) })
		s.done.Go(func() { s.reserve.AdjustLoop(ctx) })
		s.done.Go(func() { s.probeLoop(ctx) })
		s.done.Go(func() { s.tendTables(ctx) })
		s.done.Go(func() { s.backlog.Loop(ctx) })
		s.done.Go(func() { s.health.MeasureLoop(ctx, s.retention.DiskLimits, s.retention.Wake) })
		if s.recovered.End > 0 && (s.retention.Limits().DeletesAnything() || s.view.MayHaveRemoved()) {
			s.retention.Wake()
		}
		s.done.Go(func() {
			if parts.SetupOf(&s.options).ManualRetention {
				<-ctx.Done() // the loop then only saves its state
			}
			s.retention.RetentionLoop(ctx)
		})
		writable := archiver.Parts{Retention: s.retention, Timeline: s.timeline, Repairer: s.repairer, Tables: s.tables}
		s.done.Go(func() { s.archiver.WriteLoop(ctx, writable) })
	}
	s.done.Go(func() { s.archiver.WatchLoop(ctx, s.retention.Wake) })
	s.done.Go(func() { s.keepThreshold(ctx) })
	s.done.Go(func() { s.cache.RetestDirect(ctx, s.logDirectReads) })
	s.done.Go(func() { s.cache.Watch(ctx, s.advanceFresh) })
}

// rebuildLater rebuilds a queue in the background, and then wakes its waiters. It returns false if the store
// is closing.
func (s *Store) rebuildLater(q *consumequeue.Queue, rebuild func(context.Context)) bool {
	s.backgroundMu.Lock()
	defer s.backgroundMu.Unlock()
	if s.closed.Load() || s.run == nil {
		return false
	}
	s.done.Go(func() {
		s.logLimited(slog.LevelInfo, "rebuilding a queue", "topic", q.Topic(), "queue", q.ID())
		rebuild(s.run)
		s.waiters.Wake(q.Topic(), q.ID(), getmessage.Changed)
	})
	return true
}

// idleInterval is the time after which an unused file is closed and unmapped. It can take up to twice as long.
const idleInterval = time.Minute

// limitsInterval is the time between two readings of the limits, which operators change at run time.
const limitsInterval = 10 * time.Second

// keepThreshold refreshes the limits of memory and open files, and closes unused files, until ctx ends.
func (s *Store) keepThreshold(ctx context.Context) {
	tick := time.NewTicker(limitsInterval)
	defer tick.Stop()
	swept := time.Now()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			if err := s.threshold.Refresh(); err != nil {
				s.options.Logger.Warn("cannot refresh the memory limits", "error", err)
			}
			s.applyReadAheadBudget()
			s.forgetExpiredCorruption()
			s.reviewWindow()
			s.cache.SetLimit(mapfile.DefaultLimit())
			if time.Since(swept) >= idleInterval {
				s.cache.Sweep()
				s.dispatch.SweepScans()
				swept = time.Now()
			}
		}
	}
}

// advanceFresh updates which part of the log counts as just written: see [commitlog.Log.Step]. It also tells the
// backlog cache that the log may have grown.
func (s *Store) advanceFresh() {
	if !s.readOnly {
		s.log.Step(s.appender.End())
		s.backlog.Notify()
	}
}

// An append is the usual way to learn that a store cannot take one. But a master to which no producer sends must report
// that, too, and let another node lead. And an append to a deleted file even succeeds. So the store probes for each
// lasting reason, and records it where a refused append would: see [health.Monitor.Refusal].

// probeInterval is the time between probes. On a sound disk with space, one takes about a dozen system calls, of which
// none writes or syncs.
const probeInterval = time.Second

// probeLoop probes the store until ctx ends.
func (s *Store) probeLoop(ctx context.Context) {
	syncs := health.SyncWatch{Monitor: s.health, MaxUnsynced: cmp.Or(s.options.MaxUnsynced, -1)}
	if s.options.Durability == Flushed {
		syncs.MaxUnsynced = 0
	}
	tick := time.NewTicker(probeInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		syncs.Check()
		s.probeFiles()
		s.probeSpace(ctx)
		if s.health.IsSet(health.CorruptFiles, "") { // only Open finds further ones
			s.health.ReviewFilesAside()
		}
	}
}

// probeFiles stops appends until the store is reopened if its disk has failed, or if the next Open would not find
// them: the directory, commitlog, the newest segment, lock or warmlog/state was deleted, moved, replaced or unmounted.
// The messages since the last probe are then only in those files, and at the slaves. Older segments, queues and the
// index do not count: new messages are safe without them. A device that hangs shows only at the next write.
func (s *Store) probeFiles() {
	if s.appender.Failed() != nil {
		return
	}
	log := s.appender
	// The log may have a disk of its own. The abort file stands for that of the other two, because it has no lock.
	if err := cmp.Or(s.lock.CheckPlace(), s.state.CheckPlace(), layout.CheckDisk(s.paths.Abort())); err != nil {
		log.Fail(err)
		return
	}
	log.CheckFiles()
}

// probeSpace sets the conditions that a small append of a producer would set now.
func (s *Store) probeSpace(ctx context.Context) {
	// A change of the role can wait for a disk that hangs. The other probes must go on during that wait.
	s.unlessAlone(func() {
		if s.health.Failure() == nil {
			s.health.ProbeRoom(s.Role() == getmessage.Master)
			_ = s.work.Probe(ctx) // the conditions stay as they are, and retention reports the error
		}
	})
}

// Close flushes and closes the store. Records that callers hold stay valid until they are released.
//
// Close waits for the callbacks of [Store.PutAsync]. If one of them calls it, it cannot wait: it returns an error, and
// closing continues in the background.
func (s *Store) Close() error { return s.CloseContext(context.Background()) }

// CloseContext is [Store.Close] with a limit on the wait. If ctx ends first, the error names the step under
// way, and closing continues in the background. If the process ends before it is done, the next Open recovers
// as after a crash.
func (s *Store) CloseContext(ctx context.Context) error {
	if s.work != nil {
		s.work.SaveProgress(ctx)
	}
	s.backgroundMu.Lock()
	closed := s.closed.Swap(true)
	s.backgroundMu.Unlock()
	if closed {
		return ErrClosed
	}
	s.closingStep("waiters and background work")
	if s.acks.InCallback() {
		go func() {
			defer s.endLog()
			if err := s.close(); err != nil {
				s.options.Logger.Error("cannot close the store", "error", err)
			}
		}()
		return parts.ErrCloseInCallback
	}
	finish := func() error {
		defer s.endLog()
		return s.close()
	}
	if ctx.Done() == nil {
		return finish()
	}
	done := make(chan error, 1)
	go func() { done <- finish() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("close %s: %w, waiting for %s", s.paths, ctx.Err(), *s.closing.Load())
	}
}

// StopAppends implements [parts.Appends].
func (s inner) StopAppends(ctx context.Context) (end int64, _ error) {
	_ = s.work.SaveAll(ctx) // for renewals, which may not use the headroom; SaveProgress warns of a full disk
	s.stopping.Store(true)
	written := make(chan error, 1)
	go func() { // each step can wait for a disk that stalls
		s.awaitAppends()
		s.work.SaveProgress(ctx)
		end := s.appender.End()
		written <- cmp.Or(s.appender.Publish(), s.commit(ctx, end, StoreDefault))
	}()
	select {
	case err := <-written:
		return s.appender.End(), err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// closingStep reports what Close waits for.
func (s *Store) closingStep(format string, args ...any) {
	step := fmt.Sprintf(format, args...)
	s.closing.Store(&step)
	if s.options.Events.Closing != nil {
		s.options.Events.Closing(step)
	}
}

func (s *Store) close() error {
	s.waiters.Close()
	if s.options.disk == nil { // else it is the scheduler of a store that goes on
		s.cache.Disk().Stop()
	}
	s.stop()
	if !s.readOnly {
		s.appender.Wake() // callers of Await
	}
	s.done.Wait()
	var err error
	if !s.readOnly {
		err = s.stopWriting()
	}
	s.dispatch.Stop() // waits for a reader that follows another process
	s.closeFiles()
	return err
}

// closeFiles closes the files that are open for reading.
func (s *Store) closeFiles() {
	s.reader.Close()
	s.fetched.Close()
	s.cache.Copies().Clear()
	s.dispatch.CloseQueues()
	s.log.Close()
	if s.unmark != nil {
		s.unmark()
	}
}

// stopWriting dispatches and syncs all appended messages, and releases the lock. If that fails, the abort file stays,
// and the next Open recovers.
func (s *Store) stopWriting() error {
	s.closingStep("appends under way")
	s.awaitChanges()
	s.closingStep("sync of the log, %d bytes", s.appender.End()-s.appender.Durable())
	s.acks.Drain()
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
	if err == nil {
		s.archiver.SavePlaceAtClose()
	}
	// From here on, pulls under way change no files.
	s.dispatch.Stop()
	s.dispatch.CloseQueues()
	indexErr := s.indexer.Close()
	// The index is not worth the reserve: the checkpoint has recorded the keys that it lacks, and recovery adds them.
	indexIsFull := fsutil.NoSpace(indexErr)
	if indexIsFull {
		s.options.Logger.Warn("no space for the key index; the next start recovers it", "error", indexErr)
		indexErr = nil
	}
	err = errors.Join(err, indexErr, s.appender.Close())
	if err == nil && !indexIsFull {
		err = layout.RemoveAbort(s.paths.Abort())
	}
	s.reserve.Close()
	s.backlog.Close(err == nil) // after the last write to log and state file
	s.unlock()
	if err != nil {
		return fmt.Errorf("close: %w", err)
	}
	return nil
}
