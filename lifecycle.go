package warmlog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/mapfile"
)

// cacheLine is the size of a cache line in bytes, on the processors with the largest ones.
const cacheLine = 128

// gate admits changes of a store while it is open. Close waits for the changes under way. No change begins after Close,
// because another process may have the store then.
type gate struct {
	readOnly bool
	closed   atomic.Bool

	// slow is held for reading by each change that waits for the disk, such as a checkpoint. A call that needs the
	// store alone locks it before using: a writer that waits for a lock blocks its new readers, and appends would
	// otherwise wait with it for the disk.
	slow sync.RWMutex

	// Each append writes to using, and each pull reads closed. They must not share a cache line.
	_ [cacheLine]byte
	// using is held for reading by each append. The package comment lists the calls that lock it for writing.
	using sync.RWMutex
}

// enter begins an append, or another change that waits for no sync. Close waits until the caller calls leave.
func (g *gate) enter() error { return g.share(&g.using) }

// leave ends the change that enter began.
func (g *gate) leave() { g.using.RUnlock() }

// share locks one of the gate's locks for reading, unless the store takes no changes.
func (g *gate) share(lock *sync.RWMutex) error {
	if g.readOnly {
		return ErrReadOnly
	}
	lock.RLock()
	if g.closed.Load() {
		lock.RUnlock()
		return ErrClosed
	}
	return nil
}

// whileEntered calls f between enter and leave.
func (g *gate) whileEntered(f func() error) error {
	if err := g.enter(); err != nil {
		return err
	}
	defer g.leave()
	return f()
}

// whileOpen calls f, which may change files of the store and wait for the disk. Close waits for f. After Close, f is
// not called.
func (g *gate) whileOpen(f func() error) error {
	if err := g.share(&g.slow); err != nil {
		return err
	}
	defer g.slow.RUnlock()
	return f()
}

// enterAlone is like enter, but waits for all other changes, and blocks new ones until the caller calls leaveAlone.
func (g *gate) enterAlone() error {
	if g.readOnly {
		return ErrReadOnly
	}
	g.lockAll()
	if g.closed.Load() {
		g.leaveAlone()
		return ErrClosed
	}
	return nil
}

func (g *gate) lockAll() {
	g.slow.Lock()
	g.using.Lock()
}

// leaveAlone ends the change that enterAlone began.
func (g *gate) leaveAlone() {
	g.using.Unlock()
	g.slow.Unlock()
}

// awaitChanges waits for the changes that began before the store was marked closed. It keeps no lock: a callback may
// try to append, and must be refused.
func (g *gate) awaitChanges() {
	g.lockAll()
	g.leaveAlone()
}

// startLoops starts the background work of the store. Close ends it.
func (s *Store) startLoops() {
	ctx := s.run
	if s.readOnly {
		s.done.Go(func() { s.dispatch.FollowLoop(ctx) })
	} else {
		s.done.Go(func() { s.dispatch.DispatchLoop(ctx) })
		s.done.Go(func() { s.dispatch.IndexLoop(ctx) })
		s.done.Go(func() { s.acks.run(ctx, s) })
		s.done.Go(func() { s.repairer.Run(ctx) })
		s.done.Go(func() { s.checkpoints.SyncLoop(ctx) })
		s.done.Go(func() { s.reserve.AdjustLoop(ctx) })
		s.done.Go(func() { s.health.MeasureLoop(ctx, s.retention.DiskLimits, s.retention.Wake) })
		if s.recovered.End > 0 && s.retention.Limits().DeletesAnything() {
			s.retention.Wake()
		}
		s.done.Go(func() { s.retention.RetentionLoop(ctx) })
	}
	s.done.Go(func() { s.keepThreshold(ctx) })
	s.done.Go(func() { mapfile.RetestDirect(ctx, s.cache, s.logDirectReads) })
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

// Close flushes and closes the store. Records that callers hold stay valid until they are released.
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
	if ctx.Done() == nil {
		return s.close()
	}
	done := make(chan error, 1)
	go func() { done <- s.close() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("close %s: %w, waiting for %s", s.paths, ctx.Err(), *s.closing.Load())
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
		mapfile.DiskOf(s.cache).Stop()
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
	mapfile.CopiesOf(s.cache).Clear()
	s.dispatch.CloseQueues()
	s.log.Close()
}

// stopWriting dispatches and syncs all appended messages, and releases the lock. If that fails, the abort file stays,
// and the next Open recovers.
func (s *Store) stopWriting() error {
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
	indexErr := s.dispatch.CloseIndex()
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
	s.unlock()
	if err != nil {
		return fmt.Errorf("close: %w", err)
	}
	return nil
}
