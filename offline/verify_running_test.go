package offline_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/offline"
)

// interrupter is a context that calls a function during one of the checks for cancellation.
type interrupter struct {
	context.Context
	checksLeft atomic.Int64
	interrupt  func()
}

func (c *interrupter) Err() error {
	if c.checksLeft.Add(-1) == 0 {
		c.interrupt()
	}
	return c.Context.Err()
}

func TestVerifyAcceptsTheFirstQueueFilesThatAppearMeanwhile(t *testing.T) {
	for checks := int64(1); ; checks++ {
		s := storetest.Create(t, t.TempDir(), warmlog.Options{SegmentSize: 1 << 20, QueueFileSize: 2000, NoIndex: true})
		storetest.Append(t, s, "orders", 0, 0, 1)
		storetest.Append(t, s, "orders", 1, 0, 150) // two files
		ctx := &interrupter{Context: t.Context(), interrupt: func() { storetest.Must(t, s.Checkpoint(t.Context())) }}
		ctx.checksLeft.Store(checks)
		_, err := offline.Verify(ctx, s, nil, func(c *message.CorruptionError) {
			t.Errorf("with a checkpoint at check %d: %v", checks, c)
		})
		storetest.Must(t, err)
		if ctx.checksLeft.Load() > 0 {
			return
		}
	}
}
