package offsets

import (
	"slices"
	"sync"

	"github.com/warmlog/warmlog/internal/files/topicwatch"
)

// claims are the queues that the loops of node.Node.Consume read.
type claims struct {
	mu      sync.Mutex
	byTopic map[string][]claim // guarded by mu
}

type claim struct {
	group   string
	watcher *topicwatch.Watcher
}

// Claim makes a watcher the only reader of its queues for a group, until release is called. A reset marks its queue
// there. ok is false if another watcher has claimed one of the queues.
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
	return func() { c.remove(topic, w) }, true
}

func (c *claims) remove(topic string, w *topicwatch.Watcher) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.byTopic[topic] = slices.DeleteFunc(c.byTopic[topic], func(one claim) bool { return one.watcher == w })
	if len(c.byTopic[topic]) == 0 {
		delete(c.byTopic, topic)
	}
}

// mark wakes the reader of a position that was reset.
func (c *claims) mark(p Position) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, one := range c.byTopic[p.Topic] {
		if one.group == p.Group {
			one.watcher.Mark(p.Queue)
		}
	}
}

// markGroup wakes the readers of a group that another node has moved in some queue.
func (c *claims) markGroup(group string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, all := range c.byTopic {
		for _, one := range all {
			if one.group == group {
				one.watcher.MarkAll()
			}
		}
	}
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
