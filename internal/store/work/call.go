package work

import (
	"bytes"
	"encoding/binary"
	"strconv"

	"github.com/warmlog/warmlog/message"
)

// Call identifies a call that a node has forwarded to its master. The records that it writes name it in the property
// framing.PropCall, so that any later master can tell from its log whether the call has taken effect. The zero value is
// no call.
//
// The value of the property is SESSION.NUMBER in base 36. A record other than the first one of its batch adds .INDEX.
type Call struct {
	Session uint64 // random, and never 0
	Number  uint64 // counts the calls of the session
}

const callBase = 36

// MaxCallBytes is the greatest length of the property's value.
const MaxCallBytes = 3 * 14

// AppendTo appends the value for the record at an index of the call's batch.
func (c Call) AppendTo(b []byte, index int) []byte {
	b = append(strconv.AppendUint(b, c.Session, callBase), '.')
	b = strconv.AppendUint(b, c.Number, callBase)
	if index == 0 {
		return b
	}
	return strconv.AppendInt(append(b, '.'), int64(index), callBase)
}

// ParseCall reverses [Call.AppendTo]. It returns the zero Call for any other value.
func ParseCall(value []byte) (_ Call, index int) {
	var numbers [3]uint64
	i := 0
	for field := range bytes.SplitSeq(value, []byte(".")) {
		n, err := strconv.ParseUint(string(field), callBase, 64)
		if err != nil || i == len(numbers) {
			return Call{}, 0
		}
		numbers[i], i = n, i+1
	}
	return Call{numbers[0], numbers[1]}, int(numbers[2])
}

// Carrier is a record that names the call of the records after it, which have no room for the property. Its body has
// the session, the number and LeftOut as unsigned varints.
type Carrier struct {
	Call
	LeftOut []int // the indexes of the duplicates in the batch of the call, in ascending order
}

// Message returns the message for the record.
func (c Carrier) Message() *message.Message {
	body := binary.AppendUvarint(binary.AppendUvarint(nil, c.Session), c.Number)
	for _, index := range c.LeftOut {
		body = binary.AppendUvarint(body, uint64(index))
	}
	return &message.Message{Topic: JournalTopic, QueueID: CarrierQueue, SysFlag: message.SysFlagRollback, Body: body}
}

// ParseCarrier reverses [Carrier.Message]. It reports false for any other record.
func ParseCarrier(v *message.View) (c Carrier, ok bool) {
	if v.QueueID() != CarrierQueue || string(v.Topic()) != JournalTopic {
		return c, false
	}
	body := bytes.NewReader(v.Body())
	c.Session, _ = binary.ReadUvarint(body) // the next read fails, too
	number, err := binary.ReadUvarint(body)
	for c.Number = number; err == nil && body.Len() > 0; {
		number, err = binary.ReadUvarint(body)
		c.LeftOut = append(c.LeftOut, int(number))
	}
	return c, err == nil
}
