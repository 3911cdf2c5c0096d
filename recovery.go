package warmlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/internal/checkpoint"
	"github.com/warmlog/warmlog/internal/dispatch"
	"github.com/warmlog/warmlog/internal/fsutil"
	"github.com/warmlog/warmlog/internal/layout"
	"github.com/warmlog/warmlog/internal/pipeline"
	"github.com/warmlog/warmlog/message"
)

// errLostEnd is the corruption of a log that ends before the durable offset of the state file.
var errLostEnd = message.NewKind("lost-end", "the log ends here, but it was longer before")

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
	r := Recovery{Clean: !s.abort.Exists, Missing: s.logMissing, End: s.log.Corruption(s.log.Max(), message.ErrMagic)}
	if t := s.endReason; t != nil && t.File == r.End.File && t.Offset == r.End.Offset {
		r.End = t
	}
	switch {
	case s.w != nil:
		r.Dispatched = s.w.state.Last().Dispatched
	case s.stateKnown:
		r.Dispatched = s.state.Dispatched
	}
	return r
}

// recovery reads the end of the log when a store is opened. It finds the end, and dispatches the records
// since the last checkpoint.
type recovery struct {
	s   *Store
	ctx context.Context
	to  int64 // physical offset where reading ends
	// durable is the physical offset below which all records were on disk. An invalid record below it is
	// corrupt; above it, one ends the log.
	durable int64
	noted   bool  // durable comes from the state file
	last    int64 // base of the last segment with a record
	saved   int64 // offset from which the next Open continues if this one is killed

	// visible is the high watermark of a follower: see Store.initialWatermark. Later records are read only to
	// find the end of the log. If there are any, hasHidden is set. visibleEnd is the end of the last visible
	// record.
	visible, visibleEnd int64
	hasHidden           bool

	replay  dispatch.Replay
	corrupt []dispatch.Range // skipped parts of the log, by physical offset
}

// checkLog compares the length of the log with the state file, before anything is changed.
func (s *Store) checkLog() error {
	// A RocketMQ broker that has written to the store since would have left a checkpoint.
	st, known := s.state, s.stateKnown || s.queuesLost || s.stateFound && s.checkpoint == layout.Checkpoint{}
	was := max(st.Durable, st.Dispatched)
	if !s.stateFound { // both offsets, because the checkpoint has no checksum
		was = min(s.checkpoint.LogicsOffset, s.checkpoint.ConfirmOffset)
	}
	end := s.log.Limit()
	name := s.log.Corruption(end, ErrLogMissing)
	switch {
	case known && was > end && !(st.Truncating && st.TruncateTo <= end):
	case !s.stateFound && was > 0 && was >= end: // a record began there
	case !known && end == 0 && s.dispatch.AnyQueueFile():
	default:
		return nil
	}
	s.logMissing = fmt.Errorf("%w: the log ends at %d, at the last checkpoint it ended at %d; restore %s, or open the store with AcceptLoss", name, end, was, name.File)
	if !s.readOnly && !s.options.AcceptLoss {
		return s.logMissing
	}
	s.note("%v: the log ends at %d, before it ended at %d", name, end, was)
	if !s.readOnly && end == 0 {
		for _, q := range s.queues.All() {
			q.Clear()
		}
	}
	s.stateKnown = false
	s.abort.Exists = true // the log ends after its last valid record
	return nil
}

// recover finds the end of the log, and dispatches the records since the last checkpoint.
func (s *Store) recover(ctx context.Context) error {
	start := dispatch.ReplayStart{Fall: s.state.Fall, StateTrusted: s.stateKnown, LogMissing: s.logMissing != nil}
	segments := s.log.Segments()
	if len(segments) == 0 {
		replay := s.dispatch.BeginReplay(start)
		if err := s.openIndex(ctx, replay, 0); err != nil {
			return err
		}
		return replay.Finish(ctx, 0, nil)
	}
	s.log.SetMax(s.log.Limit()) // allows reads before the end is known
	last := s.log.LastStarted()
	r := recovery{s: s, ctx: ctx, to: s.log.Limit(), visible: s.initialWatermark()}
	from := s.recoveryBegin(segments, last)
	if last != nil {
		r.durable, r.last = last.Base, last.Base
	}
	shortened := s.logMissing != nil
	if s.stateKnown && s.state.Dispatched > s.log.Min() && (s.unwritten(s.checkpoint.LogicsOffset) || s.noRecordEndsAt(s.state.Dispatched)) {
		shortened = true
		s.stateKnown, s.abort.Exists = false, true // the log is older than the state
	}
	if s.stateKnown || s.queuesLost {
		r.durable, r.noted = s.state.Durable, true
	}
	if s.stateKnown {
		if s.state.Truncating {
			r.to = min(r.to, s.state.TruncateTo)
		}
		var table *checkpoint.Table
		if s.state.Dispatched <= r.to {
			found, corrupt, err := checkpoint.ReadTable(s.paths, s.state.Dispatched)
			if err != nil {
				return err
			}
			for _, one := range corrupt {
				s.note("%v", one)
			}
			table = found
		}
		if table != nil {
			table.Apply(s.dispatch)
			if !s.readOnly {
				s.checkpoints.KeepTable(table)
			}
			start.AllQueuesKnown = table.Complete
			from = s.state.Dispatched
			start.Last.Offset, start.Last.StoreTime = s.checkpoint.LogicsOffset, s.checkpoint.PhysicTime
		} else {
			from = min(from, max(segments[0].Base, r.to-r.to%s.log.SegmentSize()))
		}
	}
	s.trim = s.state.Truncating && s.stateKnown || s.options.AcceptLoss && !s.stateKnown ||
		s.abort.Exists && (s.adopting() || from != s.state.Dispatched)
	if r.visible < from {
		from = max(segments[0].Base, r.visible-r.visible%s.log.SegmentSize())
	}
	// Corruption above the watermark ends the log: the leader sends those records again.
	r.durable = min(r.durable, r.visible, r.to)
	s.from, start.From, start.StateTrusted = from, from, s.stateKnown
	r.replay = s.dispatch.BeginReplay(start)
	if err := s.openIndex(ctx, r.replay, from); err != nil {
		return err
	}
	end, err := r.read(from)
	if err != nil {
		return err
	}
	s.end = end
	if was := max(s.state.Durable, s.state.Dispatched); shortened && end < was {
		s.note("%v: physical offsets %d to %d are lost", s.log.Corruption(end, errLostEnd), end, was)
	}
	if r.hasHidden {
		end = r.visibleEnd
	}
	return r.replay.Finish(ctx, end, r.corrupt)
}

