package work

import (
	"maps"
	"strconv"
	"strings"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/message"
)

// Properties with the destination of a waiting message. Source: MessageConst.
const (
	PropTopic = "REAL_TOPIC"
	PropQueue = "REAL_QID"
)

const (
	// newQueueBytes is the disk space of a queue with one message: its directories and the first block of its file.
	newQueueBytes = 16 << 10
	// maxNewQueues bounds the memory of Ledger.newQueues.
	maxNewQueues = 1 << 17
)

// DestinationOf returns the queue for which a message waits. Its topic is empty if the message names none.
func DestinationOf(m *message.Message) (name consumequeue.Named) {
	for _, p := range m.Properties {
		switch p.Name {
		case PropTopic:
			name.Topic = p.Value
		case PropQueue:
			id, _ := strconv.ParseInt(p.Value, 10, 32) // the delivery reports an invalid one
			name.ID = int32(id)
		}
	}
	return name
}

// IsRetryOrDeadLetter reports whether a topic has the retries or the dead letters of a group.
func IsRetryOrDeadLetter(topic string) bool {
	return strings.HasPrefix(topic, retryPrefix) || strings.HasPrefix(topic, deadLetterPrefix)
}

func (l *Ledger) exists(name consumequeue.Named) bool {
	q := l.options.Queues.Get(name.Topic, name.ID)
	return q != nil && q.Exists()
}

// addDestination notes the queue that the delivery of a waiting message will create. It returns the cost of that.
func (l *Ledger) addDestination(m *message.Message) int64 {
	name := DestinationOf(m)
	if name.Topic == "" || l.exists(name) {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, known := l.newQueues[name]; known || len(l.newQueues) >= maxNewQueues {
		return 0
	}
	l.newQueues[name] = struct{}{}
	return newQueueBytes
}

// countDestinationsLocked returns the cost of the queues that a number of waiting messages will create.
func (l *Ledger) countDestinationsLocked(waiting int64) int64 {
	maps.DeleteFunc(l.newQueues, func(name consumequeue.Named, _ struct{}) bool { return l.exists(name) })
	if waiting == 0 && len(l.newQueues) == maxNewQueues { // the messages were cancelled
		clear(l.newQueues)
	}
	return min(int64(len(l.newQueues)), waiting) * newQueueBytes
}
