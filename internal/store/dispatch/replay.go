package dispatch

import (
	"context"
	"math"
	"slices"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/segments"
	"github.com/warmlog/warmlog/internal/store/tombstone"
	"github.com/warmlog/warmlog/message"
)

// Replay dispatches the records that recovery reads. It takes no lock, because the store is not open yet. Dispatch may
// run in a goroutine of its own. The other methods are called while it is idle.
type Replay struct {
	d       *Dispatcher
	skipped *skippedParts
	saved   *savedQueues
}

// ReplayStart is the state of the store where a replay begins.
type ReplayStart struct {
	From int64               // physical offset of the first record
	Last segments.LastRecord // before From; zero if unknown
	Fall layout.TimeFall
	// AllQueuesKnown is set if the table of the dispatcher contains every queue with a record below From.
	AllQueuesKnown bool
	// Saved are the queues of a checkpoint at or above From, or nil.
	Saved *SavedQueues
	// Repairing makes each rebuild of a queue complete before the call that needs it returns.
	Repairing bool
	// StateTrusted is set if the state file describes the present files.
	StateTrusted bool
	// LogMissing is set if the newest part of the log is missing.
	LogMissing bool
}

// Range is a part of the log between two physical offsets.
type Range struct{ From, To int64 }

// BeginReplay begins the replay. It is called once, also for an empty log.
func (d *Dispatcher) BeginReplay(start ReplayStart) Replay {
	d.wholeLog = start.From == d.log.Min()
	d.stateTrusted = start.StateTrusted
	d.logMissing = start.LogMissing
	d.queueOptions.Recovered = start.From
	d.foreign.Store(true)
	d.offset.Store(start.From)
	d.setLastRecord(start.Last)
	d.fall.Store(new(start.Fall))
	if start.Repairing {
		d.queueOptions.Background = nil
	}
	switch {
	case start.AllQueuesKnown:
		d.loadNewQueues()
	case !d.wholeLog:
		d.knownFrom.Store(start.From)
	}
	skipped := &skippedParts{d: d}
	r := Replay{d, skipped, &savedQueues{d: d, skipped: skipped}}
	if start.Saved != nil {
		r.saved.SavedQueues, r.saved.isPending = *start.Saved, true
	}
	return r
}

// loadNewQueues finds the bounds of the queues that have only a directory, such as those that a checkpoint was writing
// when the process died. The caller knows that the log has no record of them so far.
func (d *Dispatcher) loadNewQueues() {
	for q := range d.queues.Each {
		if _, known := q.Known(); !known {
			_ = q.LoadNew() // the next use of the queue returns the error
		}
	}
}

// Dispatch adds a record to its queues. The scan has verified its physical offset.
func (r Replay) Dispatch(v *message.View) error {
	if r.d.wholeLog {
		r.skipped.track(v)
	}
	r.saved.pass(v.PhysicalOffset())
	r.skipped.beginQueues(v)
	if err := r.d.collectRecord(v, v.PhysicalOffset()); err != nil {
		return err
	}
	if r.d.batch.hasDeletion {
		return r.delete(v)
	}
	if r.d.batch.isFull() {
		r.d.flushBatch()
	}
	return nil
}

// delete executes a deletion record that the snapshot lacks. It removes the files at once, as Open does for the
// tombstones of the snapshot: the rest of the recovery takes their entries for evidence.
func (r Replay) delete(v *message.View) error {
	r.d.executeDeletions(math.MaxInt64)
	list, _ := tombstone.Decode(v)
	for _, one := range list {
		q := r.d.queues.Get(one.Topic, one.QueueID)
		delete(r.saved.ends, q)
		if q != nil && !r.d.options.ReadOnly {
			if _, _, err := q.Flush(0, nil); err != nil {
				return err
			}
		}
	}
	return nil
}

// Advance completes the dispatch of the records below a physical offset, for a checkpoint.
func (r Replay) Advance(off int64) {
	r.saved.pass(off)
	r.d.flushBatch()
	r.d.offset.Store(off)
}

// IsTornWrite reports whether the record of a scan is incomplete, and ends the log.
func (r Replay) IsTornWrite(scan *commitlog.Scanner) bool { return r.d.isTornWrite(scan) }

// HasQueueEntry reports whether the file of a record's queue contains its entry. A record after corruption without one
// may be a leftover of an earlier truncation.
// In a store without queue files, the store time decides.
func (r Replay) HasQueueEntry(v *message.View) bool {
	return r.d.hasQueueEntry(v) || r.d.followsLastRecord(v)
}

// FindClaimedEnd returns the end of the last record in a range for which a queue file contains an entry, or the
// beginning of the range. In a store without queue files, the headers of the records decide.
func (r Replay) FindClaimedEnd(within Range) int64 {
	r.d.flushBatch()
	end := r.d.findHeadsEnd(within)
	for q := range r.d.queues.Each {
		known, ok := q.Known()
		if !ok {
			continue
		}
		for off := known.Max; ; off++ {
			e := q.FileEntry(off)
			if !e.Real() || e.Offset < end || e.End() > within.To {
				break
			}
			end = e.End()
		}
	}
	return end
}

// Finish ends the replay at a physical offset, which becomes the high watermark. corrupt are the skipped parts of the
// log.
func (r Replay) Finish(ctx context.Context, end int64, corrupt []Range) error {
	d := r.d
	d.log.SetMax(end)
	r.Advance(end)
	if d.wholeLog && !d.options.ReadOnly { // a queue table is complete only with the bounds of each queue
		d.loadNewQueues()
	}
	d.wholeLog = false
	assignsOffsets := !d.options.ReadOnly && d.options.Role() == getmessage.Master
	if err := d.resolveUnconfirmed(ctx, assignsOffsets); err != nil {
		return err
	}
	// Corrupt records at the end of their queues get entries, so that their offsets are not used again.
	if len(corrupt) > 0 {
		r.markLostByEntries(ctx, corrupt)
	}
	for _, part := range corrupt {
		r.markLostByRecords(ctx, part)
	}
	r.saved.finish()
	d.rebuildGaps(ctx)
	return nil
}

// markLostByEntries continues each queue with the entries in its file that refer to corrupt parts of the log.
func (r Replay) markLostByEntries(ctx context.Context, corrupt []Range) {
	isCorrupt := func(e consumequeue.Entry) bool {
		return slices.ContainsFunc(corrupt, func(r Range) bool { return e.Offset >= r.From && e.End() <= r.To })
	}
	for q := range r.d.queues.Each {
		_, end, err := q.Bounds(ctx)
		if err != nil {
			continue // the next use of the queue returns the error
		}
		var lost []byte
		for e := q.FileEntry(end); e.Real() && isCorrupt(e); e = q.FileEntry(end) {
			lost = e.Lost().AppendTo(lost)
			end++
		}
		if len(lost) > 0 {
			q.Append(lost)
		}
	}
}

// markLostByRecords does the same for corrupt records whose entries were not on disk yet. It goes by the records, of
// which usually only the body is corrupt.
func (r Replay) markLostByRecords(ctx context.Context, part Range) {
	d := r.d
	for pos := part.From; pos < part.To; {
		v, _, err := d.log.ReadRecord(pos, 0, nil)
		if err != nil {
			return
		}
		if v.Queued() {
			for _, p := range d.appendPlaces(nil, &v, pos) {
				q := d.EnsureQueue(string(p.Topic), p.QueueID)
				if _, end, err := q.Bounds(ctx); err == nil && end == p.Offset {
					q.Append(d.entryOf(&v, pos).Lost().AppendTo(nil))
				}
			}
		}
		pos += int64(v.Size())
	}
}
