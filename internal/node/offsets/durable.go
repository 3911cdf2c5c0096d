package offsets

import (
	"context"
	"errors"
	"slices"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/replication"
)

// A commit becomes durable by a record, which shares the syncs and the slaves of the log. Where no record can be
// written or read, the whole table is saved and sent instead: at a slave, on a full disk, while slaves are missing, and
// with a slave that has sent no table.

// FlushAll waits until the earlier commits are as safe as a Flushed append, with the messages below them.
func (t *Table) FlushAll(ctx context.Context) error { return t.makeDurable(ctx, t.consumers.TakeAll) }

// FlushOne is FlushAll for the commits of one position.
func (t *Table) FlushOne(ctx context.Context, p Position) error {
	return t.makeDurable(ctx, func() positions.Changes { return t.consumers.Take(p) })
}

func (t *Table) makeDurable(ctx context.Context, take func() positions.Changes) error {
	term := t.log.Term()
	if !t.log.MayWrite() || t.log.CheckReplicas() != nil || t.awaitsSlaveWithoutTable() {
		return t.options.FlushTable(ctx)
	}
	end, err := t.record(ctx, work.Class{Origin: work.Repeatable}, term, take)
	if err == nil {
		err = t.log.AwaitHeld(ctx, end)
	}
	if isOver := err == nil || errors.Is(err, replication.ErrNotHeld); isOver && term == t.log.Term() {
		return err
	}
	return t.options.FlushTable(ctx)
}

// recordAll is parts.Groups.RecordAll.
func (t *Table) recordAll(ctx context.Context, term int64) error {
	_, err := t.record(ctx, work.Class{Origin: work.Repeatable}, term, t.consumers.TakeAll)
	if errors.Is(err, warmlog.ErrNoSpace) || err == nil && t.awaitsSlaveWithoutTable() {
		return t.options.FlushTable(ctx)
	}
	return err
}

// record appends the changes that take returns. It returns a physical offset below which the log has these changes, and
// those that concurrent callers have taken before.
func (t *Table) record(
	ctx context.Context, class work.Class, term int64, take func() positions.Changes,
) (end int64, err error) {
	if err := t.follow(ctx); err != nil {
		return 0, err
	}
	t.recordMu.Lock()
	defer t.recordMu.Unlock()
	changes, end := take(), t.log.End()
	for _, m := range recordsOf(changes) {
		if end, err = t.log.Write(ctx, class, term, m); err != nil {
			t.consumers.Untake(changes)
			return 0, err
		}
	}
	return end, nil
}

// awaitsSlaveWithoutTable reports whether appends wait for slaves, of which one has sent no table.
func (t *Table) awaitsSlaveWithoutTable() bool {
	return t.options.WaitsForSlaves() && t.hasSlaveWithoutTable()
}

// hasSlaveWithoutTable reports whether a connected slave has sent no table. It may only copy the log, and so not read
// the records of commits.
func (t *Table) hasSlaveWithoutTable() bool {
	slaves := t.log.Others(nil)
	t.peersMu.Lock()
	defer t.peersMu.Unlock()
	return slices.ContainsFunc(slaves, func(slave replication.Other) bool { return t.peers[slave.Name] == nil })
}

// beforeTrim is retention.Progress.BeforeTrim. The record precedes that of the trim in the log, so it needs no wait.
func (t *Table) beforeTrim(ctx context.Context, queues []consumequeue.Named) error {
	take := func() positions.Changes { return t.consumers.TakeQueues(queues) }
	_, err := t.record(ctx, work.Class{Origin: work.Repeatable, ReplicasOptional: true}, t.log.Term(), take)
	if err == nil || !t.log.MayWrite() { // a slave refuses the trim
		return nil
	}
	t.Share()
	flush := t.options.FlushTable
	if t.log.CheckReplicas() != nil {
		flush = t.SyncTable
	}
	if err := flush(ctx); !errors.Is(err, replication.ErrNotHeld) && !fsutil.NoSpace(err) {
		return err
	}
	return nil // the trim may be what brings the slave back, or frees the disk
}

// saveChanges saves the table if it has changed, before a segment is deleted.
func (t *Table) saveChanges(ctx context.Context) error {
	t.saving.Lock()
	defer t.saving.Unlock()
	source, err := t.catchUp(ctx)
	if err != nil {
		return err
	}
	t.consumers.Fit() // tombstones and the ends of epochs expire with the segment
	if t.saved == (savedState{t.consumers.Changes(), source.Applied}) {
		return nil
	}
	t.Share() // the other nodes are about to delete the segment, too
	return t.saveLocked(ctx)
}
