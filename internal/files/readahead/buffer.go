package readahead

import (
	"math/bits"
	"sync"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/pagecache"
)

// Buffer contains the records of one read, without gaps. It belongs to the caller alone.
type Buffer struct {
	Bytes []byte

	intact int // leading records that were verified
	memory []byte
	pool   *sync.Pool
}

const minBuffer = 4 << 10

// buffers are pools of buffers of 4 KiB, 8 KiB and so on, up to more than the largest record. A read into new memory
// takes 1.5 to 2 times as long.
var buffers [21]sync.Pool

// NewBuffer returns a buffer of n bytes of unspecified content, aligned for direct reads.
func NewBuffer(n int64) *Buffer {
	class := classOf(n)
	b, _ := buffers[class].Get().(*Buffer)
	if b == nil {
		// One byte is not used: a batch joins adjacent records into one slice, which must not span two allocations.
		size := minBuffer << class
		b = &Buffer{memory: pagecache.Aligned(size + 1)[:size], pool: &buffers[class]}
	}
	b.Bytes, b.intact = b.memory[:n:n], 0
	return b
}

func classOf(n int64) int { return bits.Len(uint(n-1) / minBuffer) }

// MemoryFor returns the result of [Buffer.Memory] for a buffer of n bytes.
func MemoryFor(n int64) int64 { return minBuffer<<classOf(n) + minBuffer }

// Memory returns the bytes that the buffer takes, which can be twice as many as it contains.
func (b *Buffer) Memory() int { return len(b.memory) + minBuffer } // with its alignment

// Release returns the buffer for reuse. Its bytes must not be used afterwards.
func (b *Buffer) Release() { b.pool.Put(b) }

// Cursor returns a cursor at the first of the records in the buffer, whose places are spans.
func (b *Buffer) Cursor(spans []Span) Cursor {
	return Cursor{spans: spans, bytes: b.Bytes, intact: b.intact}
}

// Cursor finds records in the result of a Read. The zero Cursor has none.
type Cursor struct {
	spans  []Span
	bytes  []byte // of spans, without gaps
	intact int    // leading spans that were verified; can be negative
}

// Find skips the records before that of an entry. It returns the bytes of that one, or nil if it is not next.
func (c *Cursor) Find(e consumequeue.Entry) []byte {
	for len(c.spans) > 0 && c.spans[0].From < e.Offset {
		c.skip()
	}
	if len(c.spans) == 0 || c.spans[0].From != e.Offset || c.spans[0].To != e.End() {
		return nil
	}
	return c.bytes[:e.Size:e.Size]
}

func (c *Cursor) skip() {
	c.bytes = c.bytes[c.spans[0].Size():]
	c.spans = c.spans[1:]
	c.intact--
}

// IsIntact reports whether the record that Find has returned is the message at a queue offset of the request's queue,
// and has passed all checks. If not, the caller has to examine it.
func (c *Cursor) IsIntact(off int64) bool { return c.intact > 0 && c.spans[0].Index == off }

// AppendIntact appends the views of up to limit consecutive messages from a queue offset on, as long as they are
// intact. It returns their total size.
func (c *Cursor) AppendIntact(views []message.View, off int64, limit int) (_ []message.View, size int64) {
	for len(c.spans) > 0 && c.spans[0].Index < off {
		c.skip()
	}
	n := 0
	for ; n < min(limit, c.intact) && c.spans[n].Index == off+int64(n); n++ {
		end := size + c.spans[n].Size()
		views = append(views, message.ViewOf(c.bytes[size:end:end]))
		size = end
	}
	c.spans, c.bytes, c.intact = c.spans[n:], c.bytes[size:], c.intact-n
	return views, size
}
