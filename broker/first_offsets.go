package broker

import (
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/store/history"
)

// A slave can have messages that have expired at its master, and consumers get them. So a master asks its slaves if a
// search ends at the beginning of its own queue. Without their answer the request fails: a later offset would make the
// client skip those messages.

// firstOffset returns the offset of the first message of a queue that consumers can get. While a source is absent, that
// is the one which it has reported last. A slave that cannot ask for that message answers for its own log.
func (b *Broker) firstOffset(topic string, queue int32) (int64, error) {
	low, _, err := b.offsets.Bounds(topic, queue)
	q, exists := b.parts.Queues.Find(topic, queue)
	if err != nil || !exists || low == 0 || !b.parts.History.CanAsk(b.ctx, q) {
		return low, err
	}
	return b.parts.History.Brief().First(b.ctx, topic, queue, 0, history.Fetchable, history.WaitThenTrust)
}

// offsetByTime is Store.OffsetByTime that does not wait for a slave for long.
func (b *Broker) offsetByTime(topic string, queue int32, stored int64, bound consumequeue.Bound) (int64, error) {
	_, _, err := b.parts.LocalBounds(b.ctx, topic, queue)
	q, exists := b.parts.Queues.Lookup(topic, queue)
	if err != nil || !exists {
		return 0, err
	}
	return b.parts.History.Brief().OffsetByTime(b.ctx, q, stored, bound)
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
	return own, nil
}
