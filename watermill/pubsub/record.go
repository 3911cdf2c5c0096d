package pubsub

import (
	"bytes"
	"fmt"
	"unsafe"

	"github.com/ThreeDotsLabs/watermill/message"
	record "github.com/warmlog/warmlog/message"
)

// uuidHeader is the name under which Watermill's Pub/Sub for Kafka stores the UUID, too.
const uuidHeader = "_watermill_message_uuid"

// maxDecompressed limits the payload of a record that a client of RocketMQ has compressed.
const maxDecompressed = 64 << 20

// recordOf returns the record of a message, which shares its bytes. So the node refuses an oversized one before any
// copy is made.
func recordOf(topic string, m *message.Message) *record.Message {
	headers := make([]record.Header, 0, 1+len(m.Metadata))
	headers = append(headers, record.Header{Name: uuidHeader, Value: bytesOf(m.UUID)})
	for name, value := range m.Metadata {
		headers = append(headers, record.Header{Name: name, Value: bytesOf(value)})
	}
	return &record.Message{Topic: topic, Body: m.Payload, Headers: headers}
}

// bytesOf returns the bytes of a string for reading. The result is never nil.
func bytesOf(s string) []byte {
	if s == "" {
		return []byte{}
	}
	return unsafe.Slice(unsafe.StringData(s), len(s))
}

// messageOf copies a record. If another program has appended it without a UUID, it gets its message id as one.
func messageOf(v *record.View) (*message.Message, error) {
	payload, err := v.DecodedBody(nil, maxDecompressed)
	if err != nil {
		return nil, fmt.Errorf("decompress message %d of queue %d: %w", v.QueueOffset(), v.QueueID(), err)
	}
	m, hasUUID := message.NewMessage("", bytes.Clone(payload)), false
	for name, value := range v.Headers() {
		if !hasUUID && string(name) == uuidHeader {
			m.UUID, hasUUID = string(value), true
			continue
		}
		m.Metadata[string(name)] = string(value)
	}
	if !hasUUID {
		m.UUID = v.ID()
	}
	return m, nil
}
