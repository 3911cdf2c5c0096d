package metadata

import (
	"fmt"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
)

const (
	// queueBytes is the minimum size of a queue in the progress of a group that reads all queues.
	queueBytes = 16
	// stampBytes and memberBytes are the sizes of an entry's stamp and of its member of the table, besides the name and
	// the value, with some reserve.
	stampBytes  = 20
	memberBytes = 8
)

// Sizes returns the approximate sizes of the topics and of the groups as JSON, and the number of queues of all topics.
func (t *Tables) Sizes() (topicBytes, groupBytes, queues int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.topics.bytes, t.groups.bytes, t.topics.queues
}

// MaxQueues returns the limit of the queues of all topics for a value of Options.MaxBytes.
func MaxQueues(maxBytes int) int { return maxBytes / queueBytes }

// Growth describes a topic or group that is about to be created or enlarged.
type Growth struct {
	Table, Name         string
	Bytes, Queues       int // that are added
	AllBytes, AllQueues int // of the table so far
}

// checkRoom returns an error if an entry would make the table exceed a limit. The queues have one because a queue with
// a message needs files, and 1 KiB of memory. A deletion always has room: the table forgets the oldest ones.
func (tb *table[V]) checkRoom(name string, e Entry[V], o *Options) error {
	if e.Value == nil {
		return nil
	}
	old := tb.entry(name)
	growth, more := tb.bytesOf(name, e)-tb.bytesOf(name, old), tb.queuesOf(e)-tb.queuesOf(old)
	if o.Admit != nil && (growth > 0 || more > 0) {
		if err := o.Admit(Growth{tb.kind.name, name, max(growth, 0), max(more, 0), tb.bytes, tb.queues}); err != nil {
			return fmt.Errorf("no room for %s: %w", name, err)
		}
	}
	if limit := MaxQueues(o.MaxBytes); more > 0 && tb.queues+more > limit {
		return protocol.Refuse(remoting.SystemBusy, "with the topic %s there would be %d queues, the limit is %d; %s",
			name, tb.queues+more, limit, protocol.RaiseMaxTable)
	}
	if growth > 0 && tb.bytes+growth > o.MaxBytes {
		return protocol.Refuse(remoting.SystemBusy,
			"no room for %s: the table of %s is full: it has %d bytes, the limit is %d; %s",
			name, tb.kind.name, tb.bytes, o.MaxBytes, protocol.RaiseMaxTable)
	}
	return nil
}

// bytesOf returns the approximate size of an entry or deletion in the text of the table.
func (tb *table[V]) bytesOf(name string, e Entry[V]) int {
	switch {
	case e.Value != nil:
		return len(tb.kind.encodeValue(e.Value, name)) + 2*len(name) + memberBytes + stampBytes
	case e.Stamp > 0:
		return len(name) + stampBytes
	}
	return 0
}

func (tb *table[V]) queuesOf(e Entry[V]) int {
	if e.Value == nil {
		return 0
	}
	return tb.kind.countQueues(e.Value)
}
