package journal

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/files/kinds"
	"github.com/warmlog/warmlog/message"
)

// Op is the operation of a change. The values are stored.
type Op uint8

const (
	Put    Op = iota // adds or replaces the row
	Attach           // like Put; the log keeps the message of the write as long as the row exists
	Delete           // deletes the row with the ID
	Clear            // deletes all rows
)

// Change is a change of a table. Applying it twice has the same result as applying it once.
type Change struct {
	Op  Op
	Key Key
	Row Row

	stamp int64 // see State.Stamp
}

// header begins the body of a record, in big-endian order. Changes follow. Each has a byte with its Op, the key if that
// byte has the bit newKey, and the fields of the row. Numbers in changes are varints, and strings follow their lengths.
type header struct {
	KeepPoint int64 // see warmlog.JournalTopic
	Start     int64 // queue offset at which a replay begins
	Token     int64 // the highest so far
	Message   int64 // fingerprint of the next record of the log, without which the changes do not count; 0: none
}

const (
	headerSize = 32
	newKey     = 0x80
	maxName    = 255 // bytes of a group or topic
	// The largest encoded sizes.
	maxKeyBytes, maxRowBytes = 30 + 2*maxName, 61
)

var errRecord = kinds.New("bad-journal", "the journal record cannot be decoded")

// encode appends a header and changes until b has limit bytes. It returns the number of changes.
func encode(b []byte, h header, changes []Change, limit int) ([]byte, int) {
	for _, n := range [...]int64{h.KeepPoint, h.Start, h.Token, h.Message} {
		b = binary.BigEndian.AppendUint64(b, uint64(n))
	}
	numbers := func(all ...int64) {
		for _, n := range all {
			b = binary.AppendVarint(b, n)
		}
	}
	for i, c := range changes {
		if len(b) >= limit {
			return b, i
		}
		if b = append(b, byte(c.Op)); i == 0 || c.Key != changes[i-1].Key {
			b[len(b)-1] |= newKey
			numbers(int64(c.Key.Kind), int64(c.Key.QueueID), c.stamp)
			for _, text := range [...]string{c.Key.Group, c.Key.Topic} {
				numbers(int64(len(text)))
				b = append(b, text...)
			}
		}
		if c.Key == timers {
			c.Row = storedTimer(c.Row)
		}
		numbers(c.Row.ID, c.Row.Due, c.Row.Value, c.Row.Token, c.Row.body, c.Row.size)
	}
	return b, len(changes)
}

func decode(b []byte) (h header, changes []Change, err error) {
	if _, err := binary.Decode(b, binary.BigEndian, &h); err != nil {
		return h, nil, errRecord
	}
	b = b[headerSize:]
	number := func() int64 {
		v, n := binary.Varint(b)
		if n <= 0 {
			err, n = errRecord, len(b)
		}
		b = b[n:]
		return v
	}
	text := func() (s string) {
		if n := number(); n < 0 || n > int64(len(b)) {
			err = errRecord
		} else {
			s, b = string(b[:n]), b[n:]
		}
		return s
	}
	for c := (Change{}); len(b) > 0 && err == nil; changes = append(changes, c) {
		first := b[0]
		if c.Op, b = Op(first&^newKey), b[1:]; c.Op > Clear {
			err = errRecord
		}
		if first&newKey != 0 {
			c.Key.Kind, c.Key.QueueID, c.stamp = Kind(number()), int32(number()), number()
			c.Key.Group, c.Key.Topic = text(), text()
		}
		c.Row = Row{ID: number(), Due: number(), Value: number(), Token: number(), body: number(), size: number()}
		if c.Key == timers {
			c.Row = loadedTimer(c.Row)
		}
	}
	return h, changes, err
}

// PropSource is the property that distinguishes a delivered message from an equal one of a producer. Brokers must not
// accept it from clients. RocketMQ has no such property.
const PropSource = "DELAYED_FROM"

// fingerprint identifies the message of a write. It is not 0.
func fingerprint(m *message.Message) int64 {
	source := ""
	for _, p := range m.Properties {
		if p.Name == PropSource && p.Value != "" {
			source = p.Value
		}
	}
	names := crc32.ChecksumIEEE(fmt.Appendf(nil, "%s/%d/%s", m.Topic, m.QueueID, source))
	return int64(names)<<32 | int64(framing.BodyCRC(m.Body))<<1 | 1
}

// MessageOf returns a message with the content of a record, without its transaction state and the named properties. The
// body is valid as long as the record. The headers stay in their property: see [message.Message.Headers].
func MessageOf(v *message.View, without ...string) *message.Message {
	m := &message.Message{
		Topic: string(v.Topic()), QueueID: v.QueueID(), Body: v.Body(), Flag: v.Flag(),
		SysFlag: v.SysFlag() &^ message.SysFlagTransactionMask, BornTimestamp: v.BornTimestamp(), BornHost: v.BornHost(),
		ReconsumeTimes: v.ReconsumeTimes(),
	}
	for name, value := range v.Properties().All() {
		if n := string(name); n != message.PropCRC && n != message.PropMultiQueueOffs && !slices.Contains(without, n) {
			m.Properties = append(m.Properties, message.Property{Name: n, Value: string(value)})
		}
	}
	return m
}
