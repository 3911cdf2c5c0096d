package readahead

import (
	"context"
	"time"

	"github.com/warmlog/warmlog/internal/files/framing"
)

// minLookupBytes is the least cost of a lookup, in bytes of a scan. Lookups run one at a time, so they cost the latency
// of a request.
const minLookupBytes = 64 << 10

// lookups counts the recent reads by physical offset in each block. Due timers are read that way: no queue lists them
// in their order. The lock of the cache guards the counts.
type lookups struct {
	// blocks has half as many entries as the budget has blocks. If lookups scatter over more, they replace each other's
	// counts, and no block is loaded that would be evicted before its next use.
	blocks []blockLookups
}

type blockLookups struct {
	block int64 // physical offset
	count int64
	last  time.Duration
}

const maxLookupBlocks = 4096

func (l *lookups) entry(block int64) *blockLookups {
	return &l.blocks[block/blockSize%int64(len(l.blocks))]
}

// add counts a lookup.
func (l *lookups) add(block int64, now time.Duration, budget int64) *blockLookups {
	if n := min(budget/blockSize/2+1, maxLookupBlocks); int64(len(l.blocks)) != n {
		l.blocks = make([]blockLookups, n)
	}
	b := l.entry(block)
	if !l.recent(block, now) {
		*b = blockLookups{block: block}
	}
	b.count++
	b.last = now
	return b
}

// recent reports whether a block has had lookups lately.
func (l *lookups) recent(block int64, now time.Duration) bool {
	if l.blocks == nil {
		return false
	}
	b := l.entry(block)
	return b.block == block && now-b.last < idleTime
}

// size returns the bytes of the blocks that have had lookups lately.
func (l *lookups) size(now time.Duration) (n int64) {
	for _, b := range l.blocks {
		if now-b.last < idleTime {
			n += blockSize
		}
	}
	return n
}

// Lookup copies the record at a physical offset to buf or a larger buffer, and reports whether the cache had it. If
// not, the caller reads it. Once such reads have cost half as much as their block, the block is loaded. The caller
// verifies the record.
func (c *Cache) Lookup(off int64, buf []byte) ([]byte, bool) {
	seg, err := c.disk.segmentAt(off)
	if err != nil {
		return buf, false
	}
	c.countLookup(seg, off)
	buf, ok := c.copyRange(context.Background(), buf, seg, Span{From: off, To: off + framing.BlankSize})
	if !ok {
		return buf, false
	}
	size, magic := framing.Size(buf)
	if size < framing.MinSize || size > maxTrusted || magic == framing.MagicBlank {
		return buf, false
	}
	buf, ok = c.copyRange(context.Background(), buf, seg, Span{From: off, To: off + int64(size)})
	if ok {
		c.delivered.Add(int64(size))
	}
	return buf, ok
}

// countLookup loads a block that has had enough lookups. If it is loaded already, it loads the next one.
func (c *Cache) countLookup(seg segment, off int64) {
	now := c.disk.now()
	c.mu.Lock()
	defer c.mu.Unlock()
	b := c.lookups.add(seg.floor(off, blockSize), now, c.budget)
	if b.count*max(c.disk.costs.requestBytes(), minLookupBytes) < blockSize/2 {
		return
	}
	b.count = 0
	c.used = now
	if c.arena.find(seg, off) != nil {
		off = b.block + blockSize
	}
	if off >= seg.end || c.arena.find(seg, off) != nil || !c.openArena() {
		return
	}
	from, to := c.arena.hole(seg, seg.floor(off, blockSize), off, seg.ceil(off+1, blockSize), minScan)
	if c.makeRoom(interval{from, to}, now, false) {
		c.load(seg, c.arena.add(seg, from, to), "")
	}
}
