package readahead

import (
	"context"
	"math"
	"time"
)

const (
	// maxSpread is the largest part of the log that a convoy reads at one time. A pull from one of 1,000 queues spans
	// 38 MB, and the members are up to one pull apart.
	maxSpread = 96 << 20
	// minSpread is that part if the pulls span little. Every further byte is new memory, which the kernel has to clear,
	// and misses the processor's caches.
	minSpread = 2 * maxWindow
	// maxLink is the largest distance between two neighbours in a convoy.
	maxLink = 64 << 20
	// maxStartPause is the longest wait for further streams of a start.
	maxStartPause = 200 * time.Millisecond
	// maxStartTime is the longest wait for all of them.
	maxStartTime = time.Second
	// A stream holds others back only while its mean time between two pulls is below that of a scan of thinkBytes,
	// within these bounds. On a slow disk that includes consumers behind a network.
	thinkBytes   = 4 << 20
	minThinkTime = 2 * time.Millisecond
	maxThinkTime = 32 * time.Millisecond
	// Its current pause may be twice as long, or maxPause: the Go scheduler interrupts a goroutine for 10 ms, and
	// longer for each other busy stream.
	maxPause       = 20 * time.Millisecond
	pausePerStream = 50 * time.Microsecond
	// Bounds of the time after which a stream stops waiting for its convoy.
	maxPatience = 2 * time.Second
	minPatience = 30 * time.Millisecond
)

// convoy is a sequence of fast streams that share a scan. Without a limit they drift apart, because the scheduler
// favours some, until the budget cannot hold the log between them: 1,000 readers with 32 MiB then get 30 MB/s. So the
// first ones wait for the last ones, which only lack processor time. Slow and stopped streams are not members.
type convoy struct {
	rear, limit int64 // physical offsets between which its members read
	dense       bool  // the members below limit are enough for a scan
	trailing    int   // members below the mark
}

// mark returns a physical offset. When all members have passed it, a survey moves the convoy.
func (c *convoy) mark() int64 { return c.rear + (c.limit-c.rear)/4 }

// keepsUp reports whether a stream would move at least half as fast as a scan.
func (t *streams) keepsUp(s *stream, now time.Duration) bool {
	if s.relayed && s.kind == starting && t.starting(now) { // its reader may be busy with its other queues
		return true
	}
	think := time.Duration(thinkBytes / t.costs.scanRate() * float64(time.Second))
	think = min(max(think, minThinkTime), maxThinkTime)
	pause := max(maxPause, 2*think) + time.Duration(t.busy)*pausePerStream
	outside := s.outside + s.idle(now) - pause
	prompt := s.idle(now) < pause && outside < time.Duration(s.pulls)*think
	return s.kind != random && prompt && float64(s.moved) >= t.costs.scanRate()/2*outside.Seconds()
}

// joins reports whether a stream belongs to the convoy of the members at lower offsets.
func (t *streams) joins(s *stream, members []*stream) bool {
	from, previous := s.pos-s.gap, members[len(members)-1]
	switch {
	case s.shape.contiguous() && s.origin > previous.pos+blockSize: // they have not shared a read
		return false
	case s.shape.length > 0 && s.shape.runs*assumedRequestBytes <= s.shape.bytes:
		// It reads well alone, and gains little by a wait.
		return from-members[0].pos <= t.spread+2*blockSize
	case s.start == previous.start && s.start > 0:
		return from-previous.pos <= 8*maxLink
	}
	return from-previous.pos <= maxLink
}

// beyondConvoy reports whether a physical offset is too far in front of the stream's convoy.
func (s *stream) beyondConvoy(off int64) bool { return s.convoy != nil && off >= s.convoy.limit }

// passedMark records a move of the stream, and reports whether it was the last trailing member.
func (s *stream) passedMark() bool {
	if !s.trailing || !s.ended && s.pos < s.convoy.mark() {
		return false
	}
	s.trailing = false
	s.convoy.trailing--
	return s.convoy.trailing == 0
}

// formConvoys assigns the sorted streams to convoys that share room bytes, and wakes those that may continue.
func (t *streams) formConvoys(now time.Duration, room int64) {
	clear(t.fast)
	t.fast = t.fast[:0]
	for _, s := range t.all {
		s.convoy, s.trailing = nil, false
		if t.keepsUp(s, now) {
			t.fast = append(t.fast, s)
		}
	}
	var chains [][]*stream
	for rest := t.fast; len(rest) > 0; {
		n := 1
		for n < len(rest) && t.joins(rest[n], rest[:n]) {
			n++
		}
		if n > 1 && (t.starting(now) || t.needScan(rest[:n], math.MaxInt64)) {
			chains = append(chains, rest[:n])
		}
		rest = rest[n:]
	}
	t.spread = min(room/int64(max(len(chains), 1)), maxSpread)
	for _, members := range chains {
		t.formConvoy(members, now)
	}

	t.leading = 0
	for _, s := range t.all {
		if s.beyondConvoy(s.pos) {
			t.leading++
		}
		if s.proceed != nil && (!s.beyondConvoy(s.pos) || now-s.waitsSince > t.patience(s, now)) {
			s.wake()
		}
	}
}

