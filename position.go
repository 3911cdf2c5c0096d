package warmlog

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/message"
)

// Position is the place of a reader in a queue or in the log, in a form that is safe to save. The zero Position is the
// oldest message. Positions can be compared, and encoded as text or JSON in about 80 bytes.
//
// An offset alone can name another message after a deletion, a truncation, a power cut or a fail-over. A Position also
// identifies the last record that the reader has had, and a few earlier ones. [Store.FollowFrom] and
// [Store.FollowMessages] continue after the newest of these that the log still has, on any node. So a reader skips no
// message, and gets a report if it loses or repeats some.
//
// A bare offset in text or JSON is decoded as a Position, which is safe from its next record on.
type Position struct {
	next   int64  // queue offset or physical offset of the next record
	stored int64  // store time of the last record, in ms since 1970
	count  uint32 // of records so far; it may wrap
	// anchors are records that the reader has had. The first is the last record, and each other one is about
	// anchorStride times as far back as the one before it. A bare offset has none.
	anchors [6]anchor
}

// anchorStride weighs the size of a position against the number of repeated messages after a log has lost its end.
const anchorStride = 16

// anchor identifies a record.
type anchor struct {
	physical int64
	checksum uint32 // of its header, which has the offsets, the times and the checksum of the body; not 0
}

// anchored is an anchor with the store time of its record.
type anchored struct {
	anchor
	stored int64
}

func anchorOf(v *message.View) anchored {
	checksum := uint32(xxhash.Sum64(v.Raw()[:framing.MinSize]))
	return anchored{anchor{v.PhysicalOffset(), max(checksum, 1)}, v.StoreTimestamp()}
}

// PositionAt returns the position of a queue offset, or of a physical offset for a reader of the log. An offset of 0 or
// less is the oldest message.
func PositionAt(offset int64) Position { return Position{next: max(offset, 0)} }

// Offset returns the queue offset of the next message, or the physical offset for a reader of the log.
func (p Position) Offset() int64 { return p.next }

// After returns the position after a record of a batch. p is the position before that record. Items of iterations have
// their position in them.
func (p Position) After(v *message.View) Position {
	p.advance(anchorOf(v), v.QueueOffset()+1)
	return p
}

func (p *Position) isBare() bool { return p.anchors[0].checksum == 0 }

// advance moves the position past a record.
func (p *Position) advance(last anchored, next int64) {
	if p.isBare() {
		p.returnTo(len(p.anchors), last)
	}
	p.count++
	due := 0
	for n := p.count; n%anchorStride == 0 && due < len(p.anchors)-1; n /= anchorStride {
		due++
	}
	copy(p.anchors[1:], p.anchors[:due])
	p.anchors[0], p.stored, p.next = last.anchor, last.stored, next
}

// returnTo replaces the n newest anchors by a record.
func (p *Position) returnTo(n int, last anchored) {
	for i := range n {
		p.anchors[i] = last.anchor
	}
	p.stored = last.stored
}

// movedTo returns the position of a reader that was moved without a record. The zero Position stays, because it is safe
// and an offset is not.
func (p Position) movedTo(next int64) Position {
	if p != (Position{}) {
		p.next = next
	}
	return p
}

// positionVersion is the first byte of the encoded anchors.
const positionVersion = 1

// String returns the text of [Position.MarshalText].
func (p Position) String() string {
	offset := strconv.FormatInt(p.next, 10)
	if p.isBare() {
		return offset
	}
	b := []byte{positionVersion}
	b = binary.AppendVarint(b, p.stored)
	b = binary.AppendVarint(b, int64(p.count))
	var previous int64
	for _, a := range p.anchors {
		b = binary.AppendVarint(b, a.physical-previous)
		b = binary.AppendVarint(b, int64(int32(a.checksum)))
		previous = a.physical
	}
	return offset + "@" + base64.RawURLEncoding.EncodeToString(b)
}

// MarshalText returns the offset in decimal, followed by "@" and the identity of the records in base64 for URLs.
func (p Position) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

