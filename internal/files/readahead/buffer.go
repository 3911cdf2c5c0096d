package readahead

import (
	"math/bits"
	"sync"

	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/pagecache"
)

// Buffer contains the records of one read, without gaps. It belongs to the caller alone.
type Buffer struct {
	Bytes []byte

	memory []byte
	pool   *sync.Pool
}

const minBuffer = 4 << 10

// buffers are pools of buffers of 4 KiB, 8 KiB and so on, up to more than the largest record. A read into new memory
// takes 1.5 to 2 times as long.
var buffers [21]sync.Pool

// newBuffer returns a buffer of n bytes of unspecified content, aligned for direct reads.
func newBuffer(n int64) *Buffer {
	class := bits.Len(uint(n-1) / minBuffer)
	b, _ := buffers[class].Get().(*Buffer)
	if b == nil {
		// One byte is not used: a batch joins adjacent records into one slice, which must not span two allocations.
		size := minBuffer << class
		b = &Buffer{memory: pagecache.Aligned(size + 1)[:size], pool: &buffers[class]}
	}
	b.Bytes = b.memory[:n:n]
	return b
}

// Memory returns the bytes that the buffer takes, which can be twice as many as it contains.
func (b *Buffer) Memory() int { return len(b.memory) + minBuffer } // with its alignment

// Release returns the buffer for reuse. Its bytes must not be used afterwards.
func (b *Buffer) Release() { b.pool.Put(b) }

// Cursor finds records in the result of a Read. The zero Cursor has none.
type Cursor struct {
	Spans []Span
	Bytes []byte // of Spans, without gaps
}

// Find skips the records before that of an entry. It returns the bytes of that one, or nil if it is not next.
func (c *Cursor) Find(e consumequeue.Entry) []byte {
	for len(c.Spans) > 0 && c.Spans[0].From < e.Offset {
		c.Bytes = c.Bytes[c.Spans[0].Size():]
		c.Spans = c.Spans[1:]
	}
	if len(c.Spans) == 0 || c.Spans[0].From != e.Offset || c.Spans[0].To != e.End() {
		return nil
	}
	return c.Bytes[:e.Size:e.Size]
}
