package message

import (
	"bytes"
	"fmt"
	"math/bits"

	"github.com/warmlog/warmlog/internal/base/crc"
	"github.com/warmlog/warmlog/internal/files/framing"
)

// propCRCDigits is the number of digits between the two separators of a record's checksum.
const propCRCDigits = framing.PropCRCSize - len(PropCRC) - 2

// Check compares the body with its checksum and, if the properties end with a checksum of the whole record, the record
// with that. The error is [ErrLengths], [ErrBodyCRC] or [ErrPropCRC].
func (v *View) Check() error {
	_, topicEnd, ok := v.topic()
	if !ok || !endsWithProperties(v.raw, topicEnd) {
		return ErrLengths
	}
	// RocketMQ writes 0 for no body, which is also the CRC-32 of nothing.
	if framing.BodyCRC(v.Body()) != v.BodyCRC() {
		return ErrBodyCRC
	}
	if sum, ok := Properties(v.raw[topicEnd+2:]).propCRC(); ok {
		if crc.IEEE(v.raw[:len(v.raw)-framing.PropCRCSize])&0x7FFFFFFF != sum {
			return ErrPropCRC
		}
	}
	return nil
}

// CheckAt is [View.Check] for the record at a physical offset of the commit log. A record that was left there by an
// earlier use of the file has a valid checksum but another offset: the error is [ErrMisplaced].
func (v *View) CheckAt(pos int64) error {
	if err := v.At(pos); err != nil {
		return err
	}
	return v.Check()
}

// Torn reports whether the record may be incomplete: its topic or properties have zero bytes, and no checksum covers
// them. Records of other engines can have some there.
func (v *View) Torn() bool {
	if _, ok := v.Properties().propCRC(); ok {
		return false // covered by a checksum
	}
	return bytes.IndexByte(v.Topic(), 0) >= 0 || bytes.IndexByte(v.Properties(), 0) >= 0
}

// At compares the physical offset in the record with its actual one. The error is an [ErrMisplaced] with both.
func (v *View) At(pos int64) error {
	if found := v.PhysicalOffset(); found != pos {
		return &misplacedError{found, pos}
	}
	return nil
}

// misplacedError formats its text on demand: a search for valid records creates many.
type misplacedError struct{ found, want int64 }

func (e *misplacedError) Error() string {
	return fmt.Sprintf("%v: %d, expected %d", ErrMisplaced, e.found, e.want)
}

func (e *misplacedError) Unwrap() error { return ErrMisplaced }

// propCRC returns the checksum at the end of the properties: decimal digits, the least significant first,
// padded with zeros. Source: CommitLog.appendMessage (enabledAppendPropCRC).
//
// No other field indicates that a record has this checksum. If the last property differs from a checksum in
// one or two bytes only, it counts as a corrupt checksum: propCRC then returns a value that no record has.
func (p Properties) propCRC() (sum uint32, ok bool) {
	const none, corrupt, most = 0, 0xFFFFFFFF, 0x7FFFFFFF
	if len(p) < framing.PropCRCSize {
		return none, false
	}
	p = p[len(p)-framing.PropCRCSize:]
	wrong := nonzeroBytes(be.Uint64(p) ^ be.Uint64([]byte(PropCRC)))
	if wrong > 2 { // the usual case
		return none, false
	}
	if p[len(PropCRC)] != nameEnd {
		wrong++
	}
	if p[framing.PropCRCSize-1] != valueEnd {
		wrong++
	}
	n := uint64(0)
	digits := p[len(PropCRC)+1 : framing.PropCRCSize-1]
	for i := len(digits) - 1; i >= 0; i-- {
		if digits[i] < '0' || digits[i] > '9' {
			wrong++
		}
		n = n*10 + uint64(digits[i]-'0')
	}
	switch {
	case wrong > 2:
		return none, false
	case wrong > 0 || n > most:
		return corrupt, true
	}
	return uint32(n), true
}

// resemblesCRC reports whether propCRC finds a checksum, or a corrupt one.
func (p Properties) resemblesCRC() (ok bool) {
	if len(p) >= framing.PropCRCSize {
		_, ok = p.propCRC()
	}
	return ok
}

// nonzeroBytes counts the bytes of a word that are not 0, without a branch.
func nonzeroBytes(word uint64) int {
	const low = 0x7F7F7F7F7F7F7F7F
	return bits.OnesCount64((word&low + low | word) &^ low)
}

// putPropCRC writes the checksum of a complete record into the last PropCRCSize bytes of its properties.
func putPropCRC(rec []byte) {
	body := rec[:len(rec)-framing.PropCRCSize]
	tail := rec[len(body):]
	sum := crc.IEEE(body) & 0x7FFFFFFF
	n := copy(tail, PropCRC)
	tail[n] = nameEnd
	for i := range propCRCDigits {
		tail[n+1+i] = byte('0' + sum%10)
		sum /= 10
	}
	tail[framing.PropCRCSize-1] = valueEnd
}