// openIndex opens the index for writing, and adds what it lacks of the records below a physical offset.
func (s *Store) openIndex(ctx context.Context, replay dispatch.Replay, from int64) error {
	if s.readOnly {
		return nil
	}
	indexed := from
	if s.stateKnown {
		indexed = max(s.log.Min(), min(from, s.state.Indexed))
	}
	files, err := fsutil.List(s.paths.Index())
	if err != nil {
		return err
	}
	if len(files) == 0 && !(s.stateKnown && s.state.Keyless) {
		indexed = s.log.Min() // the files were lost
	}
	lost := s.w.state.LowerIndexed
	if s.stateKnown && indexed < s.state.Indexed {
		// If the process is killed during the rebuild, the next Open must not take the index for complete.
		if err := lost(indexed); err != nil {
			return err
		}
	}
	end := int64(math.MaxInt64)
	if s.abort.Exists || s.state.Truncating {
		end = indexed // the unsynced part may be incomplete, and the log may end earlier
	}
	return replay.OpenIndex(ctx, dispatch.IndexStart{
		Indexed: indexed, RemoveFrom: end, Lost: lost, Note: s.noteLine,
		Progress: func(done, total int64) { s.report("indexing", done, total) },
	})
}

// adopting reports whether another engine has written to the store since this engine's last checkpoint.
func (s *Store) adopting() bool { return !s.stateKnown || s.state.Adopting }

// unwritten reports whether the log has only zeros at a physical offset.
func (s *Store) unwritten(off int64) bool {
	scan := s.log.Scan(off, s.log.Limit(), false)
	defer scan.Close()
	return scan.Unwritten()
}

// noRecordEndsAt reports whether no record can end at a physical offset, because too many zeros precede it. The
// end of a segment can follow a blank.
func (s *Store) noRecordEndsAt(off int64) bool {
	return off%s.log.SegmentSize() != 0 && s.unwritten(off-message.BlankSize)
}

// recoveryBegin returns where recovery begins to read if the state file does not specify it. It is the
// beginning of a segment.
func (s *Store) recoveryBegin(segments []*commitlog.Segment, last *commitlog.Segment) int64 {
	i := len(segments) - 1
	for i > 0 && last != nil && segments[i] != last {
		i--
	}
	check := s.options.CheckBytes
	if last == nil || check < 0 || !s.dispatch.AnyQueueFile() {
		return segments[0].Base
	}
	if check == 0 {
		check = defaultCheckBytes
	}
	end := segments[i].End()
	for i > 0 && end-segments[i-1].Base <= check {
		i--
	}
	if s.abort.Exists {
		// RocketMQ's rule after an unclean stop: begin with a segment whose first record is older than the
		// last flush.
		flushed := s.checkpoint.MinTimestamp()
		for i > 0 && !s.beginsBefore(segments[i], flushed) {
			i--
		}
	}
	return segments[i].Base
}

func (s *Store) beginsBefore(seg *commitlog.Segment, flushed int64) bool {
	v, _, err := s.log.ReadRecord(seg.Base, 0, nil)
	return err == nil && v.StoreTimestamp() > 0 && v.StoreTimestamp() <= flushed
}

