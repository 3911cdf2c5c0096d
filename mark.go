package warmlog

import (
	"errors"
	"fmt"

	"github.com/warmlog/warmlog/internal/files/positions"
)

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
