package offsets

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/files/topicwatch"
)

// claims are the queues that the loops of node.Node.Consume read.
type claims struct {
	resets atomic.Int64 // see Table.Resets

	mu      sync.Mutex
	byTopic map[string][]claim // guarded by mu
}

type claim struct {
	group   string
	watcher *topicwatch.Watcher
}

// Claim makes a watcher the only reader of its queues for a group, until release is called. A queue is marked
// there when the group is moved or goes back in it. ok is false if another watcher has claimed one of the queues.
func (t *Table) Claim(topic, group string, w *topicwatch.Watcher) (release func(), ok bool) {
	c := &t.claims
	c.mu.Lock()
	defer c.mu.Unlock()
	overlaps := func(other claim) bool { return other.group == group && other.watcher.Overlaps(w) }
	if slices.ContainsFunc(c.byTopic[topic], overlaps) {
		return nil, false
	}
	if c.byTopic == nil {
		c.byTopic = map[string][]claim{}
	}
	c.byTopic[topic] = append(c.byTopic[topic], claim{group, w})
	t.fence.Note(topic)
	return func() { c.remove(topic, w) }, true
}

// A loop takes the lock of the table twice for a batch, in Continue and Advance. All loops share that lock, and wake at
// the same time: BenchmarkConsumeTail measures what further steps cost.

// Continue returns a mark without a Reader for the offset of a position, and notes that its loop reads there.
func (t *Table) Continue(p Position) (_ positions.Mark, found bool) {
	t.Current()
	shown := t.shownEpoch()
	at := t.consumers.Continue(p)
	return markAt(shown, at), at.Exists
}

// Resets returns a number that grows with each reset of any group. It takes no lock, unlike [Table.IsReset].
func (t *Table) Resets() int64 { return t.claims.resets.Load() }

// Advance commits the end of a batch that a loop has read with a mark of [Table.Continue], unless the group was moved
// since, or the queue has lost the batch. It reports whether the group is at the end now.
func (t *Table) Advance(p Position, from positions.Mark, to int64) (isThere bool, err error) {
	if err := t.CheckStarted(); err != nil {
		return false, err
	}
	t.Current()
	outcome, at := t.consumers.Advance(p, from, to)
	if outcome != positions.Absent {
		return at == to, t.checkOpen()
	}
	if err := t.Commit(p, to); !IsOvertaken(err) { // the group or the topic was deleted
		return false, err
	}
	return false, nil
}

// IsOvertaken reports whether a loop's commit has failed because its batch no longer counts. The loop has read that
// batch here, so a queue that ends before it was deleted or truncated since.
func IsOvertaken(err error) bool {
	_, isBeyond := errors.AsType[*BeyondError](err)
	return isBeyond || errors.Is(err, warmlog.ErrMoved)
}

func (c *claims) remove(topic string, w *topicwatch.Watcher) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.byTopic[topic] = slices.DeleteFunc(c.byTopic[topic], func(one claim) bool { return one.watcher == w })
	if len(c.byTopic[topic]) == 0 {
		delete(c.byTopic, topic)
	}
}

// mark wakes the reader of a position that was moved, or has gone back.
func (c *claims) mark(p Position) {
	c.resets.Add(1)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, one := range c.byTopic[p.Topic] {
		if one.group == p.Group {
			one.watcher.Mark(p.Queue)
		}
	}
}

// Reads is the [ReadsFunc] of a node. A group reads all queues of its topics, unless it has loops at this node, and all
// of those are limited to other queues.
func (t *Table) Reads(p Position) (bool, error) {
	c := &t.claims
	c.mu.Lock()
	defer c.mu.Unlock()
	hasLoop := false
	for _, one := range c.byTopic[p.Topic] {
		if one.group == p.Group && one.watcher.Watches(p.Queue) {
			return true, nil
		}
		hasLoop = hasLoop || one.group == p.Group
	}
	return !hasLoop, nil
}

// Loops returns the group and the topic of each loop.
func (t *Table) Loops() (all []Position) {
	c := &t.claims
	c.mu.Lock()
	defer c.mu.Unlock()
	for topic, claims := range c.byTopic {
		for _, one := range claims {
			all = append(all, Position{Topic: topic, Group: one.group})
		}
	}
	return all
}

// addGroups adds the groups that read a topic to those with offsets in one of its queues.
func (c *claims) addGroups(offsets map[string]int64, topic string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, one := range c.byTopic[topic] {
		if _, hasOffset := offsets[one.group]; !hasOffset {
			offsets[one.group] = 0
		}
	}
}
