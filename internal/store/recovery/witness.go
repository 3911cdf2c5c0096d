package recovery

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/checkpoint"
)

// The state file, the checkpoint, the abort file and the tombstones each guard against a fault. The rules here replace
// one that is missing or corrupt by the evidence of the other files.

// witnessedEnd returns the offset up to which the log was on disk, for a state that is lost or does not match the
// checkpoint. Another engine may have shortened the log since.
func (f *Findings) witnessedEnd() int64 {
	c := f.Checkpoint
	switch {
	case f.ownsCheckpoint() || f.State.Truncating:
	case f.StateFound: // missing segments are for isLogMissing
		return min(f.State.Durable, f.logLimit())
	case c.LogicsOffset > 0 && c.LogicsOffset == c.ConfirmOffset: // this engine writes its last record into both
		return c.LogicsOffset + 1
	}
	return 0
}

// compareQueuesWithLog sets QueuesExceedLog. A RocketMQ broker that shortens the log also removes the queue entries
// beyond its end. If they are there, the checkpoint differs from the state's digest because it is corrupt.
func (f *Findings) compareQueuesWithLog(p Parts) error {
	c, limit := f.Checkpoint, f.logLimit()
	// Beside a running writer, the state can be newer than the list of segments. The checkpoint is not.
	fitsLog := min(c.LogicsOffset, c.ConfirmOffset) >= 0 && max(c.LogicsOffset, c.ConfirmOffset) < limit
	if !f.StateFound || f.ownsCheckpoint() || f.recordedEnd() <= limit || fitsLog {
		return nil
	}
	f.QueuesExceedLog = limit == 0
	table, _, err := checkpoint.ReadTable(p.Paths, f.State.Dispatched)
	if table == nil {
		return err
	}
	for name, end := range table.Ends() {
		if q := p.Dispatcher.Queues().Get(name.Topic, name.ID); q != nil {
			last := q.FileEntry(end - 1)
			f.QueuesExceedLog = f.QueuesExceedLog || last.Real() && last.End() > limit
		}
	}
	return nil
}

// mayLackAbort reports whether bytes after the durable offset would prove that the store was not closed.
func (f *Findings) mayLackAbort() bool {
	return !f.Aborted && f.trustsState() && f.State.Durable < f.logLimit()
}

// findTablePositions returns the offsets that the queue table of the last checkpoint can have, or none if another
// engine has written that checkpoint. If the state is lost, or the process died just before it wrote the state,
// RocketMQ's checkpoint file names the last record.
func (f *Findings) findTablePositions(log *commitlog.Log) []int64 {
	c := f.Checkpoint
	isCheckpointLost := f.StateFound && c == layout.Checkpoint{}
	switch {
	case f.ignoresState():
		return nil
	case f.ownsCheckpoint(), isCheckpointLost:
		return []int64{f.State.Dispatched}
	case c.PhysicTime == 0, c.LogicsOffset != c.ConfirmOffset: // this engine writes its last record into both
		return nil
	}
	v, _, err := log.ReadRecord(c.LogicsOffset, 0, nil)
	if err != nil || v.StoreTimestamp() != c.PhysicTime {
		return nil
	}
	end := c.LogicsOffset + int64(v.Size())
	return []int64{end, end - end%f.FullSize + f.FullSize} // dispatch may have passed the blank after the record
}

// reportUndeleted reports the deleted queues that the replay has built again, because their tombstones are lost. It
// keeps their messages: removing the file of tombstones is also the way to get them back.
func (r *run) reportUndeleted() {
	f, table := r.findings, r.findings.Table
	if r.plan.Resume || !f.ownsCheckpoint() || f.State.Truncating || table == nil || !table.Complete {
		return
	}
	if _, err := os.Stat(r.Paths.Deleted()); !errors.Is(err, fs.ErrNotExist) {
		return
	}
	ends := table.Ends()
	for _, q := range r.Dispatcher.Queues().All() {
		known, ok := q.Known()
		name := consumequeue.Named{Topic: q.Topic(), ID: q.ID()}
		if ok && ends[name] == 0 && q.FirstAt(table.Dispatched) > known.Min {
			r.Note(fmt.Sprintf("%s is missing, and the deleted queue %s/%d has its messages again: delete it again",
				r.Paths.Deleted(), q.Topic(), q.ID()))
		}
	}
}
