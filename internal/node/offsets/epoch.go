package offsets

import (
	"context"
	"errors"
	"math"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/store/rewinds"
	"github.com/warmlog/warmlog/internal/store/work"
)

// An entry names its epoch by a number, which two masters can have used. So each table carries the history of its log,
// and the numbers in it refer to that history. When entries pass from one history to another, they are first fitted to
// the fork of the two. That holds for the tables of other nodes, for the file, and for this table when its log changes.
//
// Only a log that has the fork knows the offsets of its queues there. Otherwise the entry is voided: that of another
// node counts, or else the offset 0. The beginning of the log would skip messages in the archive or at a history slave.

// followed is the state of the log that the table has last followed. It is immutable.
type followed struct {
	history positions.History
	term    int64
	rewind  *rewinds.Rewind // a later one can be a deletion, whose record the table must apply before the next commit
	// shown is the epoch in which the visible log ends, and so that of the commits. It is an earlier one than the last
	// while a slave still copies, or a new master hides the end of its log.
	shown   positions.Epoch
	shownID uint64 // its hash, which each pull needs
}

// isEntered reports whether consumers see the last epoch.
func (f *followed) isEntered() bool { return f.shown == f.history.Last() }

// Attach connects the table with its log. recovered is the physical end of that log before replication started: the
// archive or a master may have added records since. ctx ends the table's calls of the log.
func (t *Table) Attach(ctx context.Context, log Log, recovered int64) {
	t.ctx, t.log, recovered = ctx, log, min(recovered, log.End())
	t.limited.Store(!log.IsMaster()) // only a master that starts can continue an epoch without its last messages
	t.fork.Physical = recovered      // the file may be newer than the log
	if t.isFromRocketMQ {
		t.source.Applied = recovered // RocketMQ has moved the groups since the last records
	}
	if !t.hasGenerations {
		for _, e := range t.consumers.Find(func(e positions.Entry) bool { return t.generationOf(e) > 0 }) {
			next := e
			next.Generation = t.generationOf(e)
			t.consumers.Replace(e, &next)
		}
	}
	t.consumers.SetQueues(log)
	const skipped = "a record of commits is skipped; a group may get messages again"
	t.reader.Follow(log.States(), work.OffsetQueue, state{t}, skipped)
	t.Current()
	close(t.attached)
}

// generationOf returns the present generation of a queue, for an entry that names none.
func (t *Table) generationOf(e positions.Entry) int64 { return t.log.NewGeneration(e.Topic, e.Queue) }

// Current returns the offsets of all groups. If the log has a new epoch or role, the table follows that first. Do not
// keep the result: call Current before each use.
func (t *Table) Current() *tables.Consumers {
	_ = t.follow(t.ctx) // a later call tries again; Await and durable commits report the error
	return t.consumers
}

// Epochs returns the number of epochs that consumers have seen since the node was opened.
func (t *Table) Epochs() int64 {
	t.Current()
	return t.epochs.Load()
}

// Fallback returns where a consumer continues that pulls beyond the end of a master's queue. After a fail-over it may
// have gone on reading at the former master, so the end would skip the messages since its last commit in this log. ok
// is false if the epoch has begun without a loss, or the group has no offset. Earlier epochs need no look, because
// [Table.Resume] moves a consumer that was last seen in one of them.
func (t *Table) Fallback(p Position) (offset int64, ok bool) {
	if !t.log.MayWrite() || !t.log.MayFollowLoss() {
		return 0, false
	}
	return t.Offset(p)
}

// follow makes the table follow the epochs and the role of the log.
func (t *Table) follow(ctx context.Context) error {
	history, term := t.log.History(), t.log.Term()
	if f := t.followed.Load(); f != nil && f.term == term && f.history.EndsLike(history) {
		if f.rewind == t.log.LastRewind() && (f.isEntered() || f.shown == t.shown(history)) {
			return nil
		}
	}
	t.followMu.Lock()
	defer t.followMu.Unlock()
	return t.followLocked(ctx)
}

// shown returns the last epoch of a history that the visible log has reached.
func (t *Table) shown(h positions.History) positions.Epoch {
	_, visible := t.log.Bounds()
	return h.At(visible)
}

