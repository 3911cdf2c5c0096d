package retention

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/age"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/readers"
	"github.com/warmlog/warmlog/internal/store/segments"
	"github.com/warmlog/warmlog/internal/store/work"
)

// errNotCompacted is the reason why the journal keeps a segment, unless the compactor has returned another one.
var errNotCompacted = errors.New("the master has not appended them again")

// errNoScheduler is the reason for keepForUnknownGroups.
var errNoScheduler = errors.New("groups may not have read it, and no scheduler is open that knows their positions")

// errSpared is the reason for keepSpared.
var errSpared = errors.New("it has unread messages, and only records of progress exceed the limit")

// run is one application of the limits. Manager.mu is held while it exists.
type run struct {
	*Manager
	applied        *Limits      // the limits at its beginning
	origin         limitsOrigin // of applied
	archive        Coverage     // at its beginning
	clock          *age.Reading // nil if nothing needs the time of a place
	agesApply      bool         // the limits have ages, and both they and the clock can be trusted
	isShortOfSpace bool         // see findings
	diskExcess     int64        // bytes above Limits.DeleteAbove that are left to delete
	began          int64        // the end of the log before the first deletion
	// isGaining is set between beginGain and endGain, with the results of measureFree.
	isGaining            bool
	freeBefore, diskSize int64
	// replayed are the positions of a slave's groups, once they were read. Reading them replays the journal.
	replayed *[]work.Position
	// needsGroups is set once a decision of the run depends on these positions.
	needsGroups bool
	// allNodeGroups is Options.AllNodeGroups in a run that only lists the groups, and otherwise nil.
	allNodeGroups readers.Func
	// hasWorkQueues is set if the last list of readers had a group of the journal.
	hasWorkQueues bool
	// lacksRoom is set if a message has found no space since the last run, or any record in a slave.
	lacksRoom bool
	// floors are those of the master of a slave that is full or starts over.
	floors floors
	// copyDeadline ends the wait for connected slaves: see maxCopyWait. It is zero before the first one.
	copyDeadline time.Time
	// hasFreed is set once the run has deleted a segment.
	hasFreed bool
	// hasCopied is set if the log has grown while the journal released a segment, since diskExcess was measured.
	hasCopied bool
	// kept are the findings on the segment that has stayed, or nil.
	kept *findings
	// queuesErr is the last failure to read or trim a queue. It does not keep the other limits from applying.
	queuesErr error
}

// Run applies the limits now, and returns the deleted segments.
func (m *Manager) Run(ctx context.Context) ([]Expired, error) {
	return m.execute(ctx, &run{Manager: m})
}

