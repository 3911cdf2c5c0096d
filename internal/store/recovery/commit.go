package recovery

import (
	"context"
	"fmt"

	"github.com/warmlog/warmlog/internal/base/fsutil"
)

// Commit saves the results of a recovery that the next Open depends on. The appender is open, but nothing was appended.
func Commit(ctx context.Context, p Parts, result Result) error {
	if result.Plan.Trim {
		for _, q := range p.Dispatcher.Queues().All() {
			if err := q.Trim(); err != nil {
				return err
			}
		}
	}
	if !result.Plan.MendAll {
		p.Dispatcher.MendQueues(ctx, p.Note)
		return save(ctx, p, result)
	}
	// Before the checkpoint, this clears the names of the files that it writes. Afterwards it also checks the entries
	// of the replay, which may have left gaps.
	p.Dispatcher.MendAllQueues(ctx, p.Note)
	if err := save(ctx, p, result); err != nil {
		return err
	}
	p.Dispatcher.MendAllQueues(ctx, p.Note)
	return ctx.Err()
}

// save completes a truncation, and writes a checkpoint if the next Open depends on it.
func save(ctx context.Context, p Parts, result Result) error {
	plan := result.Plan
	x := p.Checkpoints.Exclusive()
	defer x.Release()
	if plan.Unclean && plan.Adopting {
		x.RequestFullSync()
	}
	var err error
	switch plan.Truncation {
	case CompleteTruncation:
		err = x.EndTruncation(ctx, p.Dispatcher.Queues().All())
	case CancelTruncation:
		if err = x.TakeBackDeletions(ctx); err == nil {
			err = p.State.CancelTruncation()
		}
	}
	if err != nil {
		return err
	}
	recordedSize := p.State.Derived().QueueFileSize
	switch {
	case plan.Adopting, plan.Trim, plan.MendAll:
	case recordedSize != 0 && recordedSize != p.Dispatcher.QueueFileSize(): // readers and backups go by it
	case plan.Unclean: // the state is still valid, and a checkpoint would have much to sync
		return p.State.SetMode(p.Checkpoints.Mode())
	case isStateCurrent(p, result.End):
		return nil
	}
	err = x.Save(ctx)
	if fsutil.NoSpace(err) {
		p.Note(fmt.Sprintf("opened without a checkpoint: %v", err)) // the full disk needs reads and deletions
		return nil
	}
	return err
}

// isStateCurrent reports whether a checkpoint would change nothing. end is the end of the log.
func isStateCurrent(p Parts, end int64) bool {
	state, visible := p.State.Last(), p.Log.Max()
	sameOffsets := state.Dispatched == visible && state.Indexed == visible && state.Durable == end
	return sameOffsets && state.Mode == p.Checkpoints.Mode() && !p.Dispatcher.AnyQueueDirty()
}
