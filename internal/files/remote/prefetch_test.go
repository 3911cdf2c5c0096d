package remote_test

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// impatient returns the want of an impatient reader for an expired message.
func impatient(queue int32, offset int64) *remote.Want {
	w := want("billing", offset, remote.Expired)
	w.QueueID, w.Impatient = queue, true
	return w
}

// positions lists the first messages of some queues.
func positions(queues int32) func() []remote.Position {
	return func() (all []remote.Position) {
		for queue := range queues {
			all = append(all, remote.Position{Name: impatient(queue, 0).Name})
		}
		return all
	}
}

// prefetcher prefetches expired messages.
func prefetcher(c *remote.Cache) remote.Prefetcher {
	return func(ctx context.Context, p remote.Position) { c.Prefetch(ctx, impatient(p.QueueID, p.Offset)) }
}

// expired is a world whose log has none of the messages.
type expired struct{ *world }

func (e expired) Bounds() (low, high int64) { return e.logMax, e.logMax }

// newHistoryCache returns a cache that requests expired messages ahead.
func newHistoryCache(t *testing.T, w *world) *remote.Cache {
	w.logMax = messages * stride
	c := remote.New(expired{w}, slog.New(slog.DiscardHandler))
	c.SetSource(w)
	c.SetBudget(budget)
	t.Cleanup(c.Close)
	return c
}

// faulty is a world that answers only the requests which a function does not fail.
type faulty struct {
	*world
	fail func(context.Context, *remote.Request) error
}

func (f faulty) Fetch(ctx context.Context, r *remote.Request) (remote.Answer, error) {
	if err := f.fail(ctx, r); err != nil {
		return remote.Answer{}, err
	}
	return f.world.Fetch(ctx, r)
}

func hang(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestSweptQueuesWaitOnlyAtTheirStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const queues, trip = 1000, 60 * time.Millisecond
		w := &world{delay: trip}
		c, offsets := newHistoryCache(t, w), make([]int64, queues)
		c.SetBudget(queues * 64 << 10)
		c.Sweep(remote.Name{}, prefetcher(c), positions(queues))
		began := time.Now()
		for range 2 {
			for queue := range int32(queues) {
				wanted := impatient(queue, offsets[queue])
				wanted.Impatient = false
				run, err := c.Read(t.Context(), wanted)
				storetest.Must(t, err)
				if offsets[queue] = run.Next; wanted.Missed && queue > 0 {
					t.Fatalf("queue %d misses its run", queue)
				}
				c.Leave(t.Context(), run, *impatient(queue, run.Next), true)
				synctest.Wait()
			}
		}
		if trips := time.Since(began) / trip; trips > 8 {
			t.Errorf("two rounds take %d round trips", trips)
		}
	})
}

func TestSweepStaysWithinTheBudgetAndIsNotRepeatedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCache(t, &world{})
		c.Sweep(remote.Name{}, prefetcher(c), positions(1000))
		synctest.Wait()
		if memory := c.Stats().Memory; memory < budget/4 || memory > budget*8/10 {
			t.Errorf("the runs take %d bytes", memory)
		}
		c.Sweep(remote.Name{}, prefetcher(c), func() []remote.Position {
			t.Error("a second sweep begins")
			return nil
		})
	})
}

// Another source goes on answering, so the cache cannot conclude that all requests will be late.
func TestImpatientReaderWaitsOnceForASourceThatHasLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const queues = 20
		w := &world{}
		c, offsets := newHistoryCache(t, w), make([]int64, queues)
		c.SetSource(faulty{w, func(ctx context.Context, r *remote.Request) error {
			if r.Group == "billing" && r.Offset > 0 {
				return hang(ctx)
			}
			return nil
		}})
		for queue := range int32(queues) {
			c.Prefetch(t.Context(), impatient(queue, 0))
			run, err := c.Read(t.Context(), impatient(queue, 0))
			storetest.Must(t, err)
			offsets[queue] = run.Next
			c.Leave(t.Context(), run, *impatient(queue, run.Next), true)
		}
		began := time.Now()
		for queue := range int32(queues) {
			if _, err := c.Read(t.Context(), impatient(queue, offsets[queue])); err == nil {
				t.Fatal("the absent source has answered")
			}
			step(t, c, "other", int64(queue)*500)
		}
		if took := time.Since(began); took > remote.Patience {
			t.Errorf("the round takes %v", took)
		}
	})
}

func TestWaitingReadersDoNotSpinOnASourceThatFailsAtOnce(t *testing.T) {
	first := impatient(0, 0)
	first.FirstOnly = true
	for name, wanted := range map[string]*remote.Want{"message": impatient(0, 0), "beginning": first} {
		inBubble := func(t *testing.T) {
			w := &world{}
			c := newCache(t, w)
			var requests atomic.Int64
			c.SetSource(faulty{w, func(context.Context, *remote.Request) error {
				requests.Add(1)
				return errors.New("no connection")
			}})
			for began := time.Now(); time.Since(began) < 10*time.Second && requests.Load() < 100; {
				if _, _ = c.Read(t.Context(), wanted); !wanted.FirstOnly {
					c.Prefetch(t.Context(), wanted)
				}
			}
			if requests.Load() > 20 {
				t.Errorf("%d requests", requests.Load())
			}
		}
		t.Run(name, func(t *testing.T) { synctest.Test(t, inBubble) })
	}
}

func TestRequestsToAnAbsentSourceMakeRoomForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const served = 1
		w := &world{}
		c := newCache(t, w)
		c.SetBudget(1)
		c.SetSource(faulty{w, func(ctx context.Context, r *remote.Request) error {
			if r.QueueID != served {
				return hang(ctx)
			}
			return nil
		}})
		for began := time.Now(); time.Since(began) < time.Minute; {
			c.Prefetch(t.Context(), impatient(0, 0))
			if c.Prefetch(t.Context(), impatient(served, 0)) != nil {
				return
			}
		}
		t.Error("the second queue gets no room")
	})
}
