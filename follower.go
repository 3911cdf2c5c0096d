package warmlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/files/reserve"
	"github.com/warmlog/warmlog/internal/store/checkpoint"
	"github.com/warmlog/warmlog/internal/store/dispatch"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/segments"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/internal/store/work"
)

// SetSegmentSize implements [parts.Follower].
func (s inner) SetSegmentSize(n int64) error {
	if n == s.SegmentSize() {
		return nil
	}
	if want := s.options.SegmentSize; want != 0 {
		return fmt.Errorf("segments of %d bytes, opened with %d: %w", n, want, layout.ErrFileSize)
	}
	x, err := s.holdFollower()
	if err != nil {
		return fmt.Errorf("segments of %d bytes: %w", n, err)
	}
	defer s.releaseFollower(x)
	if err := s.retention.Limits().CheckSegmentSize(n); err != nil {
		return err
	}
	return s.appender.SetSegmentSize(n)
}

// AppendRaw implements [parts.Follower].
func (s inner) AppendRaw(ctx context.Context, off int64, b []byte) error {
	if ctx.Err() != nil { // see admitContext; a slave waits for no other store
		ctx = context.WithoutCancel(ctx)
	}
	if err := s.WriteRaw(off, b); err != nil {
		return err
	}
	return s.commit(ctx, off+int64(len(b)), StoreDefault)
}

// WriteRaw implements [parts.Follower].
func (s inner) WriteRaw(off int64, b []byte) error {
	if err := s.tryAppendRaw(off, b); err != nil {
		return fmt.Errorf("append %d raw bytes: %w", len(b), err)
	}
	return nil
}

func (s *Store) tryAppendRaw(off int64, b []byte) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	if s.Role() != getmessage.Slave {
		return fmt.Errorf("%w: the store is the master", ErrRole)
	}
	if err := s.admitRaw(b); err != nil {
		return err
	}
	before, wasEmpty := s.appender.End(), len(s.log.Segments()) == 0
	var err error
	if wasEmpty {
		err = s.beginLog(off, func() error { return s.appender.AppendRaw(off, b) })
	} else {
		err = s.putRaw(off, b)
	}
	if end := s.appender.End(); end != before && end > off { // also a part, before an error
		copied := b[:min(end-off, int64(len(b)))]
		if s.dispatch.ExpectDeletions(copied) {
			s.raiseFormat()
		}
		if s.window != nil {
			now := s.Now().UnixMilli()
			if wasEmpty && off > 0 {
				s.window.BeginLate(off, b, now)
			}
			s.window.Copied(off, copied, now)
		}
	}
	s.health.RecordAppend(int64(len(b)), err)
	return mapfile.Explained(err)
}

// admitRaw returns an error if a slave does not take some records of its master now.
//
// With a journal or trims, Retention.RefuseAbove applies only while retention can free the disk. The master finishes
// accepted work, commits, trims, and deletes topics and groups above that limit, and only those records can release
// the oldest segment.
func (s *Store) admitRaw(records []byte) error {
	if err := s.health.Backlog().AwaitRoom(context.Background()); err != nil { // Close ends the wait
		return err
	}
	err := s.health.CheckWritable()
	if err == nil {
		return s.work.AdmitRaw(context.Background(), records)
	}
	if s.health.Failure() != nil {
		return err
	}
	ownQueues := []int32{
		0, work.SettingsQueue, work.OffsetQueue, work.DeletionQueue, work.ArchiveQueue, work.TableQueue,
	}
	hasJournal := slices.ContainsFunc(ownQueues, func(id int32) bool { return s.queues.Get(JournalTopic, id) != nil })
	if !hasJournal && !s.trims.IsUsed() && !trim.IsAmong(records) && s.work.LeadingWork(records) == 0 {
		return err
	}
	log := s.paths.CommitLog()
	isKept := s.health.IsSet(health.KeptJournal, log) || s.health.IsSet(health.KeptUnread, log) ||
		s.health.IsSet(health.KeptShared, log) || s.health.IsSet(health.KeptUnarchived, log)
	if isKept || s.retention.Limits().DeleteAbove == 0 {
		return s.work.AdmitRaw(context.Background(), records)
	}
	return err
}