// read reads the log from a physical offset on, and returns its end.
func (r *recovery) read(from int64) (int64, error) {
	s := r.s
	scan := s.log.Scan(from, r.to, true)
	defer scan.Close()
	if s.options.DropBehind {
		scan.DropBehind(math.MaxInt64)
	} else if s.abort.Exists {
		// Readers need the last segment. Earlier ones must not evict it from the page cache.
		scan.DropBehind(r.last)
	}
	// Only the pipeline uses queues, dispatcher and index until it is drained.
	stages := []func(*message.View) error{r.replay.Dispatch}
	if !s.readOnly {
		stages = append(stages, r.replay.Index)
	}
	pipe := pipeline.New(stages...)
	defer pipe.Close()
	scan.SwapBuffer(pipe.Trade)
	r.saved, r.visibleEnd = from, from
	for {
		for n := 0; scan.Next(); n++ {
			v := scan.View()
			r.hasHidden = r.hasHidden || scan.Offset() > r.visible
			if r.saves(scan.Pos()) {
				if err := pipe.Drain(); err != nil {
					return 0, err
				}
				if err := r.save(scan.Pos()); err != nil {
					return 0, err
				}
			}
			if s.abort.Exists && v.Torn() {
				if err := pipe.Drain(); err != nil {
					return 0, err
				}
				if r.replay.IsTornWrite(scan) {
					s.endReason = s.log.Corruption(scan.Pos(), message.ErrUnfinished)
					return scan.Pos(), nil
				}
			}
			if r.hasHidden {
				s.endTime = max(s.endTime, v.StoreTimestamp())
			} else {
				pipe.Put(v)
				r.visibleEnd = scan.Offset()
			}
			if n%1024 == 0 {
				if err := cmp.Or(r.ctx.Err(), pipe.Err()); err != nil {
					return 0, err
				}
				s.report("reading the log", scan.Pos()-from, max(r.last+s.log.SegmentSize(), scan.Pos())-from)
			}
		}
		if err := pipe.Drain(); err != nil {
			return 0, err
		}
		if scan.Err() == nil {
			return scan.Offset(), nil
		}
		if scan.SkipDeleted() {
			continue
		}
		var corruption *message.CorruptionError
		if !errors.As(scan.Err(), &corruption) {
			return 0, scan.Err()
		}
		at := scan.Offset()
		if !r.continues(scan) {
			s.endReason = corruption
			if r.noted && at < r.durable {
				s.corruption(s.log.Corruption(at, errLostEnd))
				s.note("the log ends at %d, but was on disk up to %d: %d bytes are lost", at, r.durable, r.durable-at)
			}
			return at, nil
		}
		s.corruption(corruption)
		r.corrupt = append(r.corrupt, dispatch.Range{From: at, To: scan.Offset()})
	}
}

// continues moves a scan past the corruption that stopped it. It returns false if the log ends there.
func (r *recovery) continues(scan *commitlog.Scanner) bool {
	s, at := r.s, scan.Offset()
	switch {
	case at < r.durable && scan.Resync(nil):
	case at < r.durable && at < r.last:
		scan.Skip(at - at%s.log.SegmentSize() + s.log.SegmentSize())
	case scan.Unwritten(), r.noted && r.durable == s.state.Durable && s.noRecordEndsAt(r.durable):
		return false // the log is older than the state
	case at < r.durable && r.noted: // the last records are corrupt
		scan.Skip(r.durable)
	case !s.abort.Exists && scan.Resync(r.replay.HasQueueEntry):
	case !s.abort.Exists && r.replay.FindClaimedEnd(dispatch.Range{From: at, To: r.to}) > at:
		// The broker that closed the log left queue entries for its last records, which are corrupt.
		scan.Skip(r.replay.FindClaimedEnd(dispatch.Range{From: at, To: r.to}))
	default:
		return false
	}
	return true
}

func (s *Store) report(phase string, done, total int64) {
	s.options.Events.Progress(Progress{phase, done, max(done, total)})
}

// A long recovery saves its progress. If a watchdog kills the process, the next one continues from there.

// saveEvery is the interval between saves, in bytes of the log. Reading that much takes a second or more, and
// saving a tenth of that time.
func (s *Store) saveEvery() int64 { return min(1<<30, 16*s.log.SegmentSize()) }

// saves reports whether to save before the record at pos is dispatched. If the log has to be rewritten, only
// whole segments are saved.
func (r *recovery) saves(pos int64) bool {
	s := r.s
	return pos-r.saved >= s.saveEvery() && !s.readOnly && s.abort.Exists && !r.hasHidden && !s.state.Truncating &&
		(!s.rewrites() || pos%s.log.SegmentSize() == 0)
}

// save syncs everything up to a physical offset, and records it in the state file.
func (r *recovery) save(pos int64) error {
	s := r.s
	r.replay.Advance(pos)
	if s.rewrites() {
		if err := s.rewriteTail(r.ctx, s.w.state.Last().Durable, pos); err != nil {
			return err
		}
	} else {
		dirty := s.files.PathsBetween(r.saved, pos)
		if err := fsutil.Sync(dirty, s.paths.Parts()); err != nil {
			return err
		}
	}
	r.saved = pos
	return s.checkpoints.SaveRecovered(r.ctx, pos, s.adopting())
}

// rewrites reports whether the end of the log has to be rewritten: see rewriteTail.
func (s *Store) rewrites() bool {
	return s.state.SyncFailed || s.abort.Exists && s.stateFound && s.state.Mode == layout.Flushed
}
