package backlogcache

import (
	"context"
	"iter"
	"slices"
	"sort"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/store/retention"
	"github.com/warmlog/warmlog/internal/store/view"
)

const (
	// The cache writes at most one byte for this many of the log.
	writeShare = 4
	// A group whose queues have more than one of this many bytes of a range gets no run. Its scan of the log is nearly
	// as fast.
	denseShare = 2
	// Neither does a group with less than this part of a range. Its backlog is short anyway, and a run for each such
	// group would make very many files.
	tinyShare = 1024
	// runOverhead bounds the disk space of a run without records, in bytes.
	runOverhead = 4 << 10
)

// extent is the part of a queue whose records begin in a range of the log.
type extent struct {
	queue      view.Queue
	first, end int64 // queue offsets
	bytes      int64
	job        *job // that copies it, or nil
}

// job is a run that is to be written.
type job struct {
	extents []*extent
	groups  []string // the most recently active one first
	bytes   int64    // an upper bound of the file
}

// cursors has a queue offset at or before the next range, for each queue that the last one has measured. Without it,
// each range would need a search in the files of these queues. The key changes when offsets are used again.
type cursors map[*generation.Generation]int64

// planner chooses the queues to copy in one range.
type planner struct {
	from, to int64 // physical offsets
	minBytes int64 // of a run
	credit   int64 // bytes that are left to write
	cursors  cursors
	extents  map[view.Queue]*extent
	next     cursors // for the next range
	entries  []byte
	jobs     []*job
}

// plan returns the runs to write for a range, in the order of the groups.
func (c *Cache) plan(ctx context.Context, groups []*group, from, to, span int64) []*job {
	// The credit can grow over two ranges, so that a topic with about a quarter of the log is not left out by chance.
	c.credit = min(c.credit+(to-from)/writeShare, max(2*span/writeShare, 2*runOverhead))
	p := planner{
		from: from, to: to, minBytes: max(span/tinyShare, 1), credit: c.credit,
		cursors: c.cursors, extents: map[view.Queue]*extent{}, next: cursors{},
	}
	for _, g := range groups {
		// The credit that is left must not go to a less active group: this one may need it for the next range.
		if lagging := p.lagging(ctx, g); len(lagging) > 0 && !p.add(g.name, lagging) {
			break
		}
	}
	c.cursors = p.next
	return p.jobs
}

// lagging returns the extents of which a group has unread records, unless it should read the log itself.
func (p *planner) lagging(ctx context.Context, g *group) (all []*extent) {
	// A group that reads only one queue of a topic has no offset in the others for ever. So those count only while it
	// lags in a queue in which it has one.
	topics := map[string]bool{}
	for _, at := range g.positions {
		if !at.IsImplied && !topics[at.Queue.Topic()] && p.isBehind(ctx, at) {
			topics[at.Queue.Topic()] = true
		}
	}
	if len(topics) == 0 {
		return nil
	}
	var bytes int64
	counted := map[*extent]bool{} // a work queue and a group of a node can have the same name
	for _, at := range g.positions {
		e := p.measure(ctx, at.Queue)
		if _, isCounted := counted[e]; !isCounted {
			bytes, counted[e] = bytes+e.bytes, false
		}
		if bytes > (p.to-p.from)/denseShare {
			return nil
		}
		if topics[at.Queue.Topic()] && e.bytes > 0 && at.Next < e.end && !counted[e] {
			all, counted[e] = append(all, e), true
		}
	}
	return all
}

// isBehind reports whether a reader has not reached the end of the range.
func (p *planner) isBehind(ctx context.Context, at retention.Position) bool {
	if cursor, ok := p.cursors[at.Queue.Generation()]; ok && at.Next < cursor {
		return true // without a read of its old entry
	}
	return nextRecord(ctx, at) < p.to
}

// add plans a run with those extents of a group that no other run has. It returns false if the credit is too small.
func (p *planner) add(group string, lagging []*extent) bool {
	own := &job{}
	for _, e := range lagging {
		if e.job == nil {
			own.extents, own.bytes = append(own.extents, e), own.bytes+e.bytes
		}
	}
	if own.bytes >= p.minBytes {
		// Two blocks in a row have at least minBlock bytes.
		own.bytes += 2*own.bytes/minBlock*entrySize + runOverhead
		if own.bytes > p.credit {
			return false
		}
		p.credit, p.jobs = p.credit-own.bytes, append(p.jobs, own)
		for _, e := range own.extents {
			e.job = own
		}
	}
	for _, e := range lagging {
		if e.job != nil && !slices.Contains(e.job.groups, group) {
			e.job.groups = append(e.job.groups, group)
		}
	}
	return true
}

// measure returns the extent of a queue, without its trimmed messages. It is empty if the queue cannot be read.
func (p *planner) measure(ctx context.Context, q view.Queue) *extent {
	if e := p.extents[q]; e != nil {
		return e
	}
	e, began := &extent{queue: q}, q.Generation()
	p.extents[q] = e
	low, end, err := q.Bounds(ctx)
	if err != nil {
		return e
	}
	cursor, ok := p.cursors[began]
	if !ok {
		cursor = searchBack(q, low, end, p.from)
	}
	e.first = max(cursor, low)
	e.end = e.first
	for off, one := range entriesOf(q, e.first, end, &p.entries) {
		switch {
		case !one.Real():
		case one.Offset >= p.to:
			p.next[began] = e.end
			return e
		case one.Offset < p.from:
			e.first, e.bytes = off+1, 0
		default:
			e.bytes += int64(one.Size)
		}
		e.end = off + 1
	}
	p.next[began] = e.end
	return e
}

// searchBack returns the offset of a queue's first record at or after a physical offset. It begins at the end, because
// a binary search over the whole queue would read old entries from the disk. A wrong entry only misleads the plan.
func searchBack(q view.Queue, low, end, physical int64) int64 {
	isReached := func(off int64) bool { return entryAt(q, off).Offset >= physical }
	step := int64(1)
	for ; end-step >= low && isReached(end-step); step *= 2 {
		end -= step
	}
	low = max(low, end-step)
	return low + int64(sort.Search(int(end-low), func(i int) bool { return isReached(low + int64(i)) }))
}

// entriesOf yields the entries between two offsets of a queue, as far as they can be read. It reuses a buffer.
func entriesOf(q view.Queue, off, end int64, buffer *[]byte) iter.Seq2[int64, consumequeue.Entry] {
	const minRead, maxRead = 64, 4096 // entries; most of many queues have few in a range
	return func(yield func(int64, consumequeue.Entry) bool) {
		for n := int64(minRead); off < end; n = min(4*n, maxRead) {
			b, err := q.Entries(off, min(n, end-off), *buffer)
			if err != nil || len(b) < consumequeue.EntrySize {
				return
			}
			for *buffer = b; len(b) >= consumequeue.EntrySize; b, off = b[consumequeue.EntrySize:], off+1 {
				if !yield(off, consumequeue.Decode(b)) {
					return
				}
			}
		}
	}
}
