package metadata

import (
	"fmt"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/node/catalog"
)

// queueBytes is the minimum size of a queue in the progress of a group that reads all queues.
const queueBytes = 16

// Sizes returns the approximate sizes of the topics and of the groups as JSON, and the number of queues of all topics.
func (t *Tables) Sizes() (topicBytes, groupBytes, queues int) {
	topics := t.topics.Size()
	return topics.Bytes, t.groups.Size().Bytes, topics.Queues
}

// MaxQueues returns the limit of the queues of all topics for a value of Options.MaxBytes.
func MaxQueues(maxBytes int) int { return maxBytes / queueBytes }

// Growth describes a topic or group that is about to be created or enlarged.
type Growth struct {
	Table, Name         string
	Bytes, Queues       int // that are added
	AllBytes, AllQueues int // of the table so far
}

// checkRoom returns an error if the growth by an entry would make a table exceed a limit. The queues have one because a
// queue with a message needs files, and 1 KiB of memory.
func checkRoom(table, name string, size, more catalog.Size, o *Options) error {
	if o.Admit != nil && (more.Bytes > 0 || more.Queues > 0) {
		growth := Growth{table, name, max(more.Bytes, 0), max(more.Queues, 0), size.Bytes, size.Queues}
		if err := o.Admit(growth); err != nil {
			return fmt.Errorf("no room for %s: %w", name, err)
		}
	}
	if limit := MaxQueues(o.MaxBytes); more.Queues > 0 && size.Queues+more.Queues > limit {
		return protocol.Refuse(remoting.SystemBusy, "with the topic %s there would be %d queues, the limit is %d; %s",
			name, size.Queues+more.Queues, limit, protocol.RaiseMaxTable)
	}
	if more.Bytes > 0 && size.Bytes+more.Bytes > o.MaxBytes {
		return protocol.Refuse(remoting.SystemBusy,
			"no room for %s: the table of %s is full: it has %d bytes, the limit is %d; %s",
			name, table, size.Bytes, o.MaxBytes, protocol.RaiseMaxTable)
	}
	return nil
}
