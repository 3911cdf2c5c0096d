package readahead

import (
	"context"
	"iter"
	"math"
	"slices"

	"github.com/warmlog/warmlog/internal/base/prefetch"
)

// pinned is an extent that a reader copies from.
type pinned struct {
	*extent
	loading bool // its read had not ended when it was pinned
}

// parts yields the bytes of records, from the extents that [Cache.pin] has found for them.
func parts(spans []Span, extents []pinned) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		e, rest := extents[0], extents[1:]
		for len(spans) > 0 {
			run := leadingRun(spans, 0, math.MaxInt64) // one long copy is faster than many short ones
			s := Span{From: run[0].From, To: run[len(run)-1].To}
			spans = spans[len(run):]
			for at := s.From; at < s.To; at = e.to {
				if at >= e.to {
					e, rest = rest[0], rest[1:]
				}
				if !yield(e.bytes[at-e.from : min(s.To, e.to)-e.from]) {
					return
				}
			}
		}
	}
}

// copySpans copies records without their gaps. The disk has written them past the processor's caches. Asking for all of
// them first saves a tenth of the time of a replay with small records or many queues.
func copySpans(dst []byte, spans []Span, extents []pinned) {
	const maxPrefetch = 2 << 10 // the processor continues by itself
	for part := range parts(spans, extents) {
		prefetch.Bytes(part[:min(len(part), maxPrefetch)])
	}
	for part := range parts(spans, extents) {
		dst = dst[copy(dst, part):]
	}
}

// await waits for the reads of extents, and reports whether there were any. It begins with the last one, which saves
// wake-ups.
func await(ctx context.Context, extents []pinned) (waited bool, err error) {
	for _, e := range slices.Backward(extents) {
		if !e.loading {
			continue
		}
		waited = true
		select {
		case <-e.done:
		case <-ctx.Done():
			return true, ctx.Err()
		}
	}
	return waited, nil
}

// repin releases the extents of a request, and then calls [Cache.pin].
func (c *Cache) repin(r *Request, seg segment, spans []Span, need int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unpin(r)
	return c.pin(r, seg, spans, need)
}

// pin pins the extents of the leading records that have some, and returns the number of these records. After the first
// need ones, they must be loaded. The caller holds mu.
func (c *Cache) pin(r *Request, seg segment, spans []Span, need int) (n int) {
	var last pinned
records:
	for _, s := range spans {
		complete := len(r.pinned)
		for at := s.From; at < s.To; at = last.to {
			if last.extent == nil || at >= last.to {
				e := c.arena.find(seg, at)
				last = pinned{e, e != nil && !e.loaded}
				r.pinned = append(r.pinned, last)
			}
			if last.extent == nil || n >= need && last.loading {
				r.pinned = slices.Delete(r.pinned, complete, len(r.pinned))
				break records
			}
		}
		n++
	}
	for _, e := range r.pinned {
		e.frame.pin()
	}
	return n
}

// unpin releases the extents of a request. The caller holds mu.
func (c *Cache) unpin(r *Request) {
	for _, e := range r.pinned {
		e.frame.unpin()
	}
	clear(r.pinned)
	r.pinned = r.pinned[:0]
	c.unmapRetired()
}

// copyRange copies bytes that are loaded or being loaded, and reports whether there were all.
func (c *Cache) copyRange(ctx context.Context, buf []byte, seg segment, s Span) ([]byte, bool) {
	var r Request
	spans := []Span{s}
	found := c.repin(&r, seg, spans, 1)
	defer c.repin(&r, seg, nil, 0)
	if waited, _ := await(ctx, r.pinned); waited {
		found = c.repin(&r, seg, spans, 0)
	}
	if found == 0 {
		return buf, false
	}
	buf = slices.Grow(buf[:0], int(s.Size()))[:s.Size()]
	copySpans(buf, spans, r.pinned)
	return buf, true
}
