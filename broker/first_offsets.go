package broker

import (
	"strconv"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/store/history"
)

// A slave can have messages that have expired at its master, and consumers get them. So a master asks its slaves if a
// search ends at the beginning of its own queue. Without their answer the request fails: a later offset would make the
// client skip those messages.

func queueFields(topic string, queue int32) remoting.Fields {
	return remoting.Fields{{Name: "topic", Value: topic}, {Name: "queueId", Value: strconv.Itoa(int(queue))}}
}

// firstOffset returns the offset of the first message of a queue that consumers can get. While a source is absent, that
// is the one which it has reported last. A slave that cannot ask for that message answers for its own log.
func (b *Broker) firstOffset(topic string, queue int32) (int64, error) {
	low, _, err := b.offsets.Bounds(topic, queue)
	q, exists := b.parts.Queues.Find(topic, queue)
	if err != nil || !exists || low == 0 || !b.parts.History.CanAsk(b.ctx, q) {
		return low, err
	}
	first, err := b.parts.History.Brief().First(b.ctx, topic, queue, 0, history.Fetchable, history.WaitThenTrust)
	if err != nil || first == 0 {
		return 0, err
	}
	return b.cluster.Lower(first, "offset", remoting.GetMinOffset, queueFields(topic, queue))
}

// offsetByTime is Store.OffsetByTime that also asks a slave of release 0.4, and does not wait for a slave for long.
func (b *Broker) offsetByTime(topic string, queue int32, stored int64, bound consumequeue.Bound) (int64, error) {
	low, _, err := b.parts.LocalBounds(b.ctx, topic, queue)
	q, exists := b.parts.Queues.Lookup(topic, queue)
	if err != nil || !exists {
		return 0, err
	}
	offset, err := b.parts.History.Brief().OffsetByTime(b.ctx, q, stored, bound)
	if err != nil || low == 0 || offset > low {
		return offset, err
	}
	request := queueFields(topic, queue)
	request.Set("timestamp", strconv.FormatInt(stored, 10))
	if bound == consumequeue.Upper {
		request.Set("boundaryType", "UPPER")
	}
	return b.cluster.Lower(offset, "offset", remoting.SearchOffsetByTimestamp, request)
}

// olderTime returns the store time of the first message of a queue that only a source has, or else own.
func (b *Broker) olderTime(topic string, queue int32, own int64) (int64, error) {
	q, exists := b.parts.Queues.Find(topic, queue)
	low, _, err := b.offsets.Bounds(topic, queue)
	if err != nil || !exists || low == 0 || !b.parts.History.CanAsk(b.ctx, q) {
		return own, err
	}
	brief := b.parts.History.Brief()
	off, err := brief.First(b.ctx, topic, queue, 0, history.Fetchable, history.Wait)
	for ; err == nil && off < low; off++ { // past corrupt messages
		stored, ok, err := brief.StoreTime(b.ctx, q, off)
		if ok || err != nil {
			return stored, err
		}
	}
	if err != nil {
		return 0, err
	}
	return b.cluster.Lower(own, "timestamp", remoting.GetEarliestStoreTime, queueFields(topic, queue))
}
