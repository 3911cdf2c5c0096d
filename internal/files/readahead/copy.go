package readahead

import (
	"github.com/warmlog/warmlog/internal/base/prefetch"
)

// source walks through the extents that [Cache.pin] has found for some records.
type source []pinned

// part returns the bytes between two physical offsets, up to the end of their extent. from never decreases.
func (s *source) part(from, to int64) []byte {
	for from >= (*s)[0].to {
		*s = (*s)[1:]
	}
	e := (*s)[0]
	return e.bytes[from-e.from : min(to, e.to)-e.from]
}

// read fills b with the bytes at a physical offset.
func (s source) read(b []byte, off int64) {
	for n := 0; n < len(b); {
		n += copy(b[n:], s.part(off+int64(n), off+int64(len(b))))
	}
}

// copyRecords copies and verifies records of a queue.
//
// The disk has written them past the processor's caches. So each record is verified while the next ones are being
// prefetched, which hides the wait for memory. With a pass for each of the three steps, they take 1.5 to 1.8 times as
// long: the processor drops most prefetches of a long burst.
func copyRecords(queue Name, spans []Span, extents []pinned) *Buffer {
	const lead = 3              // records
	const maxPrefetch = 2 << 10 // of each; the processor continues by itself
	var heads [lead + 1][]byte  // the parts of the next records that lie in their first extents
	buf := NewBuffer(totalSize(spans))
	ahead, rest := source(extents), buf.Bytes
	for i := -lead; i < len(spans); i++ {
		if next := i + lead; next < len(spans) {
			head := ahead.part(spans[next].From, spans[next].To)
			prefetch.Bytes(head[:min(len(head), maxPrefetch)])
			heads[uint(next)%(lead+1)] = head
		}
		if i < 0 {
			continue
		}
		s := &spans[i]
		record := rest[:s.Size()]
		rest = rest[len(record):]
		if n := copy(record, heads[uint(i)%(lead+1)]); n < len(record) {
			source(extents).read(record[n:], s.From+int64(n))
		}
		if buf.intact == i && IsIntact(record, s.From, queue, s.Index) {
			buf.intact++
		}
	}
	return buf
}

// verify counts the intact records of a buffer that was not filled by copyRecords.
func (b *Buffer) verify(queue Name, spans []Span) {
	rest := b.Bytes
	for _, s := range spans {
		if !IsIntact(rest[:s.Size()], s.From, queue, s.Index) {
			return
		}
		rest = rest[s.Size():]
		b.intact++
	}
}