// UnmarshalText decodes the result of [Position.MarshalText], or a bare offset. The error is [ErrUnsupported] for a
// position of a later release, and else [ErrInvalid].
func (p *Position) UnmarshalText(text []byte) error {
	offset, anchors, hasAnchors := strings.Cut(string(text), "@")
	next, err := strconv.ParseInt(offset, 10, 64)
	if err != nil {
		return fmt.Errorf("position %.100q: %w: it does not begin with an offset", text, ErrInvalid)
	}
	decoded := Position{next: max(next, 0)}
	if hasAnchors {
		if err := decoded.decodeAnchors(anchors); err != nil {
			return fmt.Errorf("position %.100q: %w", text, err)
		}
	}
	*p = decoded
	return nil
}

func (p *Position) decodeAnchors(text string) error {
	b, err := base64.RawURLEncoding.DecodeString(text)
	isValid := err == nil && len(b) > 0
	if isValid && b[0] > positionVersion {
		return fmt.Errorf("%w: it has version %d", ErrUnsupported, b[0])
	}
	number := func() int64 {
		value, n := binary.Varint(b)
		isValid = isValid && n > 0
		b = b[max(n, 0):]
		return value
	}
	b = b[min(1, len(b)):]
	p.stored = number()
	p.count = uint32(number())
	var physical int64
	for i := range p.anchors {
		physical += number()
		p.anchors[i] = anchor{physical, uint32(number())}
		isValid = isValid && physical >= 0 && p.anchors[i].checksum != 0
	}
	if !isValid || len(b) > 0 {
		return fmt.Errorf("%w: the part after the offset is malformed", ErrInvalid)
	}
	return nil
}

// GobEncode is [Position.MarshalText] for package encoding/gob.
func (p Position) GobEncode() ([]byte, error) { return p.MarshalText() }

// GobDecode is [Position.UnmarshalText] for package encoding/gob.
func (p *Position) GobDecode(text []byte) error { return p.UnmarshalText(text) }

// UnmarshalJSON decodes a string with the text of a position, or a number, which is a bare offset.
func (p *Position) UnmarshalJSON(b []byte) error {
	text := string(b)
	if text == "null" {
		return nil
	}
	if strings.HasPrefix(text, `"`) {
		if err := json.Unmarshal(b, &text); err != nil {
			return err
		}
	}
	return p.UnmarshalText([]byte(text))
}

// Mark says which history a consumer's offset belongs to. Each result of a pull at a node has one, and the consumer
// returns it with its next pull and with its commit. The zero Mark is none.
//
// An offset alone can name another message after a fail-over, a power cut or a deletion, and does not show whether the
// consumer has followed a reset. With the mark, any node of the group can tell, and moves the consumer if it has to.
//
// Marks can be compared, and encoded as text, JSON or gob. The text has at most 128 characters, none of which needs
// escaping in a URL. A server may take it from an untrusted client: a forged mark can do no more than an offset can.
type Mark positions.Sealed

// Offset returns the offset at which the consumer continues. It is the NextOffset of the pull.
func (m Mark) Offset() int64 { return positions.Sealed(m).Open().Offset }

// String returns the text of [Mark.MarshalText].
func (m Mark) String() string {
	text, _ := m.MarshalText()
	return string(text)
}

// MarshalText returns the offset in decimal, a dot, and the rest in base64. The text of the zero Mark is empty.
func (m Mark) MarshalText() ([]byte, error) {
	open := positions.Sealed(m).Open()
	return open.AppendText([]byte{}), nil
}

// UnmarshalText decodes the result of [Mark.MarshalText]. The error is [ErrUnsupported] for a mark of a later release,
// and else [ErrInvalid].
func (m *Mark) UnmarshalText(text []byte) error {
	open, err := positions.ParseMark(text)
	if errors.Is(err, positions.ErrLaterMark) {
		return fmt.Errorf("mark %.100q: %w: %w", text, ErrUnsupported, err)
	} else if err != nil {
		return fmt.Errorf("mark %.100q: %w: %w", text, ErrInvalid, err)
	}
	*m = Mark(positions.Seal(open))
	return nil
}

// GobEncode is [Mark.MarshalText] for package encoding/gob.
func (m Mark) GobEncode() ([]byte, error) { return m.MarshalText() }

// GobDecode is [Mark.UnmarshalText] for package encoding/gob.
func (m *Mark) GobDecode(text []byte) error { return m.UnmarshalText(text) }
