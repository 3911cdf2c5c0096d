package retention

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
)

// A crash or a fail-over loses the last commits of a node's groups, and keeps the messages. A group then returns to an
// earlier offset, which the limit of its topic may have passed. No node can tell whether the group has consumed the
// messages in between. A report of their loss could be false, and silence could hide a real one. So the group gets them
// again: their records are still in the log, because each trim saves the offsets first.
//
// Two things make that work. Store.Get shows such a group the messages that only trim.Counts hides, and retention does
// not trim them before the group has passed them. Both end when the limit reaches a message that was appended
// afterwards, because a group that is still behind has then lost that one for certain. So a queue keeps at most twice
// its limit.

// repeatGrace is how long a new master delays a trim whose messages all readers still get, such as one for an age.
const repeatGrace = time.Minute

// lostCommits describes the commits that a node may have lost.
type lostCommits struct {
	below       atomic.Int64              // they concern the messages below this physical offset; 0: none is lost
	hasFollowed atomic.Bool               // the offsets are a copy of those of a master, and can lag behind them
	ledSince    atomic.Pointer[time.Time] // when the store was opened, or has last become the master
}

// NoteLostCommits is called at the start of a node that may have lost commits of messages below a physical offset.
func (m *Manager) NoteLostCommits(below int64) {
	m.lost.below.Store(max(m.lost.below.Load(), min(below, m.options.Appender.End())))
}

// NoteMaster is called when the store begins to copy the log of another node.
func (m *Manager) NoteMaster() { m.lost.hasFollowed.Store(true) }

// NoteLead is called before the store becomes the master, while nothing is appended.
func (m *Manager) NoteLead() {
	m.lost.below.Store(min(m.LostCommits(), m.options.Appender.End()))
	m.lost.hasFollowed.Store(false)
	m.lost.ledSince.Store(new(time.Now()))
}

// LostCommits returns the physical offset below which the groups of a node may have consumed more than their offsets
// show, or 0.
func (m *Manager) LostCommits() int64 {
	if m.options.Progress == nil {
		return 0
	}
	if m.lost.hasFollowed.Load() {
		return m.options.Appender.End()
	}
	return m.lost.below.Load()
}

// keepRepeats drops the removals of messages that a group may have to get again. A disk that is short of space cannot
// wait for that group.
func (r *run) keepRepeats(ctx context.Context, found *removals) error {
	o, below := &r.options, r.LostCommits()
	isShort := r.diskExcess > 0 || o.Health.RefusesForSpace() || o.Trimmer.HasFullSlave() || r.hasRefused.Load()
	if below <= o.Log.Min() || isShort || found.explain == nil {
		return nil
	}
	isInGrace := time.Since(*r.lost.ledSince.Load()) < repeatGrace
	topics, doubtful := map[string]bool{}, map[consumequeue.Named]removal{}
	for _, all := range found.byOrigin {
		for _, one := range all {
			if one.Physical <= below && (one.isHidden || isInGrace) {
				topics[one.Topic], doubtful[one.Queue()] = true, one
			}
		}
	}
	if len(doubtful) == 0 {
		return nil
	}
	readers, _, err := r.listReaders(ctx, func(topic string) bool { return topics[topic] })
	isRepeated := map[consumequeue.Named]bool{}
	for _, group := range readers {
		// A group below the beginning of the queue has lost messages in any case.
		if one := doubtful[group.queue.Name()]; one.from <= group.next && group.next < one.to {
			isRepeated[one.Queue()] = true
		}
	}
	for origin, all := range found.byOrigin {
		found.byOrigin[origin] = slices.DeleteFunc(all, func(one removal) bool { return isRepeated[one.Queue()] })
	}
	return err
}
