package warmlog

import (
	"context"
	"errors"
	"fmt"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/store/parts"
)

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
	if s.acks.inCallback() {
		go func() {
			if err := s.close(); err != nil {
				s.options.Logger.Error("cannot close the store", "error", err)
			}
		}()
		return parts.ErrCloseInCallback
	}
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

// stopAppends is [parts.Parts.StopAppends].
func (s *Store) stopAppends(ctx context.Context) (end int64, _ error) {
	_ = s.work.SaveAll(ctx) // for renewals, which may not use the headroom; SaveProgress warns of a full disk
	s.stopping.Store(true)
	written := make(chan error, 1)
	go func() { // each step can wait for a disk that stalls
		s.awaitAppends()
		s.work.SaveProgress(ctx)
		written <- s.publish(ctx, s.appender.End())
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
	s.fetched.Close()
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
		err = s.checkpoints.SaveLast(context.Background())
	}
	if err == nil {
		s.archiver.SealFormat()
		if err := s.tombstones.Seal(); err != nil {
			const text = "cannot rewrite the tombstones; releases up to 0.3 refuse the store until the next close"
			s.options.Logger.Warn(text, "file", s.paths.Deleted(), "error", err)
		}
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
