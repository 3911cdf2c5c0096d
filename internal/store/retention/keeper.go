package retention

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/internal/store/view"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// Trims, deletions and the ages of topics loosen the tie between a message and its segment. A segment can go before its
// age, because it has no live record, and stay beyond it, because a topic lives longer. A topic with a live record in
// the oldest segment is its keeper. A store that uses none of the three looks for no keeper.

// removesMessages reports whether the store has trimmed or deleted a queue, has a limit that trims, or has tables,
// whose values replace each other.
func (r *run) removesMessages() bool {
	trims := len(r.applied.TopicMaxAge) > 0 || len(r.applied.TrimConsumed) > 0 || r.HasSizes()
	return trims || len(r.floors) > 0 || r.options.Queues.MayHaveRemoved() || r.options.Tables.IsUsed()
}

// KeptBy returns a topic with live records in the oldest segment at the last run, or "".
func (m *Manager) KeptBy() string {
	if topic := m.keptBy.Load(); topic != nil {
		return *topic
	}
	return ""
}

// SlaveEnds has the lowest ends of the logs of two kinds of slaves. Each is a physical offset, or math.MaxInt64.
type SlaveEnds struct {
	// Connected slaves keep the segments of their master that exceed no limit.
	Connected int64
	// Lagging slaves also keep those that exceed a limit of size or age, at each node of a group with elections.
	Lagging int64
}

// SetSlowestSlave sets the function that returns where the logs of the slaves end.
func (m *Manager) SetSlowestSlave(ends func() SlaveEnds) { m.slowestSlave.Store(&ends) }

// SetSlowestExpectedSlave is SetSlowestSlave for the slaves that may return. Unlike a connected slave, they keep no
// segment on a disk that is short of space. The function is also called in a slave, which may be promoted.
func (m *Manager) SetSlowestExpectedSlave(end func() int64) { m.slowestExpected.Store(&end) }

// SetCorneredSlave sets the function that reports whether a master has a full slave that can free its disk only by
// starting over.
func (m *Manager) SetCorneredSlave(exists func() bool) { m.corneredSlave.Store(&exists) }

func (m *Manager) hasCorneredSlave() bool {
	exists := m.corneredSlave.Load()
	return exists != nil && (*exists)()
}

// inspectTopics finds out whether the oldest segment has live records.
func (r *run) inspectTopics(ctx context.Context, f *findings) (err error) {
	o := &r.options
	o.Dispatcher.CatchUp()
	f.topics = &topics{
		rewind: o.Dispatcher.LastRewind(), tombstones: o.Queues.Tombstones(), checkpointed: o.Checkpoints.Offset(),
	}
	if !f.haveAllExpired() {
		err = r.inspectKeeper(ctx, f)
	}
	if err != nil || f.topics.keeper != "" || r.isBeingCopied(f.oldest.end()) {
		return err
	}
	if r.isAwaited(&f.oldest) {
		return nil
	}
	return o.Host.WhileOpen(func() error {
		f.topics.isUnused = !r.mayHoldKeys(ctx, &f.oldest)
		return nil
	})
}

// inspectKeeper adds the keeper of the oldest segment to the findings.
func (r *run) inspectKeeper(ctx context.Context, f *findings) (err error) {
	t := f.topics
	find := func(counts func(topic string) bool) {
		t.keeper, err = r.findKeeper(ctx, f.oldest.end(), counts)
		if err == nil && t.keeper == "" && !r.options.Dispatcher.AllQueuesKnown() {
			t.keeper, err = r.scanForKeeper(ctx, &f.oldest, counts)
		}
		t.keeperQueue = r.lastKeeper.ID
	}
	isLive := func(topic string) bool { return r.isLiveTopic(topic) && !f.hasExpired(topic) }
	if find(isLive); err != nil || t.keeper == "" {
		return err
	}
	// The first search shows whether the segment has any message. If it has none, other nodes need not keep theirs.
	if isLeft := r.leftToArchive(ctx, f); isLeft(t.keeper) {
		find(func(topic string) bool { return isLive(topic) && !isLeft(topic) })
		t.isLeftToArchive = true
	}
	return err
}

// isLiveTopic reports whether the messages that a topic shows keep their segment. The keep point of the journal decides
// instead for its own records, and for those of its holders. The tables have a keep point of their own.
func (r *run) isLiveTopic(topic string) bool {
	if !trim.IsSystemTopic(topic) {
		return true
	}
	if topic == trim.MarkTopic {
		topic = trim.HalfTopic
	}
	isHeld := r.options.Work != nil && r.options.Work.IsHeld(topic)
	isTable := consumequeue.IsTable(topic) && r.options.Tables.IsUsed()
	return topic != work.JournalTopic && !isHeld && !isTable
}

