package readahead

import (
	"context"
	"slices"
)

// piece is a part of a pinned extent that a reader copies.
type piece struct {
	frame   *frame
	bytes   []byte
	loading chan struct{} // extent.done, or nil if the bytes are loaded
}

// copyPieces copies pieces one after the other.
func copyPieces(dst []byte, pieces []piece) {
	for _, p := range pieces {
		dst = dst[copy(dst, p.bytes):]
	}
}

// await waits for the reads of pieces, and reports whether there were any. It begins with the last one, which saves wake-ups.
func await(ctx context.Context, pieces []piece) (waited bool, err error) {
	for _, p := range slices.Backward(pieces) {
		if p.loading == nil {
			continue
		}
		waited = true
		select {
		case <-p.loading:
		case <-ctx.Done():
			return true, ctx.Err()
		}
	}
	return waited, nil
}

// repin releases the pieces of a request, and then calls [Cache.pin].
func (c *Cache) repin(r *Request, seg segment, spans []Span, need int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unpin(r)
	return c.pin(r, seg, spans, need)
}

// pin sets the pieces of a request to those of the leading records that have extents, and returns the number of these
// records. After the first need ones, they must be loaded. The caller holds mu.
func (c *Cache) pin(r *Request, seg segment, spans []Span, need int) (n int) {
	var e *extent
records:
	for _, s := range spans {
		complete := len(r.pieces)
		for at := s.From; at < s.To; at = e.to {
			if e == nil || at >= e.to {
				e = c.arena.find(seg, at)
			}
			if e == nil || n >= need && !e.loaded {
				r.pieces = slices.Delete(r.pieces, complete, len(r.pieces))
				break records
			}
			p := piece{frame: e.frame, bytes: e.bytes[at-e.from : min(s.To, e.to)-e.from]}
			if !e.loaded {
				p.loading = e.done
			}
			r.pieces = append(r.pieces, p)
		}
		n++
	}
	for _, p := range r.pieces {
		p.frame.pin()
	}
	return n
}

// unpin releases the pieces of a request. The caller holds mu.
func (c *Cache) unpin(r *Request) {
	for _, p := range r.pieces {
		p.frame.unpin()
	}
	clear(r.pieces)
	r.pieces = r.pieces[:0]
	c.unmapRetired()
}

// copyRange copies bytes that are loaded or being loaded, and reports whether there were all.
func (c *Cache) copyRange(ctx context.Context, buf []byte, seg segment, s Span) ([]byte, bool) {
	var r Request
	spans := []Span{s}
	found := c.repin(&r, seg, spans, 1)
	defer c.repin(&r, seg, nil, 0)
	if waited, _ := await(ctx, r.pieces); waited {
		found = c.repin(&r, seg, spans, 0)
	}
	if found == 0 {
		return buf, false
	}
	buf = slices.Grow(buf[:0], int(s.Size()))[:s.Size()]
	copyPieces(buf, r.pieces)
	return buf, true
}
