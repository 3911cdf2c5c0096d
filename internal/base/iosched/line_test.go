package iosched

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// reads runs cold reads of a second each, one at a time, and records their order.
type reads struct {
	scheduler Line
	group     sync.WaitGroup
	order     []string
}

// oneAtATime runs a test in a synctest bubble with a scheduler that lets one read run.
func oneAtATime(t *testing.T, test func(t *testing.T, r *reads)) {
	synctest.Test(t, func(t *testing.T) { test(t, &reads{scheduler: Line{Limit: 1}}) })
}

// add starts a read and returns when it runs or waits.
func (r *reads) add(ctx context.Context, group, name string) {
	r.group.Go(func() {
		if r.scheduler.Acquire(ctx, group) != nil {
			return
		}
		r.order = append(r.order, name)
		time.Sleep(time.Second)
		r.scheduler.Release()
	})
	synctest.Wait()
}

func (r *reads) want(t *testing.T, want ...string) {
	t.Helper()
	if r.group.Wait(); !slices.Equal(r.order, want) {
		t.Errorf("order %v, want %v", r.order, want)
	}
	if r.scheduler.running != 0 || len(r.scheduler.waiting) != 0 {
		t.Errorf("%d reads run, %d groups wait in the end", r.scheduler.running, len(r.scheduler.waiting))
	}
}

func TestConsumerGroupsTakeTurns(t *testing.T) {
	oneAtATime(t, func(t *testing.T, r *reads) {
		for i := range 6 {
			r.add(t.Context(), "a", fmt.Sprint("a", i))
		}
		time.Sleep(1500 * time.Millisecond)
		r.add(t.Context(), "b", "b0")
		r.add(t.Context(), "b", "b1")
		r.add(t.Context(), "c", "c0")
		r.want(t, "a0", "a1", "a2", "b0", "c0", "a3", "b1", "a4", "a5")
	})
}

func TestCancelledReadsDoNotRun(t *testing.T) {
	oneAtATime(t, func(t *testing.T, r *reads) {
		brief, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		r.add(brief, "a", "a0")
		r.add(brief, "a", "a1")
		r.add(t.Context(), "a", "a2")
		r.add(brief, "b", "b0")
		r.group.Wait()
		r.add(brief, "a", "late")
		r.want(t, "a0", "a2")
	})
}

func TestColdReadsAreLimited(t *testing.T) {
	const workers, each = 32, 300
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4))
	s := Line{Limit: 3}
	var running atomic.Int32
	var group sync.WaitGroup
	for id := range workers {
		group.Go(func() {
			random := rand.New(rand.NewPCG(2, uint64(id)))
			for range each {
				ctx, cancel := context.WithTimeout(t.Context(), time.Duration(random.IntN(200))*time.Microsecond)
				if random.IntN(4) > 0 {
					ctx = t.Context()
				}
				err := s.Acquire(ctx, fmt.Sprint(random.IntN(5)))
				if err == nil {
					if n := running.Add(1); n > 3 {
						t.Errorf("%d reads run", n)
					}
					runtime.Gosched()
					running.Add(-1)
					s.Release()
				} else if !errors.Is(err, context.DeadlineExceeded) {
					t.Error(err)
				}
				cancel()
			}
		})
	}
	group.Wait()
	if s.running != 0 || len(s.waiting) != 0 {
		t.Errorf("%d reads run, %d groups wait in the end", s.running, len(s.waiting))
	}
}
