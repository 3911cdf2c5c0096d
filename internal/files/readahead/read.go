package readahead

import (
	"context"

	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/message"
)

// Read returns a copy of the first n records of a request. n is at least 1. It is less than Need at the end of a
// segment, before a record that cannot be read, and if the budget cannot hold the part of the log with all of them.
//
// An error concerns the first record. It is that of ctx or the log, message.ErrTruncated if the record exceeds its
// segment, or message.ErrOtherEntry if a large record has another size. A corrupt record is no error: see
// [Cursor.IsIntact].
func (c *Cache) Read(ctx context.Context, r *Request) (buf *Buffer, n int, err error) {
	if err := ctx.Err(); err != nil {
		return nil, 0, err
	}
	seg, spans, err := c.locate(r.Spans)
	if err != nil {
		return nil, 0, err
	}
	spans, err = c.trusted(ctx, r.Name.Group, seg, spans)
	if err != nil {
		return nil, 0, err
	}
	if r.Alone {
		return c.readUncached(ctx, r.Name, seg, spans[:1])
	}
	need := min(r.Need, len(spans))
	if buf, n := c.readSorted(ctx, r.Name, spans, need); buf != nil {
		return buf, n, nil
	}
	p, covered, ahead := c.enter(ctx, r, seg, spans, need)
	defer func() { c.leave(p.s, r, n) }()
	if p.hasRation {
		defer c.rations.Release()
	}
	if ahead {
		c.readAhead(&p, r, seg)
	}
	if p.s.kind == sequential {
		p.s.listed = r.list(p.s.listed)
	}
	waited, err := await(ctx, r.pinned)
	if err != nil {
		return nil, 0, err
	}
	if waited {
		covered = c.repin(r, seg, spans, 0)
	}
	if covered == 0 {
		return c.readUncached(ctx, r.Name, seg, spans[:need])
	}
	return copyRecords(r.Name, spans[:covered], r.pinned), covered, nil
}

// locate returns the segment of the first record, and the records that lie in it.
func (c *Cache) locate(spans []Span) (segment, []Span, error) {
	seg, err := c.disk.segmentAt(spans[0].From)
	if err != nil {
		return seg, nil, err
	}
	if spans[0].To > seg.end {
		return seg, nil, message.ErrTruncated
	}
	return seg, seg.leading(spans), nil
}

// maxTrusted is the size up to which a record is read without checking its head first. The size comes from a queue,
// which may be corrupt.
const maxTrusted = 1 << 20

// trusted returns the leading records whose sizes are small, or confirmed by the log.
func (c *Cache) trusted(ctx context.Context, group string, seg segment, spans []Span) ([]Span, error) {
	for i, s := range spans {
		if s.Size() <= maxTrusted {
			continue
		}
		err := c.checkSize(ctx, group, seg, s)
		if err != nil && i == 0 {
			return nil, err
		}
		if err != nil {
			return spans[:i], nil
		}
	}
	return spans, nil
}

// checkSize compares the size of a span with the one in the head of its record.
func (c *Cache) checkSize(ctx context.Context, group string, seg segment, s Span) error {
	head, cached := c.copyRange(ctx, nil, seg, Span{From: s.From, To: s.From + framing.BlankSize})
	if !cached {
		buf, err := c.disk.readRange(ctx, &c.disk.small, group, seg, s.From, s.From+framing.BlankSize)
		if err != nil {
			return err
		}
		defer buf.Release()
		head = buf.Bytes
	}
	if size, _ := framing.Size(head); int64(size) != s.Size() {
		return message.ErrOtherEntry
	}
	return nil
}

// enter starts the reads of the needed records, and pins the extents of the covered ones. ahead reports whether it is
// time to read further ahead.
func (c *Cache) enter(
	ctx context.Context, r *Request, seg segment, spans []Span, need int,
) (p plan, covered int, ahead bool) {
	now := c.disk.now()
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.streams.enter(r, spans, now)
	if s.passedMark() || c.streams.surveyDue(now, routineSurvey) {
		c.survey(now)
	}
	missing := func() bool { return c.arena.find(seg, spans[0].To-1) == nil }
	stalled := func() bool { return s.beyondConvoy(s.pos) && missing() }
	if stalled() && !s.ended && !r.Relayed && c.streams.busy > 1 { // otherwise one goroutine may serve all streams
		c.awaitConvoy(ctx, s, spans[:need], now)
		now = c.disk.now()
	}
	if s.convoy != nil && s.convoy.dense && !stalled() {
		// The scan reads all of them anyway. Full pulls make a replay of 1,000 queues a quarter faster.
		need = len(spans)
	}
	p = plan{c: c, s: s, now: now, from: spans[need-1].To, alone: stalled()}
	p.rationed = c.rationed(s, now)
	if p.rationed && missing() {
		p.hasRation = c.awaitRation(ctx, s)
	}
	p.cover(seg, spans[:need], false)
	covered = c.pin(r, seg, spans, need)
	if covered == 0 {
		return p, 0, false
	}
	c.used = now
	last := spans[covered-1]
	if s.planned <= last.Index {
		s.planned, s.plannedTo = last.Index+1, last.To
	}
	p.from = last.To
	return p, covered, s.kind == sequential && !p.rationed && s.plannedTo < p.from+p.reach()/8*7
}

// readAhead starts the reads of the records that follow in the queue. Reading the queue can block, so it happens
// without the lock. Only this call changes the plan of the busy stream.
func (c *Cache) readAhead(p *plan, r *Request, seg segment) {
	const minSpans, maxSpans = 16, 256
	index := p.s.planned
	end := min(r.End, index+maxSkipped)
	for limit, more := minSpans, true; more && index < end; {
		spans, next := r.upcoming(index, p.covered, limit)
		if next == index {
			return
		}
		inside := spans
		if len(spans) > 0 {
			var err error
			seg, inside, err = c.locate(spans)
			if err != nil {
				return
			}
		}
		c.mu.Lock()
		n := p.cover(seg, inside, true)
		if n < len(spans) {
			next = spans[n].Index
			p.s.plannedTo = spans[n].From
		}
		p.s.planned = next
		c.mu.Unlock()
		if !p.s.scans { // each record needs a read
			limit = min(4*limit, maxSpans)
		}
		index = next
		more = n == len(inside)
	}
}

// leave ends a Read that has delivered n records.
func (c *Cache) leave(s *stream, r *Request, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.disk.now()
	c.unpin(r)
	size := totalSize(r.Spans[:n])
	c.delivered.Add(size)
	s.received += size
	c.streams.leave(s, r, r.Spans[max(n-1, 0)], now)
	if s.ended && s.passedMark() {
		c.survey(now)
	}
}

// readUncached reads leading records for one reader alone.
func (c *Cache) readUncached(ctx context.Context, name Name, seg segment, spans []Span) (*Buffer, int, error) {
	buf, err := c.disk.readSpans(ctx, name.Group, seg, spans)
	switch {
	case err == nil:
		buf.verify(name, spans)
		return buf, len(spans), nil
	case len(spans) > 1: // the error can be that of a later record
		return c.readUncached(ctx, name, seg, spans[:1])
	}
	return nil, 0, err
}