// findKeeper returns a topic that counts, and shows a message below a physical offset, or "". It begins with the queue
// that it has found last, which usually is the answer again.
func (r *run) findKeeper(ctx context.Context, below int64, counts func(topic string) bool) (string, error) {
	queues := r.options.Queues
	candidates := func(yield func(view.Queue) bool) {
		if q, ok := queues.Find(r.lastKeeper.Topic, r.lastKeeper.ID); !ok || yield(q) {
			queues.Each(yield)
		}
	}
	for q := range candidates {
		if !counts(q.Topic()) {
			continue
		}
		keeps := false
		err := r.options.Host.WhileOpen(func() error {
			shows, err := r.heads.showsBelow(ctx, q, below)
			if err != nil { // the queue may have live records, and the limits of size and disk must still apply
				r.queuesErr = fmt.Errorf("find the oldest message of %s: %w", q, err)
			}
			keeps = err != nil || shows && !r.floors.removesBelow(q, below)
			return ctx.Err()
		})
		if err != nil {
			return "", err
		}
		if keeps {
			r.lastKeeper = consumequeue.Named{Topic: q.Topic(), ID: q.ID()}
			return q.Topic(), nil
		}
	}
	return "", nil
}

// errFound ends a scan.
var errFound = errors.New("a live record was found")

// scanForKeeper is findKeeper by the records of a segment. A store that has lost queues may not know of their messages,
// which a repair can still bring back. It begins with the record that it has found last.
func (r *run) scanForKeeper(ctx context.Context, e *Expired, counts func(topic string) bool) (string, error) {
	o := &r.options
	var keeper string
	each := func(v *message.View, pos int64) error {
		if !v.Queued() || !counts(string(v.Topic())) {
			return nil
		}
		if isRemoved, err := o.Queues.IsRemoved(ctx, v); isRemoved || err != nil {
			return err
		}
		name := consumequeue.Named{Topic: string(v.Topic()), ID: v.QueueID()}
		if r.floors.hides(name, pos, v.QueueOffset()) {
			return nil
		}
		keeper, r.lastLive, r.lastKeeper = name.Topic, pos, name
		return errFound
	}
	starts := []int64{e.From}
	if r.lastLive > e.From && r.lastLive < e.end() {
		starts = []int64{r.lastLive, e.From}
	}
	for _, from := range starts {
		err := o.Host.WhileOpen(func() error {
			return o.Records.Read(ctx, from, e.end(), each, o.Records.FailUnreadable)
		})
		switch {
		case errors.Is(err, errFound):
			return keeper, nil
		case errors.Is(err, message.ErrCorrupt): // the limits of size and disk must still apply
			r.queuesErr = fmt.Errorf("find the messages of lost queues: %w", err)
			return unknownKeeper, nil
		case err != nil:
			return "", err
		}
	}
	return "", nil
}

// unknownKeeper stands for the topics of a segment that cannot be read. No topic has such a name.
const unknownKeeper = "(unknown)"

// mayHoldKeys reports whether the records of a segment may be within the window of deduplication.
func (r *run) mayHoldKeys(ctx context.Context, e *Expired) bool {
	window := r.options.Timeline.KeyWindow()
	return window > 0 && r.timeOf(ctx, e, window) > r.clock.Now-window.Milliseconds()
}

// isBeingCopied reports whether a connected slave lacks records below a physical offset. Without them it would have to
// start over.
func (r *run) isBeingCopied(end int64) bool {
	slowest := r.slowestSlave.Load()
	return slowest != nil && r.options.Host.IsMaster() && (*slowest)().Connected < end
}

// isNeededByLaggard reports whether a lagging slave lacks a segment, and the disk can spare its space.
func (r *run) isNeededByLaggard(e *Expired) bool {
	slowest := r.slowestSlave.Load()
	return slowest != nil && (*slowest)().Lagging < e.end() && r.canSpare(e)
}

// isAwaited reports whether an expected slave or an absent source lacks a segment, and the disk can spare its space.
func (r *run) isAwaited(e *Expired) bool {
	slowest := min(r.slowestExpectedSlave(), r.options.Queues.Sources().SlowestAbsent())
	return slowest < e.end() && r.canSpare(e)
}

// canSpare reports whether the disk can do without the space of a segment.
func (r *run) canSpare(e *Expired) bool {
	if r.lacksRoom || r.diskExcess > 0 {
		return false
	}
	isNeeded, err := r.needsSpaceOf(e.Bytes)
	return err != nil || !isNeeded // the measurements of the disk report the error
}

// slowestExpectedSlave calls the function of SetSlowestExpectedSlave. The first run after Open can precede that. A node
// opens its store as a slave, and may have led before, so such a store waits until replication has started.
func (r *run) slowestExpectedSlave() int64 {
	if slowest := r.slowestExpected.Load(); slowest != nil {
		return (*slowest)()
	}
	if _, err := os.Stat(r.options.Paths.Replication()); err == nil && !r.options.Host.IsMaster() {
		return 0
	}
	return math.MaxInt64
}

// keptBy returns the topic that keeps the oldest segment, or "". f may be nil.
func (f *findings) keptBy() string {
	switch {
	case f == nil || f.topics == nil:
		return ""
	case f.topics.keeper == "" && f.journal != nil && f.journal.keeps(f.oldest.end()):
		return work.JournalTopic
	}
	return f.topics.keeper
}
