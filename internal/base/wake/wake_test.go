package wake_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// A waiter that misses the last change never returns.
func TestNoChangeIsMissed(t *testing.T) {
	const changes = 20_000
	var p wake.Point
	var n atomic.Int64
	var group sync.WaitGroup
	for range 3 {
		group.Go(func() {
			for seen := int64(0); seen < changes; {
				if err := p.Wait(context.Background(), func() bool { return n.Load() > seen }); err != nil {
					t.Error(err)
					return
				}
				seen = n.Load()
			}
		})
	}
	for range changes {
		n.Add(1)
		p.Changed()
	}
	waitfor.Return(t, "all waiters to see the last change", group.Wait)
}

func TestWaitReturnsTheErrorOfItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	var p wake.Point
	if err := p.Wait(ctx, func() bool { return false }); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	if err := p.Wait(ctx, func() bool { return true }); err != nil {
		t.Error("Wait fails although its condition is true:", err)
	}
}

func BenchmarkChangedWithoutWaiters(b *testing.B) {
	var p wake.Point
	for b.Loop() {
		p.Changed()
	}
}
