package bench

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/backlog"
)

// spread returns the readers of 32 groups, each with its own part of the log. With smallMemory the budget is 512 KiB
// for each group.
func spread(l *backlog.Log) (readers []backlog.Reader) {
	groups := scaled[int64](32)
	for i := range groups {
		readers = append(readers, l.Part(fmt.Sprint("part-", i), i, groups)...)
	}
	return readers
}

// figuresWithWait adds the longest pull, which shows whether a reader was blocked.
func figuresWithWait(r backlog.Result, floor float64) backlog.Figures {
	f := figures(r, floor)
	f["max-pull-ms"] = r.LongestPull.Seconds() * 1e3
	return f
}

func farApart(c *catchUp) {
	l := c.write()
	backlog.ReportMedians(c.B, func() backlog.Figures {
		r := c.replayCold(l, spread(l), 1)
		return figuresWithWait(r, c.scanRate(l))
	})
}

func besideSlow(c *catchUp)    { c.beside(200 * time.Millisecond) }
func besideStopped(c *catchUp) { c.beside(time.Hour) }

// beside replays all queues for one group while other groups pause between their pulls. The floor is that group alone.
func (c *catchUp) beside(pause time.Duration) {
	l := c.write()
	backlog.ReportMedians(c.B, func() backlog.Figures {
		var r backlog.Result
		l.Cold(c, func(store *warmlog.Store) {
			stop := c.startSlow(store, spread(l), pause)
			defer stop()
			r = c.replay(store, l.Readers("group"), 1)
		})
		alone := c.replayCold(l, l.Readers("group"), 1)
		return figuresWithWait(r, alone.Rate())
	})
}

// startSlow returns when each reader has made four pulls, so that the store reads ahead for it. From then on the
// readers hold each batch for a pause. Their pulls are evenly distributed over time.
func (c *catchUp) startSlow(store *warmlog.Store, readers []backlog.Reader, pause time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(c.Context())
	var started, running sync.WaitGroup
	started.Add(len(readers))
	for i, r := range readers {
		running.Go(func() {
			var batch getmessage.Batch
			defer batch.Release()
			var err error
			for n := 0; n < 4 && err == nil; n++ {
				err = r.Next(store, &batch)
			}
			started.Done()
			wait := pause * time.Duration(i+1) / time.Duration(len(readers))
			for err == nil && r.Offset < r.End && sleep(ctx, wait) {
				err = r.Next(store, &batch)
				wait = pause
			}
			if err != nil {
				c.Error(err)
			}
		})
	}
	started.Wait()
	return func() {
		cancel()
		running.Wait()
	}
}

// sleep returns false if the context ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
