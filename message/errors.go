package message

import (
	"errors"
	"fmt"

	"github.com/warmlog/warmlog/internal/files/kinds"
)

// ErrCorrupt is the class of all errors for stored bytes that fail a check. Use errors.Is.
var ErrCorrupt = kinds.ErrCorrupt

// Corruption of a record. Each is an [ErrCorrupt].
var (
	ErrTruncated  error = kinds.New("truncated", "the record is truncated")
	ErrMagic      error = kinds.New("bad-magic", "no record or blank begins here")
	ErrSize       error = kinds.New("bad-size", "the size of the record is invalid")
	ErrLengths    error = kinds.New("bad-lengths", "the lengths of the parts do not match the size of the record")
	ErrBodyCRC    error = kinds.New("bad-body-crc", "the body does not match its checksum")
	ErrPropCRC    error = kinds.New("bad-record-crc", "the record does not match its checksum")
	ErrMisplaced  error = kinds.New("misplaced", "the physical offset in the record is not its position in the log")
	ErrUnfinished error = kinds.New("unfinished", "the last record seems incomplete")
	ErrOtherEntry error = kinds.New("wrong-record", "the record does not match its queue entry")
)

// CorruptionError is the error of bytes that fail a check in a file of the store.
type CorruptionError struct {
	File   string // path of the file
	Offset int64  // byte offset within the file
	Err    error  // usually an ErrCorrupt with a short name: see KindName
}

func (e *CorruptionError) Error() string {
	return fmt.Sprintf("%s at byte %d: %v", e.File, e.Offset, e.Err)
}

func (e *CorruptionError) Unwrap() error { return e.Err }

// KindName returns the short name of the corruption that err is or wraps, in lower case with hyphens, or "unknown"
// for another error.
func KindName(err error) string {
	var k *kinds.Kind
	if errors.As(err, &k) {
		return k.Name()
	}
	return "unknown"
}
