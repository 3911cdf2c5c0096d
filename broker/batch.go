package broker

import (
	"cmp"
	"encoding/binary"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/message"
)

// batchHeader is the size of the fields before the body of a message in a batch. All numbers are big-endian:
//
//	 0  4  size of the message
//	 4  4  magic, ignored
//	 8  4  checksum, ignored
//	12  4  flag
//	16  4  length of the body
//
// After the body follow the length of the properties, in two bytes, and the properties.
const batchHeader = 20

// Limits of a batch. RocketMQ's clients give each message a key, so 65,536 of their messages need more than 4 MiB.
const (
	maxBatch         = 4 << 20 // bytes, or the store's largest body
	maxBatchMessages = 1 << 16
)

// Approximate memory of a message until it is acknowledged, besides its text.
const (
	batchMessageBytes = 2 << 10
	propertyBytes     = 32
)

// unpack returns the messages of a batch. Each gets the properties of the batch, except its unique key. Source:
// MessageDecoder.encodeMessage.
func (b *Broker) unpack(t remoting.Ticket, batch *message.Message) (all []*message.Message, err error) {
	if limit := cmp.Or(b.o.Store.MaxBody, maxBatch); len(batch.Body) > limit {
		return nil, protocol.Refuse(remoting.MessageIllegal, "the batch has %d bytes, the limit is %d",
			len(batch.Body), limit)
	}
	common := protocol.WithoutProperties(batch.Properties, message.PropUniqueKey)
	be, rest := binary.BigEndian, append([]byte(nil), batch.Body...) // the request is reused before the append
	for len(rest) > 0 {
		if len(all) == maxBatchMessages {
			return nil, protocol.Refuse(remoting.MessageIllegal, "the batch has more than %d messages",
				maxBatchMessages)
		}
		if len(rest) < batchHeader {
			return nil, protocol.Refuse(remoting.MessageIllegal, "the batch ends within message %d", len(all))
		}
		size, body := int64(int32(be.Uint32(rest))), int64(int32(be.Uint32(rest[16:])))
		if body < 0 || size > int64(len(rest)) || size < batchHeader+body+2 {
			return nil, protocol.Refuse(remoting.MessageIllegal,
				"message %d of the batch has %d bytes, its body has %d", len(all), size, body)
		}
		encoded := rest[:size]
		rest = rest[size:]
		props := encoded[batchHeader+body:]
		if n := int64(be.Uint16(props)); n != int64(len(props))-2 {
			return nil, protocol.Refuse(remoting.MessageIllegal,
				"the properties of message %d of the batch have %d bytes, %d are left", len(all), n, len(props)-2)
		}
		m := *batch
		m.Flag, m.Body = int32(be.Uint32(encoded[12:])), encoded[batchHeader:batchHeader+body]
		m.Properties = append(protocol.ParseProperties(string(props[2:])), common...)
		if b.mustWait(m.Properties) {
			return nil, protocol.Refuse(remoting.MessageIllegal,
				"message %d of the batch is delayed or part of a transaction", len(all))
		}
		m.Properties = protocol.EnsureUniqueKey(m.Properties)
		memory := batchMessageBytes + len(encoded)
		for _, p := range m.Properties {
			memory += propertyBytes + len(p.Name) + len(p.Value)
		}
		if err := t.AddMemory(memory); err != nil {
			return nil, err
		}
		all = append(all, &m)
	}
	if len(all) == 0 {
		return nil, protocol.Refuse(remoting.MessageIllegal, "the batch is empty")
	}
	return all, nil
}

// mustWait reports whether the properties of a message ask for a delay, valid or not, or for a transaction.
func (b *Broker) mustWait(properties []message.Property) bool {
	if due, err := b.deliveryTime(properties); due != 0 || err != nil {
		return true
	}
	level := protocol.Property(properties, message.PropDelay)
	return level != "" && level != "0" || protocol.Property(properties, protocol.PropHalf) != ""
}
