package broker

import (
	"strings"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/progress"
)

// queueBytes is the minimum size of a queue in the progress of a group that reads all queues.
const queueBytes = 16

// limitQueuesLocked returns an error if all topics together would have too many queues. A queue with a message has files,
// and 1 KiB in memory.
func (t *tables) limitQueuesLocked(name string, topic *progress.Topic) error {
	if topic == nil {
		return nil
	}
	queues := func(t *progress.Topic) int { return int(max(t.ReadQueues, t.WriteQueues)) }
	old, all := t.topics.Table[name], queues(topic)
	if all <= queues(&old) {
		return nil
	}
	for other, t := range t.topics.Table {
		if other != name {
			all += queues(&t)
		}
	}
	if limit := t.maxBytes / queueBytes; all > limit {
		return protocol.Refuse(remoting.SystemBusy, "with the topic %s there would be %d queues, the limit is %d",
			name, all, limit)
	}
	return nil
}

// growLocked adds to the size of a table, which has the name of its document. It returns an error if the table is full.
func (t *tables) growLocked(table string, bytes int) error {
	if bytes > 0 && t.bytes[table]+bytes > t.maxBytes {
		return protocol.Refuse(remoting.SystemBusy, "the table of %s is full: it has %d bytes, the limit is %d",
			strings.Trim(table, "/"), t.bytes[table], t.maxBytes)
	}
	t.bytes[table] += bytes
	return nil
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