func (m *Manager) execute(ctx context.Context, r *run) ([]Expired, error) {
	if m.paused.Load() {
		return nil, nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.options.Health.Displaced(); err != nil {
		return nil, err
	}
	if err := m.updateAges(); err != nil {
		return nil, err
	}
	m.lastRun.Store(&lastRun{time.Now(), m.options.Appender.End()})
	r.applied, r.origin = m.limitsWithOrigin()
	if err := r.begin(ctx); err != nil {
		return nil, err
	}
	defer r.saveTimeline()
	r.findStraggler() // its hour also runs while no segment waits
	r.queuesErr = r.trimQueues(ctx)
	r.isShortOfSpace = errors.Is(r.queuesErr, commitlog.ErrNoSpace) || r.options.Health.RefusesForSpace()
	r.lacksRoom = m.hasRefused.Swap(false) || r.lacksRoom || !m.options.Host.IsMaster() && m.options.Health.LacksSpace()
	all, err := r.deleteSegments(ctx, nil)
	if err == nil && r.removesMessages() {
		var isRolled bool
		if isRolled, err = r.rollUnused(ctx); isRolled && err == nil {
			all, err = r.deleteSegments(ctx, all)
		}
	}
	if err != nil {
		return all, err
	}
	if len(all) > 0 {
		err = r.finish(ctx)
	} else if !r.isIndexExpired && r.options.Log.Min() > 0 { // its expired keys may leave no room for another segment
		err = r.options.Host.WhileOpen(r.expireIndex)
	}
	return all, cmp.Or(err, r.finishTrims(ctx), ctx.Err())
}

// Dispatch adds the visible records to their queues. It precedes a run whose caller waits for the space, because a
// segment stays until a checkpoint has its entries.
func (m *Manager) Dispatch() error {
	return m.options.Host.WhileOpen(func() error {
		m.options.Dispatcher.CatchUp()
		return nil
	})
}

// trimQueues applies the limits of single topics.
func (r *run) trimQueues(ctx context.Context) error {
	err := errors.Join(r.trimConsumed(ctx), r.trimExcess(ctx))
	if len(r.applied.TopicMaxAge) > 0 {
		err = errors.Join(err, r.expireQueues(ctx, r.ownAge))
	}
	return err
}

// deleteSegments deletes the oldest segments until one stays, and appends them to a list.
func (r *run) deleteSegments(ctx context.Context, all []Expired) ([]Expired, error) {
	for ctx.Err() == nil {
		deleted, err := r.handleOldest(ctx)
		if err != nil {
			return all, err
		}
		if deleted == nil {
			break
		}
		r.diskExcess -= deleted.Bytes
		r.freedAt, r.hasFreed = r.options.Appender.End(), true
		all = append(all, *deleted)
		if err := r.notify(r.options.Expired, *deleted); err != nil {
			return all, err
		}
		if err := r.measureIfDue(ctx); err != nil {
			return all, err
		}
	}
	return all, nil
}

// measureIfDue measures the disks after a deletion, if the gain can be judged or diskExcess is too low. It is too low
// after copies, because it lacks their space in queues and the index, and the space that the log has prepared.
func (r *run) measureIfDue(ctx context.Context) (err error) {
	switch {
	case r.hasCopied && r.diskExcess <= 0:
		r.hasCopied = false
		r.diskExcess, err = r.measure(ctx)
	case r.isGaining && r.gain.isDue(r.diskSize):
		_, err = r.measure(ctx)
	}
	return err
}

// begin checks the clock, rolls the current segment if that is due, and measures the disks.
func (r *run) begin(ctx context.Context) error {
	o := &r.options
	if r.repairs.Swap(false) {
		clear(r.heads)
		clear(r.meters)
		o.Timeline.Renew()
	}
	// Within Host.WhileOpen, a wait for the repair of a trim record could block that repair.
	_ = o.Trims.CatchUp(ctx) // the next read returns the error
	r.archive = r.coverage(ctx)
	areAgesKnown := r.areAgesKnown()
	err := o.Host.WhileOpen(func() error {
		r.checkClock(areAgesKnown)
		if r.agesApply && r.applied.MaxAge > 0 {
			r.rollOld(ctx)
		}
		return nil
	})
	if err != nil {
		return err
	}
	r.raiseKeepPoints(ctx)
	r.began = o.Log.Max()
	r.diskExcess, err = r.measure(ctx)
	if r.diskExcess == 0 {
		r.gain = gain{}
	}
	return err
}

// checkClock reads the clock if anything depends on it, and decides whether ages apply. It is called within
// Host.WhileOpen.
func (r *run) checkClock(areAgesKnown bool) {
	timeline, ages := r.options.Timeline, r.applied.ages().With(r.archive.MaxAge)
	var doubt error
	if all := ages.With(timeline.KeyWindow()); all.Shortest > 0 {
		r.clock, doubt = timeline.Check(all)
		timeline.Save() // a restart must not end a trial that has begun
	}
	if ages.Shortest == 0 {
		doubt = nil
	}
	r.updateCondition(health.ClockDoubtful, doubt)
	r.agesApply = ages.Shortest > 0 && areAgesKnown && doubt == nil && r.clock.HasRecords()
}

// saveTimeline ends the use of the clock's reading. Falls of store times are saved also without any age, because ages
// may be set later, and the next Open finds only the last fall.
func (r *run) saveTimeline() {
	_ = r.options.Host.WhileOpen(func() error { // after Close, the next Open takes its own sightings
		if r.clock != nil {
			r.options.Timeline.Finish(r.clock)
		}
		r.options.Timeline.Save()
		return nil
	})
}

// finishTrims expires the messages that the deletion of segments has left, notes which topic keeps the oldest segment,
// and saves the trim points.
func (r *run) finishTrims(ctx context.Context) error {
	o := &r.options
	r.keptBy.Store(new(r.kept.keptBy()))
	r.updateCondition(health.KeptQueue, r.explainFilling())
	if !r.removesMessages() {
		return r.queuesErr
	}
	if r.hasFreed && errors.Is(r.queuesErr, commitlog.ErrNoSpace) {
		r.queuesErr = r.trimQueues(ctx)
	}
	// The other topics cannot wait for their segment, unless they live on in the archive.
	if r.kept != nil && r.kept.isOutlived() && !r.archive.IsUsed {
		r.queuesErr = cmp.Or(r.expireOthers(ctx), r.queuesErr)
	}
	r.heads.forgetEnded()
	r.meters.forgetEnded()
	o.Trims.Forget()
	_ = o.Trims.Save(ctx) // the next read returns the error
	return o.Host.WhileOpen(func() error { return r.queuesErr })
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
		return r.expireIndex()
	})
}

