package warmlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/getmessage"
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

	corrupt [][2]int64 // skipped parts of the log, by physical offset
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
	case !known && end == 0 && s.anyFile:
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
	d := s.dispatch
	d.foreign.Store(true)
	segments := s.log.Segments()
	if len(segments) == 0 {
		s.queuesKnown.Store(true)
		if !s.readOnly {
			return s.openIndex(ctx, 0)
		}
		return nil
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
		table := false
		if s.state.Dispatched <= r.to {
			var err error
			if table, err = s.readQueueTable(s.state.Dispatched); err != nil {
				return err
			}
		}
		if table {
			from = s.state.Dispatched
			d.newest.Store(s.checkpoint.PhysicTime)
			d.last.Store(s.checkpoint.LogicsOffset)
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
	s.queueOptions.Recovered = from
	if from == s.log.Min() {
		s.queuesKnown.Store(true)
	}
	if !s.readOnly {
		if err := s.openIndex(ctx, from); err != nil {
			return err
		}
	}
	d.pos.Store(from)
	d.all = from == s.log.Min()
	end, err := r.read(from)
	d.all = false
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
	s.log.SetMax(end)
	d.flush()
	d.pos.Store(end)
	if err := d.resolveDoubts(ctx, !s.readOnly && s.Role() == getmessage.Master); err != nil {
		return err
	}
	r.countLost()
	d.rebuildGaps(ctx)
	return nil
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
	if last == nil || check < 0 || !s.anyFile {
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
	stages := []func(*message.View) error{r.dispatch}
	if !s.readOnly {
		stages = append(stages, func(v *message.View) error { s.w.index.addLocked(v); return nil })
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
				if s.unfinished(scan) {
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
		r.corrupt = append(r.corrupt, [2]int64{at, scan.Offset()})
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
	case !s.abort.Exists && scan.Resync(s.filed):
	case !s.abort.Exists && r.claimed(at) > at:
		// The broker that closed the log left queue entries for its last records, which are corrupt.
		scan.Skip(r.claimed(at))
	default:
		return false
	}
	return true
}

// dispatch dispatches a record. The scan has verified its physical offset.
func (r *recovery) dispatch(v *message.View) error {
	d := r.s.dispatch
	if err := d.record(v, v.PhysicalOffset()); err != nil {
		return err
	}
	if d.batch.count >= maxBatch {
		d.flush()
	}
	return nil
}

// unfinished reports whether the record of a scan is a torn write: it looks incomplete, its queue has no
// entry for it, and no record follows.
func (s *Store) unfinished(scan *commitlog.Scanner) bool {
	if !scan.View().Torn() {
		return false
	}
	if !s.filed(scan.View()) && !scan.Followed() {
		return true
	}
	return !scan.Reread() // read it again, because its writer may have finished it
}

// filed reports whether the queue's file has the entry of a record. A record after corruption without one may
// be a leftover of an earlier truncation.
func (s *Store) filed(v *message.View) bool {
	q := s.queueOf(v.Topic(), v.QueueID())
	return q != nil && v.Queued() && q.FileEntry(v.QueueOffset()) == s.entryOf(v, v.PhysicalOffset())
}

// claimed returns the end of the last record for which a queue has an entry.
func (r *recovery) claimed(at int64) int64 {
	end := at
	r.s.dispatch.flush()
	for q := range r.s.queues.Each {
		known, ok := q.Known()
		for off := known.Max; ok; off++ {
			e := q.FileEntry(off)
			if ok = e.Real() && e.Offset >= end && e.End() <= r.to; ok {
				end = e.End()
			}
		}
	}
	return end
}

// countLost adds entries for corrupt records at the end of their queues, so that their offsets are not used
// again.
func (r *recovery) countLost() {
	if len(r.corrupt) == 0 {
		return
	}
	isCorrupt := func(from, to int64) bool {
		return slices.ContainsFunc(r.corrupt, func(part [2]int64) bool { return from >= part[0] && to <= part[1] })
	}
	for q := range r.s.queues.Each {
		_, end, err := q.Bounds(r.ctx)
		if err != nil {
			continue // the next use of the queue returns the error
		}
		var lost []byte
		for e := q.FileEntry(end); e.Real() && isCorrupt(e.Offset, e.End()); e = q.FileEntry(end) {
			lost = e.Lost().AppendTo(lost)
			end++
		}
		if len(lost) > 0 {
			q.Append(lost)
		}
	}
	for _, part := range r.corrupt {
		r.countUnfiled(part[0], part[1])
	}
}

// countUnfiled does the same for corrupt records whose entries were not on disk yet. It goes by the records, of which
// usually only the body is corrupt.
func (r *recovery) countUnfiled(pos, to int64) {
	s := r.s
	for pos < to {
		v, _, err := s.log.ReadRecord(pos, 0, nil)
		if err != nil {
			return
		}
		if v.Queued() {
			for _, p := range s.places(nil, &v, pos) {
				q := s.ensureQueue(string(p.Topic), p.QueueID)
				if _, end, err := q.Bounds(r.ctx); err == nil && end == p.Offset {
					q.Append(s.entryOf(&v, pos).Lost().AppendTo(nil))
				}
			}
		}
		pos += int64(v.Size())
	}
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
	s.dispatch.flush()
	s.dispatch.pos.Store(pos)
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
	at, err := s.position(r.ctx)
	if err != nil {
		return err
	}
	return s.save(r.ctx, at, pos)
}

// rewrites reports whether the end of the log has to be rewritten: see rewriteTail.
func (s *Store) rewrites() bool {
	return s.state.SyncFailed || s.abort.Exists && s.stateFound && s.state.Mode == layout.Flushed
}
