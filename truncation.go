package warmlog

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/fsutil"
	"github.com/warmlog/warmlog/internal/layout"
	"github.com/warmlog/warmlog/internal/segments"
)

// Truncate removes the records of a follower after a physical offset, which belong to an abandoned epoch.
// Their bytes are moved to quarantine, and their messages disappear from queues and index. Slices that
// readers hold stay valid. Truncate returns once everything is on disk. If the process dies earlier, the next
// Open completes the truncation.
//
// After [ErrRole], [ErrGone], [ErrBeyond], [ErrNoBoundary] and [ErrNoSpace] nothing has changed. Any other
// error stops appends until the store is reopened.
func (r Replica) Truncate(ctx context.Context, off int64) error {
	s := r.Store
	release, err := s.holdFollower()
	if err != nil {
		return fmt.Errorf("truncate at %d: %w", off, err)
	}
	defer release()
	switch end := s.appender.End(); {
	case off < s.log.Min():
		return fmt.Errorf("truncate at %d: %w", off, ErrGone)
	case off > end:
		return fmt.Errorf("truncate at %d: %w: the log ends at %d", off, ErrBeyond, end)
	case off == end: // a follower receives a deletion before the records that precede it
		return s.dispatch.LimitDeletions(off)
	}
	// The search for the boundary reads the files.
	if err := s.appender.Commit(ctx, s.appender.End()); err != nil {
		return err
	}
	last, err := segments.FindLastRecord(ctx, s.log, off)
	if err != nil {
		return fmt.Errorf("truncate at %d: %w", off, err)
	}
	rest, err := s.files.PrepareTruncation(off)
	if err == nil {
		if err = s.beginTruncation(off); err != nil {
			rest.Discard()
		}
	}
	if err != nil {
		if fsutil.NoSpace(err) {
			err = fmt.Errorf("%w: %w", ErrNoSpace, err)
		}
		return fmt.Errorf("truncate at %d: %w", off, err)
	}
	// Ignore cancellation from here on: a half-done truncation must complete.
	if err := s.truncate(context.WithoutCancel(ctx), off, last, rest); err != nil {
		err = fmt.Errorf("truncate at %d: %w", off, err)
		s.health.Fail(err)
		return s.health.Failure()
	}
	return nil
}

// holdFollower locks out appends, deletions and checkpoints until release is called.
func (s *Store) holdFollower() (release func(), err error) {
	if err := s.enterAlone(); err != nil {
		return nil, err
	}
	s.w.checkpointMu.Lock()
	release = func() {
		s.w.checkpointMu.Unlock()
		s.leaveAlone()
	}
	switch {
	case s.Role() != getmessage.Slave:
		err = fmt.Errorf("%w: the store is the master", ErrRole)
	default:
		if err = s.health.CheckWritable(); errors.Is(err, ErrNoSpace) {
			err = nil
		}
	}
	if err != nil {
		release()
		return nil, err
	}
	return release, nil
}

// beginTruncation records the truncation in the state file.
func (s *Store) beginTruncation(off int64) error {
	state := s.w.state
	err := state.Update(func(st *layout.State) { st.Truncating, st.TruncateTo = true, off })
	if err == nil {
		err = s.dispatch.TruncateTombstones(off)
	}
	if err != nil {
		if undone := state.Update(func(st *layout.State) { st.Truncating, st.TruncateTo = false, 0 }); undone != nil {
			s.health.Fail(undone)
		}
	}
	return err
}

// truncate removes the log after a physical offset and writes a checkpoint. last and stored are the physical
// offset and store time of the last record that stays, or 0.
func (s *Store) truncate(ctx context.Context, off int64, last segments.LastRecord, rest *segments.Truncation) error {
	cut, err := s.dispatch.Truncate(ctx, off, last, rest.Commit)
	if err == nil {
		err = s.endTruncation(cut)
	}
	if err == nil && s.checkpointLocked(ctx) != nil {
		s.options.Logger.Warn("no checkpoint after the truncation; the next open reads more of the log")
	}
	return err
}

// endTruncation writes the truncated queues to disk, and clears the mark in the state file. If the mark
// stayed, the next Open would truncate new records. checkpointMu is held.
func (s *Store) endTruncation(cut []*consumequeue.Queue) error {
	w := s.w
	for _, q := range cut {
		var err error
		if w.unsynced, _, err = q.Flush(0, w.unsynced); err != nil {
			return err
		}
	}
	if err := s.syncQueues(); err != nil {
		return err
	}
	return w.state.Update(func(st *layout.State) {
		end := st.TruncateTo
		st.Truncating, st.TruncateTo = false, 0
		st.Durable, st.Indexed = min(st.Durable, end), min(st.Indexed, end)
		if st.Dispatched > end { // invalidates the queue table of that position
			st.Dispatched = max(s.log.Min(), end-end%s.log.SegmentSize())
		}
	})
}

// StartOver deletes the whole log of a follower, with queues and index. The next AppendRaw can begin at any
// segment. This is for a follower whose records the leader no longer has. To keep the records of an abandoned
// epoch, call [Replica.Truncate] first. Slices that readers hold stay valid.
//
// If the process dies during StartOver, the next Open completes it. Any error but [ErrRole] stops appends
// until the store is reopened.
func (r Replica) StartOver(ctx context.Context) error {
	s := r.Store
	release, err := s.holdFollower()
	if err != nil {
		return fmt.Errorf("start over: %w", err)
	}
	defer release()
	if len(s.log.Segments()) == 0 {
		return nil
	}
	if err := s.appender.Commit(ctx, s.appender.End()); err != nil {
		return err
	}
	if err := s.startOver(context.WithoutCancel(ctx)); err != nil {
		err = fmt.Errorf("start over: %w", err)
		s.health.Fail(err)
		return s.health.Failure()
	}
	return nil
}

func (s *Store) startOver(ctx context.Context) error {
	if err := s.w.state.Update(func(st *layout.State) { st.StartingOver = true }); err != nil {
		return err
	}
	if err := s.dispatch.Clear(ctx, s.files.DeleteAll); err != nil {
		return err
	}
	for _, q := range s.queues.All() {
		if _, _, err := q.Flush(0, nil); err != nil {
			return err
		}
	}
	if err := s.w.state.Update(reset); err != nil {
		return err
	}
	return s.checkpointLocked(ctx)
}

// reset sets the state of a store without a log.
func reset(st *layout.State) { *st = layout.State{Mode: st.Mode} }

// finishStartOver completes the StartOver of a process that died.
func finishStartOver(paths layout.Store, state *layout.StateFile) error {
	if err := commitlog.RemoveAll(paths.CommitLog()); err != nil {
		return err
	}
	all := []string{paths.Deleted()}
	for _, dir := range []string{paths.ConsumeQueue(), paths.Index()} { // which may be links or mount points
		entries, err := fsutil.List(dir)
		if err != nil {
			return err
		}
		all = append(all, entries...)
	}
	for _, path := range all {
		if err := os.RemoveAll(path); err != nil {
			return err
		}
	}
	return state.Update(reset)
}
