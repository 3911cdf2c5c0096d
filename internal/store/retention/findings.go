package retention

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/rewinds"
	"github.com/warmlog/warmlog/internal/store/work"
)

// Expired describes a segment that is deleted.
type Expired struct {
	File   string
	From   int64 // physical offset of its first byte
	Bytes  int64
	Why    string // the limit that it exceeds
	Unread []Unread
}

// end returns the physical offset after the segment.
func (e *Expired) end() int64 { return e.From + e.Bytes }

// findings are the input of makePlan. Offsets are physical.
type findings struct {
	limits     *Limits
	expiry     *expiry // nil: no segment expires by age
	diskExcess int64   // bytes above Limits.DeleteAbove
	noGain     error   // why a deletion would not lower diskExcess, or nil

	segments int
	oldest   Expired
	// endTime is the store time of the last record of the oldest segment, or a later one; 0: none is plausible.
	endTime int64
	// exceedsBytes is set if the log contains Limits.MaxBytes without the oldest segment and without copies.
	exceedsBytes bool
	lastRoll     roll
	hasReplicas  bool
	// usesFloors is set if the store has trimmed a queue, or has a topic with an age of its own.
	usesFloors bool

	// The holders are inspected when the plan asks for them.
	topics            *topics
	readersKnown      bool  // oldest.Unread and checkpointed are set
	groupsKnown       bool  // oldest.Unread includes the groups of the journal
	checkpointed      int64 // offset of the last checkpoint
	checkpointWritten bool  // for this segment
	journal           *journal
}

// topics is what the queues still show of the oldest segment.
type topics struct {
	// keeper is a topic with live records in it, or "". Beyond MaxAge, only a topic that lives longer counts.
	keeper string
	// isUnused is set if it has no live record, and neither Options.MinAge nor a slave needs it.
	isUnused bool
	// checkpointed is the offset of the last checkpoint before the inspection. The queues were complete up to there.
	checkpointed int64
	// rewind is the last truncation or deletion before the inspection. A truncation can take back a trim.
	rewind *rewinds.Rewind
}

// isTakenBack reports whether the log was truncated since the inspection.
func (t *topics) isTakenBack() bool {
	for r := t.rewind.Next(); r != nil; r = r.Next() {
		if r.LogEnd() != math.MaxInt64 {
			return true
		}
	}
	return false
}

// roll is the last end of a segment by age.
type roll struct {
	end int64 // physical offset after the segment
	at  int64 // ms since 1970
}

// journal is the journal of the store after an attempt to raise its floor.
type journal struct {
	exists bool
	floor  int64 // the lowest physical offset that it needs
	// compactErr is the error of the attempt, or nil.
	compactErr error
}

// mayHaveGroups reports whether the journal has any state.
func (j *journal) mayHaveGroups() bool { return j.exists && j.floor != work.Nothing }

// inspectLog compares the oldest segment with the limits. It skips the reads whose results the plan would not use.
func (r *run) inspectLog(ctx context.Context) (*findings, error) {
	log := r.options.Log
	all := log.Segments()
	f := &findings{
		limits: r.applied, expiry: r.expiry, diskExcess: r.diskExcess,
		segments: len(all), lastRoll: r.lastRoll, hasReplicas: r.options.Host.HasReplicas(),
		usesFloors: r.usesFloors(),
	}
	if len(all) < 2 {
		return f, nil
	}
	f.oldest = Expired{File: all[0].Path(), From: all[0].Base, Bytes: all[0].Size}
	if f.diskExcess > 0 {
		var err error
		if f.noGain, err = r.findNoGain(all); err != nil {
			return f, err
		}
	}
	if f.mayExpire() {
		f.endTime = r.readEndTime(all)
	}
	if f.limits.MaxBytes == 0 || f.isExpired() && !f.usesFloors || !log.Holds(all[1:], f.limits.MaxBytes) {
		return f, nil
	}
	copies, err := r.countCopies(ctx, all[1].Base)
	f.exceedsBytes = log.Holds(all[1:], f.limits.MaxBytes+copies)
	return f, err
}

// countCopies returns the size of the copies of waiting messages from a physical offset on, with their records in the
// journal.
func (r *run) countCopies(ctx context.Context, from int64) (int64, error) {
	o := &r.options
	q := o.Dispatcher.Queues().Get(work.JournalTopic, work.CopyQueue)
	if q == nil || o.Work == nil {
		return 0, nil
	}
	o.Dispatcher.CatchUp()
	if _, _, err := q.Bounds(ctx); err != nil {
		return 0, err
	}
	messages, bytes, err := r.copies.Sum(q, q.FirstAt(from))
	return bytes + messages*o.Work.Costs().Change(0), err
}

// inspectReaders adds the unread messages of the oldest segment and the last checkpoint to the findings.
func (r *run) inspectReaders(ctx context.Context, f *findings) error {
	positions, known, err := r.inspectGroups(ctx)
	if err != nil {
		return fmt.Errorf("read the positions of groups: %w", err)
	}
	f.groupsKnown = known
	f.checkpointed = r.options.Checkpoints.Offset() // first: the queues are complete up to there
	if f.topics != nil {
		f.checkpointed = min(f.checkpointed, f.topics.checkpointed)
	}
	var readers []reader
	err = r.callUser(func() { readers = listReaders(r.options.Dispatcher.Queues(), r.Limits(), positions) })
	if err != nil {
		return err
	}
	return r.options.Host.WhileOpen(func() error {
		unread, err := countUnread(ctx, r.options.Floors, readers, f.oldest.end())
		f.oldest.Unread = unread
		f.readersKnown = true
		return err
	})
}

// inspectGroups returns the positions of the groups in the journal, and whether they are known.
func (r *run) inspectGroups(ctx context.Context) (positions []work.Position, known bool, err error) {
	o := &r.options
	if r.replayed != nil {
		return *r.replayed, true, nil
	}
	isMaster := o.Host.IsMaster()
	if o.Work == nil || !isMaster && !r.applied.KeepUnread {
		return nil, false, nil
	}
	j := o.Work.Journal()
	if j == nil {
		return nil, false, nil
	}
	positions, err = j.Positions(ctx)
	if errors.Is(err, health.ErrClosed) { // the scheduler or the store; the next step notices the latter
		return nil, false, nil
	}
	if err == nil && !isMaster {
		r.replayed = &positions
	}
	return positions, true, err
}

// inspectJournal tries to raise the floor of the journal above the oldest segment, and adds it to the findings.
func (r *run) inspectJournal(ctx context.Context, f *findings, forced bool) error {
	f.journal = &journal{}
	if f.oldest.From < r.began { // else the run would copy its own copies
		f.journal.compactErr = r.compactJournal(ctx, f.oldest.end(), forced)
	}
	return r.readFloor(ctx, f.journal)
}

// addHolders lowers the floor to the oldest record of a holder. The record with that floor may not be written yet, or
// not visible.
func (j *journal) addHolders(ctx context.Context, ledger *work.Ledger) {
	oldest, err := ledger.OldestHeld(ctx, work.Class{})
	if err != nil {
		oldest, j.compactErr = 0, err
	}
	if oldest != work.Nothing && (!j.exists || oldest < j.floor) {
		j.exists, j.floor = true, oldest
	}
}
