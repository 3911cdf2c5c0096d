package consumequeue

import (
	"encoding/binary"
	"math"

	"github.com/warmlog/warmlog/internal/files/kinds"
	"github.com/warmlog/warmlog/message"
)

// Sizes in bytes.
const (
	EntrySize       = 20
	DefaultFileSize = 300_000 * EntrySize
)

// ErrEntry is the corruption of an entry that does not refer to its message.
var ErrEntry = kinds.New("bad-queue-entry", "the entry does not refer to a record of its queue")

// Entry is the position of a message in the commit log.
type Entry struct {
	Offset  int64 // physical offset of the record
	Size    int32 // of the record, in bytes
	TagCode int64
}

// Decode decodes an entry of EntrySize bytes.
func Decode(b []byte) Entry {
	_ = b[EntrySize-1]
	be := binary.BigEndian
	return Entry{int64(be.Uint64(b)), int32(be.Uint32(b[8:])), int64(be.Uint64(b[12:]))}
}

// AppendTo appends the encoded entry to b.
func (e Entry) AppendTo(b []byte) []byte {
	be := binary.BigEndian
	b = be.AppendUint64(b, uint64(e.Offset))
	b = be.AppendUint32(b, uint32(e.Size))
	return be.AppendUint64(b, uint64(e.TagCode))
}

// EntryOf returns the entry of the record at a physical offset.
func EntryOf(v *message.View, off int64) Entry { return Entry{off, v.Size(), v.TagCode()} }

// Filler is the entry before the first message of a queue: a RocketMQ broker truncates a queue at an entry of zeros.
// Source: ConsumeQueue.fillPreBlank.
var Filler = Entry{Size: math.MaxInt32}

// unknown is the entry of a message that was skipped. A RocketMQ broker treats it as a filler.
var unknown = Entry{Size: math.MaxInt32, TagCode: 0x554E4B4E << 32}

// Real reports whether the entry can lead to a message: it is no filler, and its values are in range.
func (e Entry) Real() bool {
	return e.Offset >= 0 && e.Size > 0 && e.Size != Filler.Size && e.End() > e.Offset
}

// End returns the physical offset after the record.
func (e Entry) End() int64 { return e.Offset + int64(e.Size) }

// lostTag is the tag code of a lost message. Other tag codes have 32 bits, are times, or are negative. The filter of
// RocketMQ compares the lower 32 bits, and does not match it.
const lostTag = 0x4C4F5354 << 32

// Lost returns the entry, marked as lost: the log was searched for the message, and its record is corrupt.
func (e Entry) Lost() Entry {
	e.TagCode = lostTag
	return e
}

// lostWithTag is Lost that keeps the tag code in the lower 32 bits.
func (e Entry) lostWithTag() Entry {
	e.TagCode = lostTag | int64(uint32(e.KnownTag()))
	return e
}

// KnownTag returns the tag code of a message that is not delayed, or 0 if that was lost with the message.
func (e Entry) KnownTag() int32 { return int32(e.TagCode) }

// IsLost reports whether the message is lost.
func (e Entry) IsLost() bool { return e.TagCode>>32 == lostTag>>32 }