// expireIndex deletes the index files of the deleted segments. It is called within Host.WhileOpen.
func (r *run) expireIndex() error {
	r.isIndexExpired = true
	return r.options.Dispatcher.Indexer().Expire()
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
			err = r.inspectJournalAndCount(ctx, f, p)
		case deleteSegment:
			if p.isForDisk(f) {
				err = r.confirmExcess(f)
			}
			if err == nil && makePlan(f).step == deleteSegment {
				return r.deleteSegment(ctx, f, p)
			}
		default:
			r.kept = f
			r.stay.Store(&stay{f.oldest.From, f.explain(p.step)})
			if p.isWithinLimits() { // no condition reports it
				p.step = keepWithinLimits
			}
			return nil, r.keepSegment(ctx, f, p.step)
		}
	}
	return nil, err
}

// inspectJournalAndCount is inspectJournal, and adds the copies that it causes to diskExcess: they take a part of the
// freed space. Producers let the log grow as well, so that counts only for a segment with waiting work. Otherwise a
// busy store would measure after each deletion, and delete more than it must if its file system frees space late.
func (r *run) inspectJournalAndCount(ctx context.Context, f *findings, p plan) error {
	var before journal
	mayCopy := r.diskExcess > 0 && r.readKeepPoint(ctx, &before) == nil && before.keeps(f.oldest.end())
	end := r.options.Appender.End()
	err := r.inspectJournal(ctx, f, p)
	if grown := r.options.Appender.End() - end; mayCopy && grown > 0 {
		r.diskExcess, r.hasCopied = r.diskExcess+grown, true
	}
	return err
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

// keptConditions name the reasons why a segment stays.
var keptConditions = []health.Name{health.KeptUnarchived, health.KeptShared, health.KeptUnread, health.KeptJournal}

// keepSegment sets the condition for a segment that stays, and ends those of earlier reasons.
func (r *run) keepSegment(ctx context.Context, f *findings, reason step) error {
	present, cause := f.whyKept(reason)
	if cause != nil {
		r.updateCondition(present, fmt.Errorf("%s is kept (%s): %w", f.oldest.File, f.oldest.Why, cause))
	}
	for _, name := range keptConditions {
		if name != present {
			r.updateCondition(name, nil)
		}
	}
	if reason == keepForJournal {
		return r.syncLog(ctx)
	}
	return nil
}

// whyKept returns the condition of a final step and its cause, or none.
func (f *findings) whyKept(reason step) (health.Name, error) {
	switch reason {
	case keepUnarchived:
		return health.KeptUnarchived, errUnarchived
	case keepShared:
		return health.KeptShared, f.noGain
	case keepUnread:
		return health.KeptUnread, errors.New(describeUnread(f.oldest.Unread))
	case keepSpared:
		return health.KeptUnread, errSpared
	case keepForUnknownGroups:
		return health.KeptJournal, errNoScheduler
	case keepForSlaves:
		return health.KeptJournal, errUncopied
	case keepForJournal:
		cause := cmp.Or(f.journal.compactErr, errNotCompacted)
		if j := f.journal; j.hasTables && j.ofTables < f.oldest.end() {
			return health.KeptJournal, fmt.Errorf("it has values of tables: %w", cause)
		}
		return health.KeptJournal, fmt.Errorf("it has waiting messages or receipts: %w", cause)
	}
	return "", nil
}

// deleteSegment reports the loss of unread messages, and deletes the oldest segment. It returns nil if the plan is
// outdated by then.
func (r *run) deleteSegment(ctx context.Context, f *findings, p plan) (*Expired, error) {
	o, e := &r.options, f.oldest
	reliesOnTrims := f.topics != nil && f.topics.isUnused
	if f.journal.isUsed() || reliesOnTrims {
		r.updateCondition(health.KeptJournal, nil)
		if err := r.syncLog(ctx); err != nil { // copies and trim records must be on disk before the segment is deleted
			return nil, err
		}
	}
	finishSave, err := r.saveBeforeExpiry(ctx, f)
	if err != nil {
		return nil, err
	}
	if o.Queues.Sources().IsKeptElsewhere(e.From, e.end()) {
		e.Unread = nil
	}
	r.warnUnread(e)
	if err := r.notify(o.Expiring, e); err != nil {
		return nil, err
	}
	if err := r.updateAges(); err != nil {
		return nil, err
	}
	isCurrent := false
	err = o.Host.WhileOpen(func() (err error) {
		if mayRelyOnAges := r.agesApply && !p.forced; mayRelyOnAges {
			r.doubtMu.Lock()
			defer r.doubtMu.Unlock()
			if r.areAgesOutdated() {
				return nil
			}
		}
		if isCurrent = r.isCurrent(f); !isCurrent {
			return nil
		}
		if isCurrent, err = r.leaveToArchive(ctx, f); !isCurrent {
			return err
		}
		if p.isForDisk(f) {
			r.beginGain(e.File)
		}
		if e.Bytes, err = r.expire(ctx, &e); err != nil {
			return err
		}
		finishSave()
		if p.why == whyUnused {
			r.noteUnused(span{e.From, e.end()})
		}
		return nil
	})
	if err != nil || !isCurrent {
		return nil, err
	}
	r.logDeletion(f)
	return &e, nil
}

// logDeletion logs that the oldest segment was deleted.
func (r *run) logDeletion(f *findings) {
	e := &f.oldest
	r.options.Logger.Info("segment deleted", "file", e.File, "why", e.Why)
	if f.journal.isUncopied {
		r.options.Logger.Warn("segment deleted before all slaves have the copies of its waiting work; "+
			"promote only a slave that has caught up", "file", e.File, "why", e.Why)
	}
}

// isCurrent reports whether findings still hold. The log may have been truncated since, or the limits changed.
func (r *run) isCurrent(f *findings) bool {
	o := &r.options
	isTakenBack := f.topics != nil && f.topics.isTakenBack(o.Queues.Tombstones())
	return o.Log.Min() == f.oldest.From && f.oldest.end() <= o.Checkpoints.Offset() && !r.isReconfigured() &&
		!isTakenBack
}

// expire deletes the oldest segment, and returns the size of its file. It is called within Host.WhileOpen.
func (r *run) expire(ctx context.Context, e *Expired) (int64, error) {
	o := &r.options
	var endTime int64
	if window := o.Timeline.KeyWindow(); window > 0 {
		endTime = r.timeOf(ctx, e, window)
	}
	bytes, err := segments.Expire(o.Log, o.Paths, o.Reserve)
	if e.From == 0 { // the queues have had all messages
		layout.RecordNumbered(o.Paths)
	}
	if err == nil {
		o.Timeline.NoteDeleted(e.end(), endTime)
	}
	if err == nil && o.Deleted != nil {
		o.Deleted(e.From, o.Log.Min())
	}
	return bytes, err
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

// notify calls an event of the options for each report. Close does not stop that, so that no loss stays unreported.
func (m *Manager) notify(event Event, reports ...Expired) (err error) {
	if event == nil {
		return nil
	}
	for _, e := range reports {
		err = cmp.Or(m.callUser(func() { event(e) }), err)
	}
	return err
}