// needScan reports whether the streams below a physical offset need enough of the log for a scan.
func (t *streams) needScan(members []*stream, limit int64) bool {
	t.round++
	demand := 0.0
	for _, s := range members {
		if s.pos-s.gap < limit {
			demand += t.count(s)
		}
		if demand >= scanDensity {
			return true
		}
	}
	return false
}

// formConvoy makes a convoy that reads up to t.spread bytes in front of its last member.
func (t *streams) formConvoy(members []*stream, now time.Duration) {
	rear := members[0].pos
	if t.starting(now) && members[0].start == t.start.number {
		rear = min(rear, t.start.pos)
	}
	stride := int64(0)
	for _, s := range members {
		stride = max(stride, s.stride)
	}
	limit := rear + min(t.spread, minSpread+3*stride)
	c := &convoy{rear: rear, limit: limit, dense: t.needScan(members, limit)}
	for _, s := range members {
		s.convoy = c
		if s.pos < c.mark() {
			s.trailing = true
			c.trailing++
		}
	}
}

// start describes streams that have begun at about the same time and place. More may follow: a reader is unknown until
// it has read the first entries of its queue.
type start struct {
	number      int64 // from 1 on
	pos         int64 // the lowest one
	first, last time.Duration
	streams     int
	relayed     bool // see Request; of the last one
}

// add records a new stream, and returns the number of its start, or 0 if it began elsewhere.
func (s *start) add(pos int64, now time.Duration) int64 {
	if s.number == 0 || now-s.last > maxStartPause || now-s.first > maxStartTime || pos < s.pos-maxLink {
		*s = start{number: s.number + 1, pos: pos, first: now}
	}
	if pos > s.pos+maxLink {
		return 0
	}
	s.pos = min(s.pos, pos)
	s.last = now
	s.streams++
	return s.number
}

// starting reports whether more streams are expected. The more have begun, the longer a pause may be.
func (t *streams) starting(now time.Duration) bool {
	if t.start.relayed { // these streams wait for none, so a long pause costs nothing
		return now-t.start.last < maxStartPause
	}
	limit := min(time.Duration(t.start.streams)*maxStartPause/64, maxStartPause)
	if !t.readingQueues() { // further readers can only wait for a processor
		limit /= 10
	}
	return now-t.start.last < limit
}

// patience returns the longest wait of a stream for its convoy: about the time that its pull would take if all readers
// made exact reads. It is longer if the stream has been moving with the convoy, and so only waits for its own gap.
func (t *streams) patience(s *stream, now time.Duration) time.Duration {
	if s.start == t.start.number && t.starting(now) {
		return maxStartTime
	}
	seconds := float64(t.busy) * float64(s.exactCost) / t.costs.scanRate()
	patience := max(time.Duration(seconds*float64(time.Second)), minPatience)
	if !s.beyondConvoy(s.pos - s.gap) {
		patience *= 8
	}
	return min(patience, maxPatience)
}

// awaitConvoy waits until the convoy of a stream has come near, or its patience has ended. The caller holds mu, which
// is released during the wait.
func (c *Cache) awaitConvoy(ctx context.Context, s *stream, needed []Span, now time.Duration) {
	proceed := make(chan struct{})
	s.proceed = proceed
	s.waitsSince = now
	s.exactCost = 2*totalSize(needed) + int64(len(needed))*assumedRequestBytes
	c.waiting++
	c.watchConvoys()
	c.mu.Unlock()
	select {
	case <-proceed:
	case <-ctx.Done():
	}
	c.mu.Lock()
	c.waiting--
	s.wake()
}

// wake ends the wait of a stream for its convoy, if there is one.
func (s *stream) wake() {
	if s.proceed != nil {
		close(s.proceed)
		s.proceed = nil
	}
}

// watchConvoys repeats surveys while streams wait, because the last member of a convoy may have stopped. The caller
// holds mu.
func (c *Cache) watchConvoys() {
	if c.watching || c.waiting == 0 {
		return
	}
	c.watching = true
	time.AfterFunc(maxPause/2, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.survey(c.disk.now())
		c.watching = false
		c.watchConvoys()
	})
}
