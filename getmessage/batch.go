package getmessage

import (
	"net"
	"slices"
	"unsafe"

	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/files/readahead"
	"github.com/warmlog/warmlog/message"
)

// Batch is the answer to a pull. The zero Batch is ready for use. It can be used for many pulls, and keeps the
// capacity of its lists. Release it when its records are no longer needed: it then keeps none of their bytes.
type Batch struct {
	Status     Status
	Hint       Hint
	NextOffset int64 // queue offset of the next pull
	MinOffset  int64 // of the first message that the queue still has
	MaxOffset  int64 // after the last message of the queue
	Bytes      int64 // of all records
	// Lost is the number of messages between the requested offset and MinOffset, which were deleted before
	// this pull. It is set with OffsetTooSmall.
	Lost     int64
	Decision Decision
	// Corrupt lists the messages that were skipped because their record is corrupt.
	Corrupt []*message.CorruptionError
	// Memo is kept by the store.
	Memo Memo `json:"-"`

	records  []message.View
	refs     []Ref // one for each segment with records
	pin      Ref   // of the queue entries that Get reads
	released bool  // since the last Get
	memory   releasedMemory
	cold     coldRecords
	slices   [][]byte    // for WriteFrame
	unsent   net.Buffers // likewise
	// propertyBytes is the size of the last record's properties. It predicts where the topics of the next ones are.
	propertyBytes int64
}

// Records returns the messages. They are slices of the log's memory, and read-only: a write to a body can kill the
// process. They are valid until Release, or the next Get or Pull with this batch. To change or keep a message, copy it
// with [message.View.Clone].
func (b *Batch) Records() []message.View {
	b.memory.replace(b)
	return b.records
}

// Memory returns the approximate bytes of heap that the batch holds: its lists, and records that were read from disk.
// Resident records are in the page cache, and do not count.
func (b *Batch) Memory() int64 {
	bytes := int(unsafe.Sizeof(*b)) +
		cap(b.records)*int(unsafe.Sizeof(message.View{})) +
		cap(b.slices)*int(unsafe.Sizeof([]byte{})) +
		cap(b.cold.request.Spans)*int(unsafe.Sizeof(readahead.Span{}))
	for _, ref := range b.refs {
		if buffer, ok := ref.(*readahead.Buffer); ok {
			bytes += buffer.Memory()
		}
	}
	return int64(bytes)
}

// Release releases the memory of the records. A second call does nothing. Using a record afterwards can read
// other bytes or crash the process: see the package comment.
func (b *Batch) Release() {
	b.memory.protect(b)
	b.unpin()
	if b.cold.request.Queue != nil {
		b.cold.release()
	}
	hasCopies := false
	for i, ref := range b.refs {
		if _, isBuffer := ref.(*readahead.Buffer); isBuffer {
			hasCopies = true
		}
		ref.Release()
		b.refs[i] = nil
	}
	if hasCopies { // their views would keep the buffers from being collected; views of a mapping keep nothing
		clear(b.records)
	}
	b.refs = b.refs[:0]
	b.records = b.records[:0]
	b.released = true
}

// dropLast removes the last record. Release would not find its view beyond the end of the list.
func (b *Batch) dropLast() { b.records = slices.Delete(b.records, len(b.records)-1, len(b.records)) }

func (b *Batch) unpin() {
	if b.pin != nil {
		b.pin.Release()
		b.pin = nil
	}
}

// reset prepares the batch for another pull. Get sets the other fields.
func (b *Batch) reset() {
	b.Release()
	b.released = false
	b.MinOffset, b.MaxOffset, b.Bytes, b.Lost = 0, 0, 0, 0
	b.Corrupt = b.Corrupt[:0]
}

// Guard calls read, which reads records of a batch. If a page cannot be read, because its file was truncated
// or its disk fails, it returns a *message.CorruptionError with file and offset. Without Guard the process
// would crash. Guard costs a few nanoseconds, and does not handle other panics. Release the batch after Guard
// has returned, not within read.
func Guard(read func()) error { return mapfile.Guard(read) }
