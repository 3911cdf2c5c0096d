package backlog

import (
	"context"
	"sync"
	"testing"
)

// crew is a set of goroutines that run until they are stopped. An error before that fails the test.
type crew struct {
	t       testing.TB
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func newCrew(t testing.TB) *crew {
	c := &crew{t: t}
	c.ctx, c.cancel = context.WithCancel(t.Context())
	return c
}

func (c *crew) start(work func(context.Context) error) {
	c.running.Go(func() {
		if err := work(c.ctx); err != nil && c.ctx.Err() == nil {
			c.t.Error(err)
		}
	})
}

func (c *crew) stop() {
	c.cancel()
	c.running.Wait()
}
