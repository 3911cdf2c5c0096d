package readahead

import (
	"context"
	"time"
)

// Bytes that no stream claims are kept for readers that come later. With a disk below slowDisk bytes per second, they
// may fill the budget. A faster one is about as fast as new memory, which the kernel has to clear. It gets up to
// minHistory, plus what had to be read again. So does any disk beside producers, whose appends wait while memory is
// cleared.
const (
	minHistory = 16 << 20
	slowDisk   = 400e6
)

// history returns the bytes that a fast disk gets. A scan that one stream consumes leaves nothing for other queues, and
// gets no more than that stream's read-ahead. The caller holds mu.
func (c *Cache) history() int64 {
	if s := c.scanner; s != nil && 2*s.received > s.pos-s.origin {
		return min(minHistory, s.earned())
	}
	return minHistory
}

// makeRoom finds memory for an extent, and reports whether there is some. urgent is set if a reader waits for it. The
// caller holds mu.
func (c *Cache) makeRoom(in interval, now time.Duration, urgent bool) bool {
	a, n := c.arena, in.to-in.from
	if in.from >= a.evicted.from && in.to <= a.evicted.to {
		a.reread += n
	}
	if !a.fits(n) && (a.size() < c.history()+a.reread || c.keepsHistory() || c.streams.starting(now)) {
		a.grow()
	}
	if !a.fits(n) {
		if c.streams.surveyDue(now, urgentSurvey) {
			c.survey(now)
		}
		a.evict(len(a.frames)/8+1, func(e *extent) bool { return c.streams.wants(e) || c.lookups.recent(e.block, now) })
	}
	if !a.fits(n) {
		a.grow()
	}
	if !a.fits(n) {
		a.evict(1, c.streams.wants)
	}
	if !a.fits(n) {
		a.evict(1, (*extent).unread)
	}
	if !a.fits(n) && urgent {
		a.evict(1, func(*extent) bool { return false })
	}
	return a.fits(n)
}

// keepsHistory reports whether bytes that no stream claims may fill the budget.
func (c *Cache) keepsHistory() bool {
	return c.disk.costs.scanRate() < slowDisk && !c.disk.turns.IsPacing()
}

// maxRationed is the number of rationed streams that read at the same time.
const maxRationed = 4

// rationed reports whether a fast stream scans alone, and the budget has less than a few blocks for it. Such streams do
// not read ahead, but take turns with whole blocks, each of which is consumed at once. That is twice as fast as small
// reads for all of them (BenchmarkCatchUp/apart). The caller holds mu.
func (c *Cache) rationed(s *stream, now time.Duration) bool {
	return s.scans && s.convoy == nil && s.shape.contiguous() &&
		c.streams.claim(s, now) < 2*blockSize && c.streams.keepsUp(s, now)
}

// awaitRation waits for the turn of a rationed stream, and reports whether it has come before ctx ended. The caller
// holds mu, which is released during the wait.
func (c *Cache) awaitRation(ctx context.Context, s *stream) bool {
	c.mu.Unlock()
	defer c.mu.Lock()
	return c.rations.Acquire(ctx, s.name.Group) == nil
}

// openArena creates the arena if necessary, and reports whether there is one. The caller holds mu.
func (c *Cache) openArena() bool {
	if c.arena != nil {
		return true
	}
	if c.budget < blockSize || c.retired != nil || c.closed {
		return false
	}
	a, err := newArena(c.budget)
	if err != nil { // readers then read their own records
		return false
	}
	c.arena = a
	c.timer = time.AfterFunc(idleTime, c.expire)
	return true
}

// expire returns the memory if it is idle, or much larger than the remaining readers need.
func (c *Cache) expire() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.arena == nil {
		return
	}
	now := c.disk.now()
	c.survey(now)
	idle := now-c.used > idleTime && c.arena.pins == 0
	needed := c.streams.mergeClaims(now) + c.lookups.size(now)
	// The first finding can fall between two readers that follow each other.
	wasOversized := c.arena.oversized
	c.arena.oversized = c.arena.size() > 8*needed+2*minHistory
	if idle || wasOversized && c.arena.oversized {
		c.retire()
	} else {
		c.timer.Reset(idleTime / 2)
	}
}

// retire gives up the arena. The caller holds mu.
func (c *Cache) retire() {
	if c.arena != nil {
		c.timer.Stop()
		c.retired, c.arena = c.arena, nil
		c.unmapRetired()
	}
}

// unmapRetired unmaps the retired arena once its last frame was unpinned. The caller holds mu.
func (c *Cache) unmapRetired() {
	if c.retired != nil && c.retired.pins == 0 {
		c.retired.unmap()
		c.retired = nil
	}
}
