package consumequeue

import (
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/message"
)

// EntrySize is the size of an encoded entry: 20 bytes.
const EntrySize = consumequeue.EntrySize

// Entry is the position of a message in the commit log.
type Entry struct {
	Offset  int64 // physical offset of the record
	Size    int32 // of the record, in bytes
	TagCode int64
}

// EntryOf returns the entry of the record at a physical offset.
func EntryOf(v *message.View, off int64) Entry { return Entry(consumequeue.EntryOf(v, off)) }

// Decode decodes an entry of EntrySize bytes.
func Decode(b []byte) Entry { return Entry(consumequeue.Decode(b)) }

// AppendTo appends the encoded entry to b.
func (e Entry) AppendTo(b []byte) []byte { return consumequeue.Entry(e).AppendTo(b) }

// End returns the physical offset after the record.
func (e Entry) End() int64 { return consumequeue.Entry(e).End() }
