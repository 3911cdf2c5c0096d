package remote

import (
	"context"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
)

const (
	// A sweep waits for minWidth queues at the same time, and for one more after each, up to maxWidth. So 1,000 queues
	// take six round trips. Requests that begin together reach the source in any order. If they were many and the
	// source slow, the one that the reader needs first could be late.
	minWidth, maxWidth = 32, 512
	// sweepPause is the least time between two sweeps of a reader. If the budget is too small for the runs that follow,
	// each pull misses its records.
	sweepPause = time.Second
)

// Position is the next message of a reader in a queue.
type Position struct {
	Name
	Offset int64 // in the queue, or Beginning
}

// Beginning stands for the offset of a group that is new in a queue.
const Beginning = -1

// Prefetcher calls [Cache.Prefetch] for a position, if a pull there would need the source.
type Prefetcher func(context.Context, Position)

// Sweep prefetches for many queues at once, in the background. A reader of several queues calls it when one of them has
// missed its records, because each other one would wait for a round trip, too. BenchmarkFetch measures the benefit.
//
// key identifies the reader, such as by its first queue. Sweep does nothing during that reader's last sweep, or shortly
// after it. Otherwise it calls list before it returns, for the positions in the order in which they will be read.
func (c *Cache) Sweep(key Name, prefetch Prefetcher, list func() []Position) {
	if c == nil || c.isSweeping(key) {
		return
	}
	positions := list()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || c.sweeps[key] != nil {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	c.sweeps[key] = cancel
	c.loads.Go(func() {
		defer c.endSweep(key)
		c.prefetchAll(ctx, prefetch, positions)
		wake.Pause(ctx, sweepPause)
	})
}

// Abandon ends the sweep of a reader that has stopped, and its open requests in the queues of the key's group and topic
// that reads selects. The next reader would otherwise wait in line behind a request for each queue.
func (c *Cache) Abandon(key Name, reads func(queue int32) bool) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if cancel := c.sweeps[key]; cancel != nil {
		cancel()
	}
	for name, r := range c.readers {
		if name.Group != key.Group || name.Topic != key.Topic || !reads(name.QueueID) {
			continue
		}
		for _, run := range slices.Clone(r.runs) {
			if !run.isDone() {
				c.remove(run, context.Canceled)
			}
		}
	}
}

func (c *Cache) isSweeping(key Name) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sweeps[key] != nil
}

func (c *Cache) endSweep(key Name) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sweeps[key]()
	delete(c.sweeps, key)
}

// prefetchAll prefetches for positions in their order, and returns when all are done or ctx has ended.
func (c *Cache) prefetchAll(ctx context.Context, prefetch Prefetcher, positions []Position) {
	c.expect(len(positions))
	defer c.expect(-len(positions))
	done := make(chan struct{}, maxWidth)
	running, width := 0, minWidth
	for i := 0; i < len(positions) && ctx.Err() == nil; i++ {
		if running == width {
			<-done
			running, width = running-1, min(width+1, maxWidth)
		}
		running++
		go func() {
			prefetch(ctx, positions[i])
			done <- struct{}{}
		}()
	}
	for range running {
		<-done
	}
}

// expect changes the number of queues that are about to share the budget.
func (c *Cache) expect(queues int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.swept += queues
}
