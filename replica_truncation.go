package warmlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/checkpoint"
	"github.com/warmlog/warmlog/internal/store/segments"
)

// Truncate removes the records of a follower after a physical offset, which belong to an abandoned epoch.
// Their bytes are moved to quarantine, and their messages disappear from queues and index. Trims and deletions among
// them are taken back, for which Truncate can read the whole log. Slices that readers hold stay valid. Truncate returns
// once everything is on disk. If the process dies earlier, the next Open completes the truncation.
// If the offset lies within a batch, its first records stay in the log, but are hidden.
//
// After [ErrRole], [ErrGone], [ErrBeyond], [ErrNoBoundary] and [ErrNoSpace] nothing has changed. Any other
// error stops appends until the store is reopened.
func (r Replica) Truncate(ctx context.Context, off int64) error {
	s := r.Store
	if s.readOnly || s.Role() != getmessage.Slave || off < s.log.Min() || off >= s.log.Max() {
		return s.truncateAt(ctx, off)
	}
	return s.states.Truncate(ctx, off, func() error { return s.truncateAt(ctx, off) })
}

func (s *Store) truncateAt(ctx context.Context, off int64) error {
	x, err := s.holdFollower()
	if err != nil {
		return fmt.Errorf("truncate at %d: %w", off, err)
	}
	defer s.releaseFollower(x)
	switch end := s.appender.End(); {
	case off < s.log.Min():
		return fmt.Errorf("truncate at %d: %w", off, ErrGone)
	case off > end:
		return fmt.Errorf("truncate at %d: %w: the log ends at %d", off, ErrBeyond, end)
	case off == end: // a tombstone without a record can lie beyond the end
		return s.dispatch.LimitDeletions(off)
	case off == s.appender.Whole():
		return s.dropOpenBatch(ctx, x)
	}
	// The search for the boundary reads the files.
	if err := s.appender.Commit(ctx, s.appender.End()); err != nil {
		return err
	}
	last, err := segments.FindLastRecord(ctx, s.log, off)
	if err != nil {
		return fmt.Errorf("truncate at %d: %w", off, err)
	}
	cut, err := s.files.PrepareTruncation(off)
	if err == nil {
		err = s.beginTruncation(x, off, cut)
	}
	if err != nil {
		if fsutil.NoSpace(err) {
			err = fmt.Errorf("%w: %w", ErrNoSpace, err)
		}
		return fmt.Errorf("truncate at %d: %w", off, err)
	}
	// Ignore cancellation from here on: a half-done truncation must complete.
	if err := s.truncate(context.WithoutCancel(ctx), x, off, last, cut); err != nil {
		err = fmt.Errorf("truncate at %d: %w", off, err)
		s.health.Fail(err)
		return s.health.Failure()
	}
	return nil
}

// beginTruncation marks a prepared truncation in the state file, or else discards it.
func (s *Store) beginTruncation(x checkpoint.Exclusive, off int64, cut *segments.Truncation) error {
	err := x.BeginTruncation(off)
	if err == nil {
		return nil
	}
	if s.health.Failure() != nil { // the mark may have stayed
		cut.KeepCopies()
	}
	cut.Discard()
	return err
}

// dropOpenBatch removes the last batch of a follower's log if that is incomplete. Its bytes are moved to quarantine.
func (s *Store) dropOpenBatch(ctx context.Context, x checkpoint.Exclusive) error {
	off := s.appender.Whole()
	if off == s.appender.End() {
		return nil
	}
	if err := x.BeginTruncation(off); err != nil {
		return fmt.Errorf("remove the incomplete batch at %d: %w", off, err)
	}
	ctx = context.WithoutCancel(ctx) // a half-done truncation must complete
	files := s.files
	files.Note = func(line string) { s.options.Logger.Warn(line) }
	err := s.dispatch.TruncateHidden(ctx, off, func() error { return files.CutInPlace(ctx, off) })
	if err == nil {
		err = x.EndTruncation(ctx, nil)
	}
	if err != nil {
		s.health.Fail(fmt.Errorf("remove the incomplete batch at %d: %w", off, err))
		return s.health.Failure()
	}
	return nil
}