// putRaw passes bytes of a master's log to the appender. On a full disk, the trims and results among them may use the
// reserve as they did at the master. So may the records before them, because a slave cannot skip any.
func (s *Store) putRaw(off int64, b []byte) error {
	end := off + int64(len(b))
	err := s.appender.AppendRaw(off, b)
	for errors.Is(err, ErrNoSpace) {
		at := s.appender.End()
		if at < off || at >= end { // the error is not that of bytes that are missing in the log
			return err
		}
		rest := b[at-off:]
		n, frees := trim.Leading(rest)
		if blank := shortBlank(rest[n:]); !frees && blank > 0 {
			// The trim that frees may be in the next segment, which a slave gets only after it has stored this one.
			n, frees = n+blank, true
		} else if !frees {
			n = max(n, s.work.LeadingWork(rest))
		}
		if n == 0 {
			return err
		}
		access := reserve.Allowance
		if frees {
			access = reserve.All
		}
		if err := s.appender.AppendRawWith(access, at, rest[:n]); err != nil || n == len(rest) {
			return err
		}
		err = s.appender.AppendRaw(at+int64(n), rest[n:])
	}
	return err
}

// shortBlank returns the size of the blank with which some bytes begin, if that is short enough to precede a trim.
// Otherwise it returns 0.
func shortBlank(b []byte) int {
	const maxShort = 1 << 10
	if len(b) < framing.BlankSize {
		return 0
	}
	if size, magic := framing.Size(b); magic == framing.MagicBlank && int(size) <= min(len(b), maxShort) {
		return int(size)
	}
	return 0
}

// Truncate implements [parts.Follower].
func (s inner) Truncate(ctx context.Context, off int64) error {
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
	cut.AdmitReaders()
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

// StartOver implements [parts.Follower].
func (s inner) StartOver(ctx context.Context) error {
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

// Numbering implements [parts.Reads].
func (s inner) Numbering(ctx context.Context, at int64) (list []consumequeue.Start, err error) {
	err = s.whileOpen(func() error {
		s.dispatch.CatchUp()
		if to := max(s.dispatch.Offset(), s.log.Min()); at > to {
			return fmt.Errorf("%w: the log is dispatched up to %d", ErrBeyond, to)
		}
		list, err = s.dispatch.Numbering(ctx, at)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("numbering at %d: %w", at, s.explained(err))
	}
	return list, nil
}

// AdoptNumbering implements [parts.Follower].
func (s inner) AdoptNumbering(ctx context.Context, at int64, list []consumequeue.Start) error {
	if err := s.adoptNumbering(ctx, at, list); err != nil {
		return fmt.Errorf("adopt the numbering at %d: %w", at, err)
	}
	return nil
}

func (s *Store) adoptNumbering(ctx context.Context, at int64, list []consumequeue.Start) error {
	for _, one := range list {
		if !dispatch.ValidStart(one) {
			return fmt.Errorf("%w: offset %d of %.300q/%d", ErrInvalid, one.Offset, one.Topic, one.QueueID)
		}
	}
	x, err := s.holdFollower()
	if err != nil {
		return err
	}
	defer s.releaseFollower(x)
	if len(s.log.Segments()) == 0 && at != 0 {
		if err := s.beginLog(at, func() error { return s.appender.Begin(at) }); err != nil {
			return s.explained(err)
		}
	}
	begin, end := s.log.Min(), s.appender.End()
	if at > end {
		return fmt.Errorf("%w: the log ends at %d", ErrBeyond, end)
	}
	if begin == 0 { // the log has all messages
		return nil
	}
	s.dispatch.CatchUp()
	moved, err := s.dispatch.ContinueQueues(ctx, list)
	if err != nil {
		return s.explained(err)
	}
	if s.tables.IsUsed() {
		s.raiseFormat()
	}
	if len(moved) > 0 || begin == end {
		layout.RecordExpired(s.paths, begin) // or the journal and backups take the missing part for a loss
	}
	// The queue table is enough for now. The files of 100,000 queues take seconds, in which the leader's retention can
	// delete the segment that this store is about to copy.
	defer s.dispatch.KeepNumbering(moved)
	if err := x.Save(ctx); err != nil {
		return err
	}
	layout.RecordNumbered(s.paths)
	return nil
}

// beginLog runs an operation that creates the first segment of a follower at a physical offset. It records first that
// the leader has deleted the log below, or the journal and backups would take that part for a loss.
func (s *Store) beginLog(at int64, create func() error) error {
	if below, known, _ := layout.ReadExpired(s.paths); known && below == at { // as in a new store
		return create()
	}
	return segments.WithEvidence(s.log, s.paths, s.reserve, layout.Expiry{Below: at, RecordsEnd: at}, create)
}

// IsNumbered implements [parts.Follower].
func (s inner) IsNumbered() bool { return s.log.Min() == 0 || layout.IsNumbered(s.paths) }
