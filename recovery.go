package warmlog

import (
	"cmp"
	"context"
	"log/slog"
	"math"
	"path/filepath"
	"slices"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/store/indexer"
	"github.com/warmlog/warmlog/internal/store/keyindex"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/recovery"
	"github.com/warmlog/warmlog/internal/store/repair"
	"github.com/warmlog/warmlog/internal/store/scrub"
	"github.com/warmlog/warmlog/message"
)

// Recovery is the state of the log's end that Open found.
type Recovery struct {
	// Clean is set if the last writer closed the store, and the log is not shorter than it was then.
	Clean bool
	// Missing is an [ErrLogMissing] that did not prevent Open; nil: the log is complete.
	Missing error
	// End is the place where the log ends, with the reason. It is usually message.ErrMagic: nothing was written
	// there yet.
	End *message.CorruptionError
	// Dispatched is the physical offset below which the last checkpoint had every record in the files of its queue, or
	// 0 if that is not known.
	Dispatched int64
}

// Recovery returns the state of the log's end that Open found.
func (s *Store) Recovery() Recovery {
	found := &s.recovered
	r := Recovery{Clean: !found.Plan.Unclean, Missing: cmp.Or(found.Missing, recovery.MissingSegments(s.log))}
	r.End = s.log.Corruption(s.log.Max(), message.ErrMagic)
	if t := found.EndReason; t != nil && t.File == r.End.File && t.Offset == r.End.Offset {
		r.End = t
	}
	switch {
	case !s.readOnly:
		r.Dispatched = s.state.Last().Dispatched
	case found.Plan.TrustState:
		r.Dispatched = found.State.Dispatched
	}
	return r
}

// Losses implements [parts.Reads].
func (s inner) Losses(ctx context.Context) ([]*message.CorruptionError, error) {
	return recovery.FindLosses(ctx, s.recoveryParts(), s.recovered)
}

// Notes returns irregularities of the store's files that Open found, one line each.
func (s *Store) Notes() []string { return append(s.log.Notes(), s.notes.lines...) }

// notes are the irregularities that Open found. They need no lock, because only Open adds to them.
type notes struct {
	logger *slog.Logger
	lines  []string
}

func (n *notes) add(line string) {
	n.logger.Warn(line)
	n.lines = append(n.lines, line)
}

// recoveryParts returns the parts of the store for package recovery.
func (s *Store) recoveryParts() recovery.Parts {
	report := s.options.Events.Progress
	return recovery.Parts{
		Files: s.files, Dispatcher: s.dispatch, State: s.state, Checkpoints: s.checkpoints, Logger: s.options.Logger,
		Corrupt:  &s.corrupt,
		Progress: func(phase string, done, total int64) { report(Progress{phase, done, max(done, total)}) },
	}
}

// recoverLog finds the end of the log, and dispatches the records since the last checkpoint.
func (s *Store) recoverLog(ctx context.Context, markers recovery.Markers) error {
	o, p := &s.options, s.recoveryParts()
	if err := s.corrupt.Load(s.paths); err != nil {
		s.notes.add(err.Error())
	}
	findings, err := recovery.Inspect(p, recovery.Settings{
		ReadOnly: o.ReadOnly, Slave: o.Role == getmessage.Slave, AcceptLoss: o.AcceptLoss, DropBehind: o.DropBehind,
		CheckBytes: s.checkBytes(), SegmentSize: o.SegmentSize, Repairing: parts.SetupOf(o).Repairing,
	}, markers)
	if err != nil {
		return err
	}
	s.recovered, err = recovery.Run(ctx, p, findings, recovery.MakePlan(findings))
	if err == nil && !o.ReadOnly {
		layout.BeginExpired(s.paths, s.log.Min())
	}
	if len(s.recovered.Corrupt)+len(s.corrupt.All()) > 0 {
		s.reader.Distrust()
	}
	return err
}

// Corruptions returns the corrupt parts of the log: those that Open skipped and, unless the store is read-only, those
// that the scrub, reads, a verification or replication have found since. It omits those that were repaired or deleted.
// The store stops examining further corruption at about 4,000 parts.
//
// A writable store checks its log and its queues in the background, and so finds corruption within a week of running
// time, also if no consumer reads the record. [OnDisk] has the progress of this scrub.
//
// A store with replication asks its connected master or slaves for the intact bytes, and moves the old ones to
// quarantine. If no node has the record, readers skip it, and slaves and snapshots copy the corrupt bytes. In a node,
// consumers and followers first wait for an absent node that may have it: see docs/backup.md#corruption.
func (s *Store) Corruptions() []*message.CorruptionError {
	var all []*message.CorruptionError
	known := map[int64]bool{}
	for _, c := range s.recovered.Corrupt {
		off := offsetOf(c)
		if s.repairer == nil || off >= s.log.Min() && (s.repairer.Patches() == 0 || !s.repairer.IsIntact(off)) {
			all, known[off] = append(all, c), true
		}
	}
	for _, listed := range s.corrupt.All() {
		if !known[listed.From] {
			all = append(all, repair.Describe(s.log, listed))
		}
	}
	return all
}

