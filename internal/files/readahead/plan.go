package readahead

import (
	"math/bits"
	"time"
)

const (
	// maxWindow is the largest number of bytes by which a stream reads ahead, and maxRunsAhead that of exact reads.
	maxWindow    = 8 << 20
	maxRunsAhead = 128
	// minScan is the size of the smallest read of a scan.
	minScan = 32 << 10
)

// plan starts the reads for one call of Read. Its methods need the lock of the cache.
type plan struct {
	c         *Cache
	s         *stream
	now       time.Duration
	from      int64 // physical offset after the records that the reader waits for
	covered   int64 // end of the last extent that cover has found or started
	alone     bool  // the stream does not wait for its convoy
	rationed  bool  // see Cache.rationed
	hasRation bool  // the Read has to release its turn
	decided   bool  // s.scans is up to date
	started   int   // reads
	bytes     int64 // of those reads
}

// window returns the number of bytes that may be read ahead for the stream. It grows as the reader proves to be
// sequential.
func (p *plan) window() int64 {
	claim := p.c.streams.claim(p.s, p.now)
	if c := p.s.convoy; c != nil && !p.alone {
		claim = c.limit - c.rear
	}
	return min(maxWindow, 2*p.s.shape.length, p.s.earned(), claim/2)
}

// scanSize returns the size of one read of a scan, a power of two.
func (p *plan) scanSize() int64 {
	size := p.window()
	if p.rationed {
		size = 2 * p.s.shape.length
	}
	return 1 << (bits.Len64(uint64(min(max(size, minScan), blockSize))) - 1)
}

// reach returns the distance in the log up to which the records of the stream are read ahead.
func (p *plan) reach() int64 {
	if p.s.scans {
		return min(p.window(), p.c.disk.costs.trustedBytes())
	}
	// Readers that wait at the same time keep the disk busy together.
	shape, readers := p.s.shape, float64(p.c.streams.busy)
	byRuns := p.c.disk.costs.runsAhead() / readers / float64(shape.runs+1)
	byBytes := float64(p.window()) / readers / float64(shape.bytes+1)
	return int64(min(byRuns, byBytes, 2) * float64(shape.length))
}

// cover starts the reads that records of one segment lack. It returns the number of leading records that are covered.
// With ahead, it ends at the reach of the stream.
func (p *plan) cover(seg segment, spans []Span, ahead bool) int {
	for i, span := range spans {
		for at := max(span.From, p.covered); at < span.To; at = p.covered {
			e := p.c.arena.find(seg, at)
			if e == nil {
				p.decide()
			} else if e.scanned && !p.decided {
				p.s.scans = true
			}
			if ahead && !p.mayReadAhead(at) || e == nil && p.outruns(span) {
				return i
			}
			if e == nil {
				e = p.start(seg, at, spans[i:], ahead)
			}
			if e == nil {
				return i
			}
			p.covered = e.to
		}
	}
	return len(spans)
}

// outruns reports whether a read for a record would take the stream too far away from the others. Streams that take
// turns on a few goroutines cannot wait for each other. They stay together because a pull moves a scan by only a part
// of the budget.
func (p *plan) outruns(span Span) bool {
	s := p.s
	if p.rationed || !p.alone && s.beyondConvoy(span.From) {
		return span.From > s.pos
	}
	step := p.c.budget / 3
	if !s.scans {
		if !p.groupScans() {
			return false
		}
		step /= 2 // so that the scan of its group catches up
	}
	return span.From > max(s.pos, s.pos-s.gap+step)
}

// groupScans reports whether the last read of a scan was for the group and topic of the stream, and may still reach it.
func (p *plan) groupScans() bool {
	last, s := p.c.scanner, p.s
	if last == nil || last.ended || !last.scans || s.pos-last.pos > 2*p.c.budget || last.pos-s.pos > p.c.budget {
		return false
	}
	return last.name.Group == s.name.Group && last.name.Topic == s.name.Topic
}

// mayReadAhead reports whether a byte is within reach. The other limits apply if the shape of the stream changes.
func (p *plan) mayReadAhead(off int64) bool {
	return off < p.from+p.reach() && p.started < maxRunsAhead && p.bytes < maxWindow
}

// decide chooses between a scan and exact reads. It examines all streams, so it runs only if something has to be read.
func (p *plan) decide() {
	if !p.decided {
		p.decided = true
		p.s.scans = p.s.kind != random && p.c.streams.dense(p.s, interval{p.s.pos, p.from}, p.now)
	}
}

// start starts a read that includes a missing byte of the first span. It returns nil if the cache does not read it.
func (p *plan) start(seg segment, missing int64, spans []Span, ahead bool) *extent {
	if !p.s.scans && p.s.kind != sequential || !p.c.openArena() {
		return nil
	}
	from, to := p.bounds(seg, missing, spans)
	if !p.c.makeRoom(interval{from, to}, p.now, !ahead) {
		return nil
	}
	e := p.c.arena.add(seg, from, to)
	e.owner = p.s
	e.scanned = p.s.scans
	if e.scanned {
		p.c.scanner = p.s
	}
	p.started++
	p.bytes += to - from
	p.c.load(seg, e, p.s.name.Group)
	return e
}

// bounds returns the range of that read.
func (p *plan) bounds(seg segment, missing int64, spans []Span) (from, to int64) {
	requestBytes := p.c.disk.costs.requestBytes()
	if p.s.scans {
		size := p.scanSize()
		from, to = seg.floor(missing, size), seg.ceil(missing+1, size)
		if p.rationed { // the first part of a record can be in a block that was evicted during the wait
			from = seg.floor(missing, seg.align)
		}
	} else {
		blockEnd := seg.ceil(missing+1, blockSize)
		run := leadingRun(spans, requestBytes, blockEnd)
		from, to = seg.floor(missing, seg.align), min(seg.ceil(run[len(run)-1].To, seg.align), blockEnd)
	}
	return p.c.arena.hole(seg, from, missing, to, minScan)
}
