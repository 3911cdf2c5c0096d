package remote

import (
	"context"
	"errors"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/generation"
)

// prefetchTime is the longest wait of a prefetch. While a source is absent, each waiting queue causes a little work in
// this interval. It is shorter than crowdedIdleTime, so that the run of such a queue stays in the cache.
const prefetchTime = time.Second

// Prefetch requests the run for a later [Cache.Read], if the budget has room for it. It returns the run once that has
// arrived, and nil after about a second. Do not call [Cache.Leave] for it.
//
// For expired messages it takes that second also if it has requested nothing, or if the request has failed. So a caller
// that repeats it does not spin.
func (c *Cache) Prefetch(ctx context.Context, w *Want) *Run {
	floor, g, ok := c.store.Floor(ctx, w.Topic, w.QueueID)
	if !ok {
		return nil
	}
	isExpired, began, answers := w.Physical == Expired, time.Now(), c.answers.Load()
	switch run := c.enterEarly(ctx, w, floor, g); {
	case run == nil:
	case !await(ctx, run, prefetchTime):
		if isExpired && ctx.Err() == nil {
			c.suspect(run, answers)
		}
	case run.err == nil:
		return run
	case errors.Is(run.err, ErrNoCopy):
		return nil
	}
	if isExpired {
		wake.Pause(ctx, prefetchTime-time.Since(began))
	}
	return nil
}

// enterEarly is [Cache.enter] for a prefetch. It returns nil if the run has no room, if the reader has gone past it, or
// if ctx has ended.
func (c *Cache) enterEarly(ctx context.Context, w *Want, floor int64, g *generation.Generation) *Run {
	c.mu.Lock()
	defer c.mu.Unlock()
	if ctx.Err() != nil { // Abandon ends a sweep under the lock, so no request of that sweep can begin after it
		return nil
	}
	run := c.find(w, floor, g)
	if run == nil {
		r := c.readers[w.Name]
		isPassed := r != nil && w.Offset < r.reached && !w.FirstOnly
		if c.closed || isPassed {
			return nil
		}
		if run = c.newRun(w, floor, g, sweptBytes); !c.park(run) {
			return nil
		}
		c.start(run)
	}
	run.isSequential = run.isSequential || !w.FirstOnly
	return run
}

// park reports whether a new run may stay in the cache while no reader waits for it, and marks it if so. A quarter of
// the budget is left for the runs that follow. The caller holds mu.
func (c *Cache) park(run *Run) bool {
	if r := c.readers[run.request.Name]; r != nil && time.Now().Before(r.restsUntil) {
		return false
	}
	run.isParked = c.memory == 0 || c.memory+int64(run.request.MaxBytes) <= c.budget/4*3
	c.lacksRoom = c.lacksRoom || !run.isParked
	return run.isParked
}
