package readahead

import (
	"context"
	"slices"
)

// pinned is an extent that a reader copies from.
type pinned struct {
	*extent
	loading bool // its read had not ended when it was pinned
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
		case <-e.done: // without the locks of the select below
			continue
		default:
		}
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
	source(r.pinned).read(buf, s.From)
	return buf, true
}
