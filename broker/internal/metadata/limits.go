package metadata

import (
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/progress"
)

// queueBytes is the minimum size of a queue in the progress of a group that reads all queues.
const queueBytes = 16

// checkQueuesLocked returns an error if all topics together would have too many queues. A queue with a message needs
// files, and 1 KiB of memory.
func (t *Tables) checkQueuesLocked(name string, topic *progress.Topic) error {
	old := t.topics.Table[name]
	total := countQueues(topic)
	if total <= countQueues(&old) {
		return nil
	}
	for otherName, other := range t.topics.Table {
		if otherName != name {
			total += countQueues(&other)
		}
	}
	if limit := t.o.MaxBytes / queueBytes; total > limit {
		return protocol.Refuse(remoting.SystemBusy, "with the topic %s there would be %d queues, the limit is %d",
			name, total, limit)
	}
	return nil
}

func countQueues(topic *progress.Topic) int { return int(max(topic.ReadQueues, topic.WriteQueues)) }

// reserveLocked adds to the size of a table, unless it would exceed the limit. growth can be negative.
func (t *Tables) reserveLocked(table string, growth int) error {
	if growth > 0 && t.bytes[table]+growth > t.o.MaxBytes {
		return protocol.Refuse(remoting.SystemBusy, "the table of %s is full: it has %d bytes, the limit is %d",
			table, t.bytes[table], t.o.MaxBytes)
	}
	t.bytes[table] += growth
	return nil
}

// setSizes replaces the estimated sizes by measured ones.
func (t *Tables) setSizes(topics, groups int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.bytes[TopicsTable] = topics
	t.bytes[GroupsTable] = groups
}

// topicBytes returns the size of a topic in the text of its table, with some reserve.
func topicBytes(name string, topic *progress.Topic) int {
	return len((&progress.Topics{Configs: configsOf(name, topic)}).Encode())
}

// groupBytes returns the size of a group in the text of its table, with some reserve.
func groupBytes(name string, group *progress.Group) int {
	return len((&progress.Groups{Configs: configsOf(name, group)}).Encode())
}

func configsOf[V any](name string, value *V) (c progress.Configs[V]) {
	c.Set(name, value)
	return c
}
