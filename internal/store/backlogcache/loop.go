package backlogcache

import (
	"context"
	"slices"
	"time"
)

const (
	// The horizon is measured again when the log has grown by this part of the lowest one.
	growthShare = 8
	// tidyInterval is the time between two measurements of the disk while there are runs.
	tidyInterval = time.Second
	// reviewInterval is the time between two searches for runs that their groups have passed, or that are missing.
	reviewInterval = 10 * time.Second
	// A list of all groups takes long with very many queues, or at a slave that replays its journal for it. So after a
	// step that has written nothing, the loop pauses for idleShare times as long, but at most for maxIdlePause.
	idleShare    = 50
	maxIdlePause = 30 * time.Second
	// warnInterval is the least time between two warnings.
	warnInterval = time.Minute
)

// Notify wakes the loop if the log has grown enough. It does not block, and makes no system call.
func (c *Cache) Notify() {
	if c != nil && c.store.Dispatched() >= c.wakeAt.Load() {
		select {
		case c.due <- struct{}{}:
		default:
		}
	}
}

// Loop writes and deletes runs until ctx ends.
func (c *Cache) Loop(ctx context.Context) {
	if c == nil {
		return
	}
	for ctx.Err() == nil {
		var tidy <-chan time.Time
		if c.size.Load() > 0 || c.blocks.memory() > 0 {
			tidy = time.After(tidyInterval)
		}
		select {
		case <-ctx.Done():
		case <-c.due:
			c.step(ctx, false)
		case <-tidy:
			c.step(ctx, false)
		}
	}
}

// Step does all work that is due, without the pauses of the loop. Tests call it.
func (c *Cache) Step(ctx context.Context) {
	if c != nil {
		c.step(ctx, true)
	}
}

func (c *Cache) step(ctx context.Context, isForced bool) {
	c.working.Lock()
	defer c.working.Unlock()
	c.blocks.expire()
	if c.size.Load() > 0 && (isForced || time.Since(c.listed) >= reviewInterval) {
		c.listed = time.Now()
		c.removeMissing()
	}
	if c.size.Load() > 0 {
		c.shrink()
	}
	end := c.store.Dispatched()
	c.wakeAt.Store(end + c.minHorizon()/growthShare)
	horizon := c.horizon(end)
	mayCopy := c.store.Failure() == nil && end-c.position() >= horizon
	mayReview := c.size.Load() > 0 && (isForced || time.Since(c.reviewed) >= reviewInterval)
	switch {
	case !mayCopy && !mayReview:
		return
	case !isForced && time.Now().Before(c.pausedUntil):
		c.wakeAt.Store(end) // Notify repeats the step, also if the log does not grow
		return
	}
	groups, took, err := c.listGroups(ctx)
	if err != nil { // retention is paused, or reports the error
		return
	}
	began, written := time.Now(), c.writtenBytes.Load()
	if mayReview {
		c.reviewed = began
		c.removePassed(ctx, groups)
	}
	if mayCopy {
		c.copyDue(ctx, groups, end, horizon)
	}
	if c.writtenBytes.Load() == written {
		c.pausedUntil = time.Now().Add(min(idleShare*(took+time.Since(began)), maxIdlePause))
	}
}

// position returns the physical offset of the next range.
func (c *Cache) position() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return max(c.next, c.store.Log.Min())
}

// copyDue copies the ranges that lie within one span after the horizon, or before it.
func (c *Cache) copyDue(ctx context.Context, groups []*group, logEnd, horizon int64) {
	span := c.span(horizon)
	last := logEnd - horizon + span
	for from, to, ok := c.takeRange(last, span); ok && ctx.Err() == nil; from, to, ok = c.takeRange(last, span) {
		end := min(to, c.recordsEnd(from))
		if end <= from || c.isEvicted(from, end) {
			c.cursors = nil
			continue
		}
		for number, j := range c.plan(ctx, groups, from, end, span) {
			if !c.makeRoom(j.bytes, c.activity[j.groups[0]].at) {
				break
			}
			r := &run{From: from, To: end, Number: number, Groups: slices.Sorted(slices.Values(j.groups))}
			if err := c.write(ctx, r, j, horizon); err != nil && ctx.Err() == nil {
				c.warn(err)
				break
			}
		}
	}
}

// takeRange returns the next range, if that ends at or below a physical offset. It ends early with its segment.
func (c *Cache) takeRange(last, span int64) (from, to int64, ok bool) {
	size := c.store.Log.SegmentSize()
	c.mu.Lock()
	defer c.mu.Unlock()
	from = max(c.next, c.store.Log.Min())
	to = min(from+span, from-from%size+size)
	if to > min(last, c.store.Dispatched()) { // the log can have been truncated since
		return 0, 0, false
	}
	c.next = to
	return from, to, true
}

func (c *Cache) warn(err error) {
	if time.Since(c.warned) >= warnInterval {
		c.warned = time.Now()
		c.logger.Warn("cannot write the backlog cache; lagging groups read the log instead", "error", err)
	}
}
