package retention

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/segments"
	"github.com/warmlog/warmlog/internal/store/work"
)

// errNotCompacted is the reason why the journal keeps a segment, unless the compactor has returned another one.
var errNotCompacted = errors.New("the master's scheduler has not appended them again")

// errNoScheduler is the reason for keepForUnknownGroups.
var errNoScheduler = errors.New("groups may not have read it, and no scheduler is open that knows their positions")

// run is one application of the limits. Manager.mu is held while it exists.
type run struct {
	*Manager
	applied    *Limits // the limits at its beginning
	expiry     *expiry // nil: no segment expires by age
	diskExcess int64   // bytes above Limits.DeleteAbove that are left to delete
	began      int64   // the end of the log before the first deletion
	// isGaining is set between beginGain and endGain, with the results of measureFree.
	isGaining            bool
	freeBefore, diskSize int64
	// replayed are the positions of a slave's groups, once they were read. Reading them replays the journal.
	replayed *[]work.Position
	// kept are the findings on the segment that has stayed, or nil.
	kept *findings
	// floorsErr is the last failure to apply the ages of topics. It does not keep the other limits from applying.
	floorsErr error
}

// Run applies the limits now, and returns the deleted segments.
func (m *Manager) Run(ctx context.Context) ([]Expired, error) {
	if m.paused.Load() {
		return nil, nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	r := &run{Manager: m, applied: m.limits.Load()}
	if err := r.begin(ctx); err != nil {
		return nil, err
	}
	if len(r.applied.TopicMaxAge) > 0 && r.usesFloors() {
		r.floorsErr = r.expireQueues(ctx, r.ownAge)
	}
	all, err := r.deleteSegments(ctx)
	if err != nil {
		return all, err
	}
	if len(all) > 0 {
		err = r.finish(ctx)
	}
	return all, cmp.Or(err, r.finishTopics(ctx), ctx.Err())
}

// deleteSegments deletes the oldest segments until one stays, and returns them.
func (r *run) deleteSegments(ctx context.Context) ([]Expired, error) {
	var all []Expired
	for ctx.Err() == nil {
		deleted, err := r.handleOldest(ctx)
		if err != nil {
			return all, err
		}
		if deleted == nil {
			break
		}
		r.diskExcess -= deleted.Bytes
		all = append(all, *deleted)
		if err := r.notify(r.options.Expired, *deleted); err != nil {
			return all, err
		}
		if r.isGaining && r.gain.isDue(r.diskSize) {
			if _, err := r.measure(ctx); err != nil {
				return all, err
			}
		}
	}
	return all, nil
}

// begin checks the clock, rolls the current segment if that is due, and measures the disks.
func (r *run) begin(ctx context.Context) error {
	o := &r.options
	err := o.Host.WhileOpen(func() error {
		var doubt error
		age := r.applied.clockAge()
		if age > 0 {
			r.expiry, doubt = planExpiry(age, r.inspectClock())
		}
		r.updateCondition(health.ClockDoubtful, doubt)
		if r.expiry != nil && r.applied.MaxAge > 0 {
			r.rollSegment(ctx)
		}
		if age > 0 {
			r.saveClock()
		}
		return nil
	})
	if err != nil {
		return err
	}
	_ = r.compactJournal(ctx, 0, false) // a failure matters once it keeps a segment: see keepForJournal
	r.began = o.Log.Max()
	r.diskExcess, err = r.measure(ctx)
	if r.diskExcess == 0 {
		r.gain = gain{}
	}
	return err
}

// measure counts the accepted work and measures the disks. It returns the bytes above Limits.DeleteAbove.
func (r *run) measure(ctx context.Context) (excess int64, err error) {
	o := &r.options
	if o.Work != nil {
		if err := o.Host.WhileOpen(func() error { return o.Work.Refresh(ctx) }); err != nil {
			return 0, err
		}
	}
	if excess, err = o.Health.Measure(r.DiskLimits); err != nil {
		return 0, err
	}
	return excess, r.endGain()
}

// finish measures the disks again, and deletes the queue files, index files and tombstones of the deleted segments.
func (r *run) finish(ctx context.Context) error {
	o := &r.options
	if _, err := r.measure(ctx); err != nil {
		return err
	}
	for q := range o.Dispatcher.Queues().Each {
		// The only file of a queue stays, and need not be read: its next reader finds the new beginning.
		if known, ok := q.Known(); ok && known.Max <= q.FileEntries() {
			continue
		}
		err := o.Host.WhileOpen(func() error {
			_, err := q.Expire()
			return err
		})
		if err != nil {
			return err
		}
	}
	return o.Host.WhileOpen(func() error {
		o.Dispatcher.ForgetDeleted()
		return o.Dispatcher.Indexer().Expire()
	})
}

// rollSegment ends the current segment if its first record is old. It is called within Host.WhileOpen.
func (r *run) rollSegment(ctx context.Context) {
	o := &r.options
	all := o.Log.Segments()
	last := all[len(all)-1]
	if !r.expiry.isRollDue(r.readBeginTimes(last)) {
		return
	}
	// A slave receives the blank, and then only begins the next segment.
	if o.Appender.End() < last.End() && !o.Host.MayRoll() {
		return
	}
	recordsEnd := o.Appender.End()
	err := o.Appender.Roll(last.Base)
	if err == nil {
		r.sightings.addBlank(recordsEnd, last.End())
		r.lastRoll = roll{end: last.End(), at: r.expiry.now}
		err = o.Appender.Commit(ctx, last.End())
	}
	if err != nil { // older segments still expire, which may free the space that is missing
		o.Logger.Warn("cannot roll the segment", "file", last.Path(), "error", err)
	}
	o.Dispatcher.CatchUp()
}

// handleOldest carries out the plan for the oldest segment. It returns the segment if it was deleted.
func (r *run) handleOldest(ctx context.Context) (*Expired, error) {
	var f *findings
	err := r.options.Host.WhileOpen(func() (err error) {
		f, err = r.inspectLog(ctx)
		return err
	})
	for err == nil {
		p := makePlan(f)
		f.oldest.Why = p.why
		switch p.step {
		case inspectTopics:
			err = r.inspectTopics(ctx, f)
		case inspectReaders:
			err = r.inspectReaders(ctx, f)
		case writeCheckpoint:
			err = r.writeCheckpoint(ctx, f)
		case inspectJournal:
			r.updateCondition(health.KeptUnread, nil)
			end := r.options.Appender.End()
			// Without an age, only the gain of a round keeps the scheduler from copying its copies in each run.
			err = r.inspectJournal(ctx, f, p.forced || p.why == whyUnused)
			if r.diskExcess > 0 { // copies take a part of the space that the segment frees
				r.diskExcess += r.options.Appender.End() - end
			}
		case deleteSegment:
			isForDisk := p.forced && !f.exceedsBytes
			if isForDisk {
				err = r.confirmExcess(f)
			}
			if err == nil && makePlan(f).step == deleteSegment {
				return r.deleteSegment(ctx, f, isForDisk)
			}
		default:
			r.kept = f
			if p.why == whyUnused { // it exceeds no limit, so no condition reports it
				p.step = keepWithinLimits
			}
			return nil, r.keepSegment(ctx, f, p.step)
		}
	}
	return nil, err
}

// confirmExcess measures the disk again, because a checkpoint or another process may have freed space during the run.
// The excess only falls: a file system can report freed space late.
func (r *run) confirmExcess(f *findings) error {
	excess, err := r.options.Health.Excess(r.DiskLimits())
	r.diskExcess = min(r.diskExcess, excess)
	f.diskExcess = r.diskExcess
	return err
}

func (r *run) writeCheckpoint(ctx context.Context, f *findings) error {
	return r.options.Host.WhileOpen(func() error {
		err := r.options.Checkpoints.Save(ctx)
		f.checkpointed = r.options.Checkpoints.Offset()
		f.checkpointWritten = true
		f.readersKnown = false // the queues may have lacked messages of the segment
		f.topics = nil
		return err
	})
}

// keepSegment updates the conditions for a segment that stays.
func (r *run) keepSegment(ctx context.Context, f *findings, reason step) error {
	e := &f.oldest
	if reason != keepShared {
		r.updateCondition(health.KeptShared, nil)
	}
	switch reason {
	case keepShared:
		r.updateCondition(health.KeptShared, fmt.Errorf("%s is kept (%s): %w", e.File, e.Why, f.noGain))
	case keepWithinLimits:
		r.updateCondition(health.KeptUnread, nil)
		r.updateCondition(health.KeptJournal, nil)
	case keepUnread:
		r.updateCondition(health.KeptUnread, fmt.Errorf("%s is kept (%s): %s", e.File, e.Why, describeUnread(e.Unread)))
	case keepUndispatched:
		r.updateCondition(health.KeptUnread, nil)
	case keepForUnknownGroups:
		r.updateCondition(health.KeptJournal, fmt.Errorf("%s is kept (%s): %w", e.File, e.Why, errNoScheduler))
	case keepForJournal:
		cause := cmp.Or(f.journal.compactErr, errNotCompacted)
		cause = fmt.Errorf("%s is kept (%s): it has waiting messages or leases: %w", e.File, e.Why, cause)
		r.updateCondition(health.KeptJournal, cause)
		return r.syncLog(ctx)
	}
	return nil
}

// deleteSegment reports the loss of unread messages, and deletes the oldest segment. It returns nil if the plan is
// outdated by then.
func (r *run) deleteSegment(ctx context.Context, f *findings, isForDisk bool) (*Expired, error) {
	o, e := &r.options, f.oldest
	if f.journal.exists || f.topics != nil && f.topics.isUnused {
		r.updateCondition(health.KeptJournal, nil)
		if err := r.syncLog(ctx); err != nil { // copies and trim records must be on disk before the segment is deleted
			return nil, err
		}
	}
	for _, u := range e.Unread {
		o.Logger.Warn("unread messages deleted", "group", u.Group, "topic", u.Topic, "queue", u.QueueID,
			"messages", u.Messages, "file", e.File, "why", e.Why)
	}
	if err := r.notify(o.Expiring, e); err != nil {
		return nil, err
	}
	current := false
	err := o.Host.WhileOpen(func() (err error) {
		// The log may have been truncated since, or the limits changed.
		current = o.Log.Min() == e.From && e.end() <= o.Checkpoints.Offset() && r.applied == r.limits.Load()
		current = current && (f.topics == nil || !f.topics.isTakenBack())
		if current && isForDisk {
			r.beginGain(e.File)
		}
		if current {
			e.Bytes, err = segments.Expire(o.Log, o.Paths, o.Reserve)
			if e.From == 0 { // the queues have had all messages
				layout.RecordNumbered(o.Paths)
			}
		}
		return err
	})
	if err != nil || !current {
		return nil, err
	}
	o.Logger.Info("segment deleted", "file", e.File, "why", e.Why)
	return &e, nil
}

// syncLog waits until the visible log is on disk.
func (m *Manager) syncLog(ctx context.Context) error {
	return m.options.Host.WhileOpen(func() error {
		end := m.options.Log.Max()
		if err := m.options.Appender.Commit(ctx, end); err != nil {
			return fmt.Errorf("flush up to %d: %w", end, err)
		}
		return nil
	})
}

// compactJournal calls the compactor of a master.
func (m *Manager) compactJournal(ctx context.Context, below int64, forced bool) error {
	if compact := m.compactor.Load(); compact != nil && m.options.Host.IsMaster() {
		return (*compact)(ctx, below, forced)
	}
	return nil
}

// notify calls Options.Expiring or Options.Expired.
func (m *Manager) notify(event func(Expired), e Expired) error {
	if event == nil {
		return nil
	}
	return m.callUser(func() { event(e) })
}