// holdFollower locks out appends, deletions and checkpoints until releaseFollower is called.
func (s *Store) holdFollower() (checkpoint.Exclusive, error) {
	if err := s.enterAlone(); err != nil {
		return checkpoint.Exclusive{}, err
	}
	x := s.checkpoints.Exclusive()
	err := s.health.CheckWritable()
	switch {
	case s.Role() != getmessage.Slave:
		err = fmt.Errorf("%w: the store is the master", ErrRole)
	case errors.Is(err, ErrNoSpace), errors.Is(err, ErrBusy): // these refuse only new records
		err = nil
	}
	if err != nil {
		s.releaseFollower(x)
		return checkpoint.Exclusive{}, err
	}
	return x, nil
}

// releaseFollower ends what holdFollower began.
func (s *Store) releaseFollower(x checkpoint.Exclusive) {
	x.Release()
	s.leaveAlone()
}

// truncate removes the log after a physical offset, and writes a checkpoint. last is the last record that stays.
func (s *Store) truncate(
	ctx context.Context, x checkpoint.Exclusive, off int64, last segments.LastRecord, cut *segments.Truncation,
) error {
	shortened, err := s.dispatch.Truncate(ctx, off, last, cut.Commit)
	if err != nil {
		return err
	}
	s.timeline.Truncate(off)
	if err := x.EndTruncation(ctx, shortened); err != nil {
		return err
	}
	if x.Save(ctx) != nil {
		s.options.Logger.Warn("no checkpoint after the truncation; the next open reads more of the log")
	}
	return nil
}

// StartOver deletes the whole log of a follower, with queues and index. The next AppendRaw can begin at any
// segment. This is for a follower whose records the leader no longer has. To keep the records of an abandoned
// epoch, call [Replica.Truncate] first. Slices that readers hold stay valid.
//
// If the process dies during StartOver, the next Open completes it. Any error but [ErrRole] stops appends
// until the store is reopened.
func (r Replica) StartOver(ctx context.Context) error {
	s := r.Store
	x, err := s.holdFollower()
	if err != nil {
		return fmt.Errorf("start over: %w", err)
	}
	defer s.releaseFollower(x)
	s.view.Sources().StartOver()
	if err := cmp.Or(layout.ForgetNumbered(s.paths), s.archiver.StartOver()); err != nil {
		s.health.Fail(fmt.Errorf("start over: %w", err))
		return s.health.Failure()
	}
	if len(s.log.Segments()) == 0 {
		return nil
	}
	if err := s.appender.Commit(ctx, s.appender.End()); err != nil {
		return err
	}
	s.timeline.Truncate(0)
	defer s.states.StartedOver()
	if err := s.startOver(context.WithoutCancel(ctx), x); err != nil {
		err = fmt.Errorf("start over: %w", err)
		s.health.Fail(err)
		return s.health.Failure()
	}
	return nil
}

// startOver keeps the segments that replication has named in a [layout.Gap] before its call of StartOver.
func (s *Store) startOver(ctx context.Context, x checkpoint.Exclusive) error {
	if err := x.BeginStartOver(); err != nil {
		return err
	}
	all := layout.Expiry{Below: s.log.Limit(), RecordsEnd: s.log.Limit()}
	segments.RecordDeletion(s.paths, s.reserve, all)
	removeLog := func() error { return s.reserve.Spend(s.files.DeleteAll) } // a name in quarantine can need a block
	if err := s.dispatch.Clear(ctx, removeLog); err != nil {
		return err
	}
	if err := x.EndStartOver(); err != nil {
		return err
	}
	return x.Save(ctx)
}
