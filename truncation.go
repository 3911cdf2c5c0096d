package warmlog

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/fsutil"
	"github.com/warmlog/warmlog/internal/layout"
	"github.com/warmlog/warmlog/message"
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
		if err = s.deleted.truncate(s.paths.Deleted(), off); err == nil {
			s.dispatch.limitDeletions(off)
		}
		return err
	}
	// The search for the boundary reads the files.
	if err := s.appender.Commit(ctx, s.appender.End()); err != nil {
		return err
	}
	last, stored, err := s.lastBelow(ctx, off)
	if err != nil {
		return fmt.Errorf("truncate at %d: %w", off, err)
	}
	rest, err := s.prepareTruncation(off)
	if err == nil {
		if err = s.beginTruncation(off); err != nil && rest != nil {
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
	if err := s.truncate(context.WithoutCancel(ctx), off, last, stored, rest); err != nil {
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

// prepareTruncation does the parts that need disk space: it copies the removed bytes to quarantine, and the
// rest of their segment to a new file.
func (s *Store) prepareTruncation(off int64) (rest *layout.Replacement, err error) {
	for _, seg := range s.log.Segments() {
		if seg.End() <= off {
			continue
		}
		at := max(0, off-seg.Base)
		n, err := used(seg.Path(), at, seg.Size)
		if err == nil && n > at {
			err = s.quarantineFile(seg, at, n-at)
		}
		if err == nil && seg.Base < off {
			rest, err = s.copySegment(seg, at, func(int64) error { return nil })
		}
		if err != nil {
			if rest != nil {
				rest.Discard()
			}
			return nil, err
		}
	}
	return rest, nil
}

// beginTruncation records the truncation in the state file.
func (s *Store) beginTruncation(off int64) error {
	state := s.w.state
	err := state.Update(func(st *layout.State) { st.Truncating, st.TruncateTo = true, off })
	if err == nil {
		err = s.deleted.truncate(s.paths.Deleted(), off)
	}
	if err != nil {
		if undone := state.Update(func(st *layout.State) { st.Truncating, st.TruncateTo = false, 0 }); undone != nil {
			s.health.Fail(undone)
		}
	}
	return err
}

func (s *Store) quarantineFile(seg *commitlog.Segment, at, n int64) error {
	f, err := os.Open(seg.Path())
	if err != nil {
		return err
	}
	defer f.Close()
	return s.quarantineBytes(f, seg.Base+at, at, n)
}

// truncate removes the log after a physical offset and writes a checkpoint. last and stored are the physical
// offset and store time of the last record that stays, or 0.
func (s *Store) truncate(ctx context.Context, off, last, stored int64, rest *layout.Replacement) error {
	cut, err := s.truncateAll(ctx, off, last, stored, rest)
	if err == nil {
		err = s.endTruncation(cut)
	}
	if err == nil && s.checkpointLocked(ctx) != nil {
		s.options.Logger.Warn("no checkpoint after the truncation; the next open reads more of the log")
	}
	return err
}

// truncateAll truncates queues, log, index and tombstones while dispatch is stopped. It returns the queues
// that lost messages.
func (s *Store) truncateAll(ctx context.Context, off, last, stored int64, rest *layout.Replacement) (cut []*consumequeue.Queue, err error) {
	w, d := s.w, s.dispatch
	d.mu.Lock()
	defer d.mu.Unlock()
	w.index.mu.Lock()
	defer w.index.mu.Unlock()
	// Before dispatch continues: waiters may have rejected messages at offsets that get new ones.
	defer s.waiters.WakeAll(getmessage.Changed)
	// The queues first, so that no entry leads a reader to a removed record.
	for _, q := range s.queues.All() {
		changed, err := q.Truncate(off)
		if err != nil {
			return nil, err
		}
		if !changed {
			continue
		}
		cut = append(cut, q)
		if q.Next() != nil {
			_, end, _ := q.Bounds(ctx)
			s.appender.Lock()
			q.SetNext(end)
			s.appender.Unlock()
		}
	}
	if err := s.appender.Truncate(ctx, off, func() error { return s.truncateFiles(off, rest) }); err != nil {
		return nil, err
	}
	d.back(off)
	d.last.Store(last)
	d.newest.Store(stored)
	return cut, w.index.truncateLocked(off)
}

// truncateFiles removes the log after a physical offset, from its end backwards: after a kill, no record may
// follow a missing part.
func (s *Store) truncateFiles(off int64, rest *layout.Replacement) error {
	segments := s.log.Segments()
	for _, seg := range slices.Backward(segments) {
		switch {
		case seg.End() <= off:
		case seg.Base < off:
			if err := rest.Commit(); err != nil {
				return err
			}
			s.log.Reopen(seg)
		case seg == segments[0]: // the log continues in it
			if err := s.rewriteSegment(seg, 0, func(int64) error { return nil }); err != nil {
				return err
			}
			s.log.Reopen(seg)
		default:
			if err := layout.Remove(seg.Path()); err != nil {
				return err
			}
		}
	}
	s.log.Drop(max(off, s.log.Min()+1)) // the first one stays
	return fsutil.SyncDir(s.paths.CommitLog())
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

// lastBelow returns the physical offset and store time of the last record that ends at or below an offset.
// Both are 0 if there is none. It fails with [ErrNoBoundary] if no record or blank ends at the offset.
func (s *Store) lastBelow(ctx context.Context, off int64) (last, stored int64, err error) {
	// Read from the beginning of a segment: bytes within a body can look like a record.
	for base := off - off%s.log.SegmentSize(); base >= s.log.Min(); base -= s.log.SegmentSize() {
		ends := base == off
		scan := s.log.Scan(base, off, false)
		for ctx.Err() == nil {
			for scan.Next() && scan.Offset() <= off {
				last, stored = scan.Pos(), scan.View().StoreTimestamp()
			}
			var corruption *message.CorruptionError
			if !errors.As(scan.Err(), &corruption) || !scan.Resync(nil) {
				break
			}
		}
		ends = ends || scan.Offset() == off
		err := scan.Err()
		scan.Close()
		switch {
		case ctx.Err() != nil:
			return 0, 0, ctx.Err()
		case !ends && err != nil:
			return 0, 0, err
		case !ends:
			return 0, 0, ErrNoBoundary
		case stored != 0 || last != 0:
			return last, stored, nil
		}
		if off = base; base == 0 {
			break
		}
	}
	return 0, 0, nil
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
	if err := s.dropAll(ctx); err != nil {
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

// dropAll deletes the log, and clears queues, index and tombstones, while dispatch is stopped.
func (s *Store) dropAll(ctx context.Context) error {
	w, d := s.w, s.dispatch
	d.mu.Lock()
	defer d.mu.Unlock()
	w.index.mu.Lock()
	defer w.index.mu.Unlock()
	defer s.waiters.WakeAll(getmessage.Changed)
	for _, q := range s.queues.All() {
		q.Clear()
		s.appender.Lock()
		q.SetNext(0)
		s.appender.Unlock()
	}
	if err := s.appender.Truncate(ctx, 0, func() error {
		s.log.Drop(0)
		return commitlog.RemoveAll(s.paths.CommitLog())
	}); err != nil {
		return err
	}
	d.back(0)
	d.last.Store(0)
	d.newest.Store(0)
	s.fall.Store(&layout.TimeFall{})
	if err := w.index.truncateLocked(0); err != nil {
		return err
	}
	return s.deleted.save(s.paths.Deleted(), map[Deletion]int64{})
}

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
