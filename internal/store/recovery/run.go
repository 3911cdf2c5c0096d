package recovery

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/dispatch"
	"github.com/warmlog/warmlog/internal/store/indexer"
	"github.com/warmlog/warmlog/internal/store/segments"
	"github.com/warmlog/warmlog/message"
)

// Result is the outcome of a recovery. It does not change after Run. Offsets are physical.
type Result struct {
	Plan Plan
	// Checkpoint and State are the files of the last run.
	Checkpoint layout.Checkpoint
	State      layout.State

	// End is the end of the log. In a slave, the high watermark can be lower.
	End int64
	// FormerEnd is an offset that the log has reached earlier, or 0.
	FormerEnd int64
	// EndReason is the invalid record at End, or nil if the log ends with a segment.
	EndReason *message.CorruptionError
	// Durable is the offset up to which the log of a writable store is on disk.
	Durable int64
	// HiddenTime is the highest store time above the high watermark, or 0.
	HiddenTime int64

	// Missing is the [ErrLogMissing] of a store that was opened nevertheless.
	Missing error
	// Corrupt are the first skipped parts of the log, in order of offset.
	Corrupt []*message.CorruptionError
}

// run is a recovery under way.
type run struct {
	Parts
	findings *Findings
	plan     Plan
	replay   dispatch.Replay
	result   Result
}

// Run carries out a plan. Afterwards the queues contain the visible log, and a writable log is ready for an appender.
func Run(ctx context.Context, p Parts, f *Findings, plan Plan) (Result, error) {
	r := &run{Parts: p, findings: f, plan: plan}
	r.result = Result{Checkpoint: f.Checkpoint, State: f.State}
	r.includeOpenBatch()
	if err := r.checkLog(); err != nil {
		return Result{}, err
	}
	if !f.ReadOnly {
		if err := r.prepareQueues(); err != nil {
			return Result{}, err
		}
	}
	if err := r.replayLog(ctx); err != nil {
		return Result{}, err
	}
	if !f.ReadOnly {
		if err := r.prepareAppends(ctx); err != nil {
			return Result{}, err
		}
	}
	r.result.Plan = r.plan
	return r.result, nil
}

// checkLog reports a missing part of the log, and returns the error of Plan.Refusal.
func (r *run) checkLog() error {
	f := r.findings
	if r.plan.LogMissing {
		end, recorded := f.logLimit(), f.recordedEnd()
		place := r.Log.Corruption(end, ErrLogMissing)
		r.result.Missing = fmt.Errorf("%w: the log ends at %d, at the last checkpoint it ended at %d; "+
			"restore %s, or open the store with AcceptLoss", place, end, recorded, place.File)
		r.result.FormerEnd = recorded
		if end == 0 && recorded == 0 {
			r.result.Missing = absentLog(r.Paths)
		}
		if r.plan.Refusal == RefuseMissingLog {
			return r.result.Missing
		}
		r.Note(fmt.Sprintf("%v: the log ends at %d, before it ended at %d", place, end, recorded))
	}
	if r.plan.Refusal == RefuseSegmentSize {
		only := r.Log.Segments()[0]
		return fmt.Errorf("%s: segment has %d bytes, requested %d: %w",
			only.Path(), only.Size, f.SegmentSize, layout.ErrFileSize)
	}
	return nil
}

// prepareQueues adapts the queues and tombstones of a writable store to a log that has become shorter.
func (r *run) prepareQueues() error {
	if r.plan.ClearQueues {
		for _, q := range r.Dispatcher.Queues().All() {
			q.Clear()
		}
	}
	if r.plan.LimitTombstones {
		return r.Dispatcher.Tombstones().Truncate(r.findings.State.TruncateTo)
	}
	return nil
}

// replayLog finds the end of the log, and dispatches the visible records before it.
func (r *run) replayLog(ctx context.Context) error {
	r.beginReplay()
	if !r.findings.ReadOnly {
		if err := r.openIndex(ctx); err != nil {
			return err
		}
	}
	if len(r.findings.Segments) == 0 {
		return r.replay.Finish(ctx, 0, nil)
	}
	if err := r.scanLog(ctx); err != nil {
		return err
	}
	r.reportUndeleted()
	return nil
}

func (r *run) beginReplay() {
	f := r.findings
	for _, corruption := range f.CorruptTables {
		r.Note(corruption.Error())
	}
	start := dispatch.ReplayStart{
		From: r.plan.Scan.From, Fall: f.State.Fall, StateTrusted: r.plan.TrustState, LogMissing: r.plan.LogMissing,
		Repairing: f.Repairing,
	}
	if f.Table != nil && !f.ReadOnly {
		r.Checkpoints.KeepTable(f.Table)
	}
	switch {
	case r.plan.Resume:
		f.Table.Apply(r.Dispatcher)
		start.AllQueuesKnown = f.Table.Complete
		start.Last = segments.LastRecord{Offset: f.Checkpoint.LogicsOffset, StoreTime: f.Checkpoint.PhysicTime}
	case f.Table != nil && f.Table.Dispatched >= start.From:
		start.Saved = f.Table.Saved()
	}
	r.replay = r.Dispatcher.BeginReplay(start)
}

