package broker

import (
	"strconv"

	"github.com/warmlog/warmlog/broker/internal/cluster"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/consumequeue"
)

// A slave can have messages that have expired at its master, and consumers are sent there for them. So a master asks
// that slave if a search ends at the beginning of its own queue.

func queueFields(topic string, queue int32) remoting.Fields {
	return remoting.Fields{{Name: "topic", Value: topic}, {Name: "queueId", Value: strconv.Itoa(int(queue))}}
}

// firstOffset returns the offset of the first message of a queue that consumers can get. low is that of this broker.
func firstOffset(slave *cluster.Earlier, topic string, queue int32, low int64) int64 {
	if low == 0 {
		return 0
	}
	return slave.Lower(low, "offset", remoting.GetMinOffset, queueFields(topic, queue))
}

// offsetByTime is Store.OffsetByTime that also asks a slave of release 0.4, and does not wait for a slave for long.
func (b *Broker) offsetByTime(
	slave *cluster.Earlier, topic string, queue int32, stored int64, bound consumequeue.Bound,
) (int64, error) {
	low, _, err := b.store.QueueBounds(b.ctx, topic, queue)
	q, exists := b.parts.Queues.Lookup(topic, queue)
	if err != nil || !exists {
		return 0, err
	}
	offset, err := q.OffsetByTime(b.ctx, stored, bound)
	if err != nil || low == 0 || offset > low {
		return offset, err
	}
	request := queueFields(topic, queue)
	request.Set("timestamp", strconv.FormatInt(stored, 10))
	if bound == consumequeue.Upper {
		request.Set("boundaryType", "UPPER")
	}
	return slave.Lower(offset, "offset", remoting.SearchOffsetByTimestamp, request), nil
}
