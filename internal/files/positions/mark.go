package positions

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"math/bits"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// Mark says which history an offset of a consumer belongs to. It is the content of a warmlog.Mark. Clients can forge
// one, so a node uses its numbers only to choose an offset, and stores none of them but that.
type Mark struct {
	Reader uint64 // see [Key.Hash]; 0: there is no mark
	Offset int64  // next to consume

	// The log has had the messages below Offset in this epoch, and below the physical offset Physical.
	Epoch    int64
	EpochID  uint64 // see [Epoch.Hash]
	Physical int64  // Unbounded if the node had the offset from elsewhere

	// Generation and Stamp are those of the [Entry] that the consumer has followed.
	Generation, Stamp int64
	// Origin is the lowest offset at which the consumer has been since its first mark. A group that a fail-over has
	// lost begins there again.
	Origin int64
	// IsSeek is set if the consumer has chosen an offset by itself. Only then do its commits move its group back.
	IsSeek bool
}

// Unbounded is the Physical of a mark whose messages can lie anywhere in its epoch.
const Unbounded = math.MaxInt64

// IsZero reports whether there is no mark.
func (m *Mark) IsZero() bool { return m.Reader == 0 }

// Hash identifies a key in a mark. It is never 0.
func (k Key) Hash() uint64 {
	const odd = 0x9e3779b97f4a7c15
	mixed := xxhash.Sum64String(k.Group) ^ bits.RotateLeft64(xxhash.Sum64String(k.Topic), 31)
	return max(mixed+odd*uint64(k.Queue), 1)
}

// Hash identifies an epoch in a mark, together with its number.
func (e Epoch) Hash() uint64 { return xxhash.Sum64String(e.ID) }

// Sealed is a mark whose fields the users of the module cannot reach. warmlog.Mark has this type as its underlying one.
type Sealed struct{ mark Mark }

// Seal hides the fields of a mark.
func Seal(m Mark) Sealed { return Sealed{m} }

// Open returns the fields of a mark.
func (s Sealed) Open() Mark { return s.mark }

// The text of a mark is its offset in decimal, a dot, and these bytes in base64 for URLs:
//
//	1 byte     markVersion
//	2 × 8      Reader and EpochID, little endian
//	1 byte     1 for IsSeek, or 0
//	5 varints  Epoch, Physical, Generation, Stamp and Origin
//	4 bytes    CRC-32 of the offset's text and the bytes above, so that a mistyped mark is no other valid one
const (
	markVersion = 1
	maxMarkText = 128
)

// ErrLaterMark is the error of a mark that a later release has made.
var ErrLaterMark = errors.New("a later release has made it")

var errMalformedMark = errors.New("it is malformed or incomplete")

func (m *Mark) varints() [5]*int64 {
	return [...]*int64{&m.Epoch, &m.Physical, &m.Generation, &m.Stamp, &m.Origin}
}

// AppendText appends the text of a mark, which is empty for the zero value.
func (m *Mark) AppendText(text []byte) []byte {
	if m.IsZero() {
		return text
	}
	b := append(make([]byte, 0, maxMarkText), markVersion)
	b = binary.LittleEndian.AppendUint64(b, m.Reader)
	b = binary.LittleEndian.AppendUint64(b, m.EpochID)
	if b = append(b, 0); m.IsSeek {
		b[len(b)-1] = 1
	}
	for _, number := range m.varints() {
		b = binary.AppendUvarint(b, uint64(*number))
	}
	offset := strconv.FormatInt(m.Offset, 10)
	b = binary.LittleEndian.AppendUint32(b, crc32.ChecksumIEEE(append([]byte(offset), b...)))
	return base64.RawURLEncoding.AppendEncode(append(text, offset+"."...), b)
}

// ParseMark decodes the result of [Mark.AppendText], and accepts no other text.
func ParseMark(text []byte) (m Mark, err error) {
	if len(text) == 0 {
		return m, nil
	}
	if len(text) > maxMarkText {
		return m, fmt.Errorf("it has %d bytes, and at most %d are valid", len(text), maxMarkText)
	}
	offset, rest, _ := strings.Cut(string(text), ".")
	b, err := base64.RawURLEncoding.DecodeString(rest)
	const fixed = 1 + 8 + 8 + 1
	if err != nil || len(b) < fixed+crc32.Size {
		return m, errMalformedMark
	}
	b, sum := b[:len(b)-crc32.Size], binary.LittleEndian.Uint32(b[len(b)-crc32.Size:])
	if b[0] > markVersion && sum == crc32.ChecksumIEEE(append([]byte(offset), b...)) {
		return m, ErrLaterMark
	}
	number, _ := strconv.ParseUint(offset, 10, 63)
	m.Offset = int64(number)
	m.Reader, m.EpochID = binary.LittleEndian.Uint64(b[1:]), binary.LittleEndian.Uint64(b[9:])
	m.IsSeek, b = b[fixed-1] == 1, b[fixed:]
	for _, field := range m.varints() {
		number, n := binary.Uvarint(b)
		*field, b = int64(number&math.MaxInt64), b[max(n, 0):]
	}
	if string(m.AppendText(nil)) != string(text) { // finds all faults of the numbers and of the checksum
		return Mark{}, errMalformedMark
	}
	return m, nil
}