// awaitRepair is the step that every reader takes before it gives up the record at a physical offset: see
// [repair.Repairer.Await]. It reports whether to read the record once more. After an error the record is not given up.
func (s *Store) awaitRepair(ctx context.Context, off int64) (again bool, err error) {
	if s.repairer == nil { // the store is read-only, or is being opened
		s.corrupt.Suspect(off)
		return false, nil
	}
	again, err = s.repairer.Await(ctx, off)
	if err == nil && s.closed.Load() {
		err = ErrClosed
	}
	return again && err == nil, err
}

// isAwaited reports whether a node that has not answered may still repair the record at a physical offset.
func (s *Store) isAwaited(off int64) bool {
	return s.repairer != nil && len(s.repairer.Unasked(off)) > 0
}

// awaitAllNodes is awaitRepair for a reader that never returns to a record. It also waits for absent nodes.
func (s *Store) awaitAllNodes(ctx context.Context, off int64) (again bool, err error) {
	again, err = s.awaitRepair(ctx, off)
	for err == nil && !s.options.Strict && s.isAwaited(off) && !s.repairer.IsIntact(off) {
		wake.Pause(ctx, remote.Patience)
		if _, err = s.awaitRepair(ctx, off); err == nil {
			err = ctx.Err()
		}
	}
	return err == nil && (again || s.repairer != nil), err
}

// logLimited logs a line that can repeat for each corrupt record.
func (s *Store) logLimited(level slog.Level, msg string, args ...any) {
	s.corrupt.Lines.Log(s.options.Logger, level, msg, args...)
}

// offsetOf returns the physical offset of corruption in a segment.
func offsetOf(c *message.CorruptionError) int64 {
	base, _ := layout.ParseFileName(filepath.Base(c.File))
	return base + c.Offset
}

// openRepairer creates the repairer of a writable store, and passes it the corruption that Open has skipped.
func (s *Store) openRepairer() *repair.Repairer {
	if s.readOnly {
		return nil
	}
	if err := s.corrupt.Keep(s.log.Min(), s.recovered.End); err != nil {
		s.options.Logger.Warn("cannot save the list of corrupt records", "error", err)
	}
	for _, c := range s.recovered.Corrupt {
		s.corrupt.Suspect(offsetOf(c))
	}
	s.repairer = repair.New(repair.Options{
		Files: s.files, Appender: s.appender, Dispatcher: s.dispatch, Checkpoints: s.checkpoints, State: s.state,
		Corrupt: &s.corrupt, Health: s.health, Logger: s.options.Logger,
		WhileOpen: s.whileOpen, Alone: s.whileAlone, AppendRaw: s.inner().AppendRaw,
		IsIndexed: s.isIndexed, Overwritten: s.forgetBytes, Found: s.reader.Distrust, Repaired: s.renewDerived,
		Donors: s.view.Sources().Donors,
	})
	return s.repairer
}

// openScrubber creates the scrubber of a writable store that has its repairer.
func (s *Store) openScrubber() {
	s.scrubber = scrub.New(scrub.Options{
		Paths: s.paths, Log: s.log, Appender: s.appender, Dispatcher: s.dispatch, Corrupt: &s.corrupt,
		Repairer: s.repairer, Health: s.health, Logger: s.options.Logger, Clock: s.options.Clock,
		Period: parts.SetupOf(&s.options).ScrubPeriod,
	})
}

// renewDerived derives the state again that has come from the bytes between two physical offsets, which were corrupt.
// The repairer has renewed queues and index. All other such state of the store must be named here.
func (s *Store) renewDerived(ctx context.Context, from, to int64) error {
	s.states.Repaired(from, to)
	s.tables.Repaired()
	s.deletions.job.Request()
	s.retention.Renew()
	if s.window == nil {
		return nil
	}
	return s.window.Restore(ctx, s.bulkRecords(), from, to, s.Now().UnixMilli())
}

// forgetExpiredCorruption removes the corrupt ranges that retention has deleted from their list.
func (s *Store) forgetExpiredCorruption() {
	if len(s.corrupt.All()) > 0 {
		_ = s.whileOpen(func() error { return s.corrupt.Keep(s.log.Min(), math.MaxInt64) }) // the next call tries again
	}
}

// isIndexed reports whether the index has all keys of a record, or is switched off. It has those of deleted ones, too.
func (s *Store) isIndexed(ctx context.Context, v *message.View) bool {
	if s.options.NoIndex {
		return true
	}
	for key := range v.IndexKeys() {
		found, err := s.index.Find(ctx, keyindex.Query{
			Topic: string(v.Topic()), Key: string(key), From: v.StoreTimestamp(), To: v.StoreTimestamp(),
			Max: maxEqualKeys, LogMin: s.log.Min(), LogEnd: s.log.Max(), Buffered: s.indexer.Buffered(),
		}, &indexer.Records{Log: s.log})
		if err != nil || !slices.Contains(found.Offsets, v.PhysicalOffset()) {
			return false
		}
	}
	return true
}

// maxEqualKeys limits the records of one millisecond with the same key among which isIndexed searches.
const maxEqualKeys = 1 << 12