func (r *run) openIndex(ctx context.Context) error {
	plan := r.plan.Index
	if plan.LowerState {
		if err := r.State.LowerIndexed(plan.Indexed); err != nil {
			return err
		}
	}
	var recorded layout.Derived
	if r.findings.trustsDerived() {
		recorded = r.State.Derived()
	}
	return r.Dispatcher.Indexer().Open(ctx, indexer.Start{
		Indexed:       plan.Indexed,
		RemoveFrom:    plan.RemoveFrom,
		End:           r.Dispatcher.Offset(),
		QueueFileSize: r.Dispatcher.QueueFileSize(),
		Recorded:      recorded,
		Lost:          r.State.LowerIndexed,
		Progress:      progressOf(r.Progress, "indexing"),
		Note:          r.Note,
	})
}

// progressOf returns a function that reports the progress of one phase.
func progressOf(report func(phase string, done, total int64), phase string) func(done, total int64) {
	return func(done, total int64) { report(phase, done, total) }
}

// prepareAppends removes the bytes after the end of the log, and finds its durable offset.
func (r *run) prepareAppends(ctx context.Context) error {
	end := r.result.End
	if r.result.FormerEnd > end { // first, because the next Open will not notice it
		if err := layout.RemoveWitnesses(r.Paths); err != nil {
			return err
		}
	}
	if reason := r.result.EndReason; reason != nil && errors.Is(reason, errTornBatch) {
		if err := r.dropTornBatch(end); err != nil {
			return err
		}
	}
	if err := r.repairTail(ctx, end); err != nil {
		return err
	}
	if err := r.limitTombstones(end); err != nil {
		return err
	}
	if r.plan.TrustState { // retention uses it until the next checkpoint
		r.Checkpoints.RestoreOffset(min(r.findings.State.Dispatched, end))
	}
	var err error
	r.result.Durable, err = r.findDurable(end)
	return err
}

// limitTombstones deals with the tombstones beyond the end of the log, such as those of a snapshot that was taken
// during a deletion.
func (r *run) limitTombstones(end int64) error {
	switch tombstones := r.Dispatcher.Tombstones(); {
	case r.plan.Truncation != NoTruncation: // Commit takes back those with a record
		return tombstones.Truncate(end)
	case r.findings.Slave:
		return tombstones.Decide(end)
	default:
		return tombstones.Limit(end)
	}
}

// repairTail removes the bytes after the end of the log, and rewrites the segments that the plan selects.
func (r *run) repairTail(ctx context.Context, end int64) error {
	deleted, err := r.ClearTail(ctx, end, r.plan.Tail)
	if err != nil {
		return err
	}
	switch {
	case r.plan.Rewrite == RewriteAboveDurable:
		if err := r.rewriteLog(ctx, r.State.Last().Durable, end); err != nil {
			return err
		}
		return r.State.ClearSyncFailed()
	case r.plan.Rewrite == RewriteScanned:
		return r.rewriteLog(ctx, r.plan.Scan.From, end)
	case deleted || r.plan.Unclean:
		return fsutil.SyncDir(r.Paths.CommitLog())
	}
	return nil
}

// rewriteLog copies the log between two physical offsets to new files. The durable offset rises after each segment, so
// that progress survives a kill.
func (r *run) rewriteLog(ctx context.Context, from, to int64) error {
	return r.Rewrite(ctx, from, to, segments.RewriteEvents{
		Progress: progressOf(r.Progress, "rewriting the end of the log"),
		Synced: func(durable int64) error {
			if !r.findings.StateFound {
				return nil
			}
			return r.State.RaiseDurable(durable)
		},
	})
}

// maxUnsynced is the number of segments that recovery leaves to the first sync in the background.
const maxUnsynced = 8

// findDurable returns the offset up to which the log is on disk. It syncs the log if the last run may have left many
// segments unsynced.
func (r *run) findDurable(end int64) (int64, error) {
	if !r.plan.Unclean {
		return end, nil
	}
	durable := r.Log.Min()
	if r.findings.StateFound {
		durable = max(durable, min(r.State.Last().Durable, end))
	}
	unsynced := r.PathsBetween(durable, math.MaxInt64)
	// In a Flushed store, readers see durable messages only.
	if len(unsynced) <= maxUnsynced && r.Checkpoints.Mode() == layout.Written {
		return durable, nil
	}
	return end, fsutil.Sync(append(unsynced, r.Paths.CommitLog()), r.Paths.Parts())
}
