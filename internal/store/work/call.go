package work

import (
	"bytes"
	"strconv"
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