func (t *Table) followLocked(ctx context.Context) error {
	next := followed{history: t.log.History(), term: t.log.Term(), rewind: t.log.LastRewind()}
	next.shown = t.shown(next.history)
	next.shownID = next.shown.Hash()
	t.consumers.NoteLoss(t.log.LastLoss())
	t.consumers.NoteLostGroups(t.log.HasLossyFailOver())
	last := t.followed.Load()
	isShownAnew := last == nil || last.shown != next.shown
	if !isShownAnew && last.term == next.term && last.history.EndsLike(next.history) {
		if last.rewind == next.rewind {
			return nil
		}
		err := t.readLocked(ctx, t.reader.CatchUp)
		if err == nil {
			t.followed.Store(&next)
		}
		return err
	}
	if err := t.adoptLocked(ctx, next.history); err != nil {
		return err
	}
	// A log that only shows more of its epochs keeps the messages that were read. Those reads must go on counting, or
	// the commits of a consumer that has begun at a master with a hidden epoch would be ignored.
	if last == nil || !last.history.EndsLike(next.history) || next.shown.Number < last.shown.Number {
		t.consumers.NoteNewEpoch()
	}
	if isShownAnew {
		if t.log.Dispatched() < next.shown.Start { // pulls wait here, and need only the records of earlier epochs
			if err := t.log.Dispatch(ctx); err != nil {
				return err // the ends of the queues in earlier epochs are not known
			}
		}
		t.consumers.ShowEpoch(next.shown.Number, t.epochEnd)
		t.passForkLocked(next.shown.Number)
		t.epoch.Store(next.shown.Number)
		t.epochs.Add(1)
	}
	if next.isEntered() && (isShownAnew || !last.isEntered()) {
		// Until now, an offset from before the fork could win over a lower one after it.
		t.rereadLocked(t.fork.Physical)
		t.fork = positions.NoFork
		t.isMergeDue.Store(true)
		defer t.Share() // a document names its epoch
	}
	if err := t.applyAllLocked(ctx); err != nil {
		return err
	}
	t.findHiddenResults()
	t.followed.Store(&next)
	return nil
}

// passForkLocked fits the entries of a slave that now shows an epoch after the fork. That cannot wait for their next
// use, because the slave may start over. If it has done so already, it voids them.
func (t *Table) passForkLocked(shown int64) {
	if shown <= t.fork.Epoch || t.log.IsMaster() {
		return
	}
	t.consumers.Fit()
	if first, _ := t.log.Bounds(); t.fork.Physical < first {
		for _, e := range t.consumers.Find(func(e positions.Entry) bool { return e.Epoch <= t.fork.Epoch }) {
			next := e // loses against the entry of any other node
			next.Offset, next.Move = 0, positions.NotMoved
			next.Stamp = max(t.consumers.Deletion(e.Topic, ""), t.consumers.Deletion("", e.Group))
			t.consumers.Replace(e, &next)
		}
		t.isMergeDue.Store(true)
	}
	t.fork.Epoch = positions.NoFork.Epoch
}

// adoptLocked fits the table to a history of its log.
func (t *Table) adoptLocked(ctx context.Context, history positions.History) error {
	fork := history.ForkFrom(t.source.Epochs)
	if t.followed.Load() == nil {
		fork.Physical = min(fork.Physical, t.fork.Physical)
	}
	if fork != positions.NoFork {
		if err := t.returnTo(ctx, fork); err != nil {
			return err
		}
		t.rereadLocked(fork.Physical)
		t.fork = t.fork.Earlier(fork)
	}
	if saved := t.source.Fork; saved != nil {
		t.fork, t.source.Fork = t.fork.Earlier(*saved), nil
	}
	if len(history) > 0 {
		t.source.Epochs = history
	}
	return nil
}

// returnTo takes back what the table has from beyond a fork. A group whose results are lost returns to its last commit
// in the log. If that has expired, it gets its offset from the other nodes.
func (t *Table) returnTo(ctx context.Context, fork positions.Fork) error {
	t.consumers.ForgetRecords()
	if t.consumers.WithdrawDeletions(fork.Physical) {
		t.rereadLocked(0) // for the offsets that they have deleted
	}
	isLost := func(e positions.Entry) bool { return reach(e) > fork.Physical }
	for _, e := range t.consumers.Find(func(e positions.Entry) bool { return e.Epoch > fork.Epoch && !isLost(e) }) {
		next := t.cutAt(fork, e)
		t.consumers.Replace(e, &next)
	}
	lost := t.consumers.Find(isLost)
	keys := make([]Position, len(lost))
	for i, e := range lost {
		keys[i] = e.Key
	}
	newest, err := t.findNewest(ctx, keys)
	if err != nil {
		return err
	}
	for _, e := range lost {
		t.consumers.Replace(e, newest[e.Key])
	}
	return nil
}

// reach returns the physical offset up to which a log must have the records of an entry's log, for the entry to count.
func reach(e positions.Entry) int64 { return max(e.Results, e.Generation) }

// cutAt moves an entry of an epoch that this log does not have back to the fork.
func (t *Table) cutAt(fork positions.Fork, e positions.Entry) positions.Entry {
	_, visible := t.log.Bounds()
	end, _ := t.queueOffset(e.Topic, e.Queue, min(fork.Physical, visible)) // 0 if the queue cannot be read
	e.Offset, e.Epoch = min(e.Offset, end), fork.Epoch
	return e
}

// epochEnd returns the offset of a queue at which an epoch of the log ends.
func (t *Table) epochEnd(topic string, queue int32, epoch int64) (int64, bool) {
	physical, ended := t.log.EpochEnd(epoch)
	if !ended {
		return math.MaxInt64, true
	}
	return t.queueOffset(topic, queue, physical)
}

// queueOffset returns the offset that a queue has at a physical offset; ok is false if that is not known.
func (t *Table) queueOffset(topic string, queue int32, physical int64) (offset int64, ok bool) {
	offset, err := t.log.QueueOffset(t.ctx, topic, queue, physical)
	return offset, err == nil || errors.Is(err, warmlog.ErrUnknownQueue)
}
