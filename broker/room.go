package broker

import (
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// The broker appends a message again when it delivers, commits, retries or gives it up. These copies have more
// properties and other topics, and share their segment with records of the journal.

// copyOverhead is the most that a copy needs in its segment besides its body and properties, in bytes: its header, its
// topic, and the records that accompany it.
const copyOverhead = 1536

// hasSegmentRoom reports whether a segment holds a copy of a message whose properties grow by some bytes.
func (b *Broker) hasSegmentRoom(m *message.Message, growth int) bool {
	return int64(len(m.Body)+work.PropertyBytes(m)+growth+copyOverhead) <= b.store.SegmentSize()
}

// checkRoom returns an error if the message of a producer leaves no room for its copies.
func (b *Broker) checkRoom(messages ...*message.Message) error {
	const limit = message.MaxProperties - work.PropertyRoom
	for _, m := range messages {
		properties := work.PropertyBytes(m)
		if properties > limit {
			return protocol.Refuse(remoting.MessageIllegal,
				"properties take %d bytes, limit %d: the rest is reserved for retries", properties, limit)
		}
		if !b.hasSegmentRoom(m, work.PropertyRoom) {
			return protocol.Refuse(remoting.MessageIllegal, "body and properties take %d bytes, segments allow %d",
				len(m.Body)+properties, b.store.SegmentSize()-copyOverhead-work.PropertyRoom)
		}
	}
	return nil
}
