package store_test

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// maxAsyncCalls is the number of calls of PutAsync that a store has room for.
const maxAsyncCalls = 1 << 16

type putResult struct {
	call   int
	placed []warmlog.Appended
	err    error
}

// putPipeline calls PutAsync, and checks the order of the callbacks.
type putPipeline struct {
	t            *testing.T
	s            *warmlog.Store
	results      chan putResult
	calls, taken int
}

func newPutPipeline(t *testing.T, s *warmlog.Store) *putPipeline {
	return &putPipeline{t: t, s: s, results: make(chan putResult, 1000)}
}

func (p *putPipeline) put(o warmlog.PutOptions, ms ...*message.Message) (accepted bool) {
	call := p.calls
	p.calls++
	done := func(placed []warmlog.Appended, err error) { p.results <- putResult{call, placed, err} }
	return p.s.PutAsync(p.t.Context(), o, done, ms...)
}

// next checks that the next callback has an error, and places at some offsets.
func (p *putPipeline) next(want error, offsets ...int64) []warmlog.Appended {
	p.t.Helper()
	r := waitfor.Receive(p.t, "a callback", p.results)
	if r.call != p.taken || !errors.Is(r.err, want) || len(r.placed) != len(offsets) {
		p.t.Fatalf("callback %d: %+v, want %v at %v", p.taken, r, want, offsets)
	}
	for i, at := range r.placed {
		if at.QueueOffset != offsets[i] {
			p.t.Errorf("callback %d: %+v, want the offsets %v", p.taken, r, offsets)
		}
	}
	p.taken++
	return r.placed
}

// holdReplica gives a store a replica that confirms nothing until release is called.
func holdReplica(t *testing.T, s *warmlog.Store) (release func()) {
	confirmed := make(chan struct{})
	parts.Of(s).SetReplicas(func() error { return nil }, func(ctx context.Context, _ int64) (int, error) {
		select {
		case <-confirmed:
			return 1, nil
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}, nil)
	release = sync.OnceFunc(func() { close(confirmed) })
	t.Cleanup(release)
	return release
}

// holdCallbacks blocks a callback until release is called. The callback then calls resume.
func holdCallbacks(t *testing.T, s *warmlog.Store, resume func()) (release func()) {
	released := make(chan struct{})
	s.PutAsync(t.Context(), warmlog.PutOptions{}, func([]warmlog.Appended, error) {
		<-released
		resume()
	})
	synctest.Wait()
	release = sync.OnceFunc(func() { close(released) })
	t.Cleanup(release)
	return release
}

func anOrder() *message.Message { return &message.Message{Topic: "orders", Body: []byte("x")} }

var bothDurabilities = map[string]warmlog.Durability{"written": warmlog.Written, "flushed": warmlog.Flushed}

func TestPutAsyncHasTheOptionsAndOrderOfPut(t *testing.T) {
	bubble.Each(t, bothDurabilities, func(t *testing.T, d warmlog.Durability) {
		window := warmlog.Deduplication{Window: time.Hour, MaxBytes: 64 << 10}
		for _, hasReplica := range []bool{false, true} {
			s := storetest.Create(t, t.TempDir(), warmlog.Options{Durability: d, Deduplication: window})
			p, m, replicas, release := newPutPipeline(t, s), anOrder(), 0, func() {}
			if hasReplica {
				replicas, release = 1, holdReplica(t, s)
			}
			p.put(warmlog.PutOptions{UniqueKey: "batch"}, m, m)
			p.put(warmlog.PutOptions{UniqueKey: "batch"}, m)
			p.put(warmlog.PutOptions{}, m, &message.Message{})
			p.put(warmlog.PutOptions{ExpectedEnd: new(int64(2))}, m)
			p.put(warmlog.PutOptions{ExpectedEnd: new(int64(2))}, m)
			p.put(warmlog.PutOptions{})
			p.put(warmlog.PutOptions{Durability: warmlog.Flushed}, m)
			if synctest.Wait(); hasReplica && len(p.results) > 0 {
				t.Errorf("before the replica has confirmed the first call: %+v", <-p.results)
			}
			release()
			p.next(nil, 0, 1)
			if at := p.next(nil, 0, 1)[1]; !at.Duplicate || at.Replicas != replicas {
				t.Errorf("the duplicate: %+v", at)
			}
			p.next(warmlog.ErrInvalid)
			p.next(nil, 2)
			p.next(warmlog.ErrConflict)
			p.next(nil)
			if at := p.next(nil, 3)[0]; parts.Of(s).Ends().Durable <= at.PhysicalOffset || at.Replicas != replicas {
				t.Errorf("the flushed message: %+v in %+v", at, parts.Of(s).Ends())
			}
			must(t, s.Close())
		}
	})
}

func TestPipelineLearnsOfARefusalBeforeItsNextCall(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		s := storetest.Create(t, t.TempDir(), warmlog.Options{})
		p := newPutPipeline(t, s)
		at := func(end int64) bool { return p.put(warmlog.PutOptions{ExpectedEnd: &end}, anOrder()) }
		first := at(0)
		_, err := s.Append(t.Context(), anOrder()) // fills the gap that the second call leaves
		must(t, err)
		if second, third := at(1), at(2); !first || second || !third {
			t.Errorf("accepted: %v, %v, %v", first, second, third)
		}
		p.next(nil, 0)
		p.next(warmlog.ErrConflict)
		p.next(nil, 2)
	})
}

func TestPutAsyncWaitsForRoom(t *testing.T) {
	type row struct {
		hold       func(*testing.T, *warmlog.Store) (release func())
		body, room int
	}
	slowCallback := func(t *testing.T, s *warmlog.Store) func() { return holdCallbacks(t, s, func() {}) }
	rows := map[string]row{
		"bytes at a silent replica":    {holdReplica, 1 << 20, 64},
		"calls behind a slow callback": {slowCallback, 0, maxAsyncCalls},
	}
	bubble.Each(t, rows, func(t *testing.T, r row) {
		s := storetest.Create(t, t.TempDir(), warmlog.Options{SegmentSize: 8 << 20})
		release := r.hold(t, s)
		var stored, refused atomic.Int64
		put := func(ctx context.Context) bool {
			return s.PutAsync(ctx, warmlog.PutOptions{}, func(_ []warmlog.Appended, err error) {
				if err == nil {
					stored.Add(1)
				} else if errors.Is(err, context.DeadlineExceeded) && stored.Load() == int64(r.room) {
					refused.Add(1)
				}
			}, &message.Message{Topic: "orders", Body: make([]byte, r.body)})
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		accepted := 0
		for accepted <= r.room && put(ctx) {
			accepted++
		}
		if accepted != r.room || ctx.Err() == nil {
			t.Fatalf("%d calls are accepted, and the context has %v", accepted, ctx.Err())
		}
		waiting := bubble.Waiting(t, func() bool { return put(t.Context()) })
		release()
		waitfor.Receive(t, "the call that has waited", waiting)
		must(t, s.Close())
		if stored.Load() != int64(r.room)+1 || refused.Load() != 1 {
			t.Errorf("%d calls are stored, and %d refused in their turn", stored.Load(), refused.Load())
		}
	})
}

func TestRefusalsOfPutAsyncAreBounded(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		s := storetest.Create(t, t.TempDir(), warmlog.Options{})
		p := newPutPipeline(t, s)
		release := holdCallbacks(t, s, func() { p.put(warmlog.PutOptions{}, anOrder()) })
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		put := func() bool { return s.PutAsync(ended, warmlog.PutOptions{}, nil) }
		for range 2*maxAsyncCalls - 1 {
			put()
		}
		waiting := bubble.Waiting(t, func() bool {
			first := put()
			return first || put()
		})
		release()
		waitfor.Receive(t, "the last refusal", waiting)
		p.next(warmlog.ErrBusy)
	})
}

func TestPutAsyncNeedsNoGoroutineForEachCall(t *testing.T) {
	bubble.RunAlone(t, func(t *testing.T) {
		s := storetest.Create(t, t.TempDir(), warmlog.Options{})
		release, before := holdReplica(t, s), runtime.NumGoroutine()
		defer release()
		for range 1000 {
			s.PutAsync(t.Context(), warmlog.PutOptions{}, nil, anOrder())
			s.PutAsync(t.Context(), warmlog.PutOptions{}, nil, &message.Message{})
		}
		time.Sleep(time.Second)
		if more := runtime.NumGoroutine() - before; more > 20 {
			t.Errorf("%d more goroutines", more)
		}
	})
}

func TestCallbackMayCallAStoreWithoutRoom(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		s := storetest.Create(t, t.TempDir(), warmlog.Options{})
		p, closed := newPutPipeline(t, s), make(chan error, 1)
		release := holdCallbacks(t, s, func() {
			p.put(warmlog.PutOptions{}, anOrder())
			if err := s.Sync(t.Context()); err != nil {
				t.Error(err)
			}
			err := s.Close()
			p.put(warmlog.PutOptions{}, anOrder())
			closed <- err
		})
		for range maxAsyncCalls {
			s.PutAsync(t.Context(), warmlog.PutOptions{}, nil)
		}
		release()
		if waitfor.Receive(t, "Close", closed) == nil {
			t.Error("Close reports that it has waited for its own caller")
		}
		p.next(nil, 0)
		p.next(warmlog.ErrClosed)
		next := storetest.Create(t, s.Dir(), warmlog.Options{LockWait: time.Hour})
		if end, err := next.QueueEnd(t.Context(), "orders", 0); end != 1 || err != nil {
			t.Errorf("after the close in the background, the queue ends at %d: %v", end, err)
		}
	})
}

func TestCloseCompletesTheCallsOfPutAsyncInOrder(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		s := storetest.Create(t, t.TempDir(), warmlog.Options{})
		p, release := newPutPipeline(t, s), holdReplica(t, s)
		p.put(warmlog.PutOptions{}, anOrder())
		closed := bubble.Waiting(t, s.Close)
		p.put(warmlog.PutOptions{}, anOrder())
		release()
		must(t, waitfor.Receive(t, "Close", closed))
		if len(p.results) != 2 {
			t.Errorf("Close has returned after %d callbacks", len(p.results))
		}
		p.put(warmlog.PutOptions{}, anOrder())
		p.next(nil, 0)
		p.next(warmlog.ErrClosed)
		p.next(warmlog.ErrClosed)

		p = newPutPipeline(t, storetest.Open(t, s.Dir(), warmlog.Options{}))
		p.put(warmlog.PutOptions{}, anOrder())
		p.next(warmlog.ErrReadOnly)
		if closed, readOnly := s.Sync(t.Context()), p.s.Sync(t.Context()); !errors.Is(closed, warmlog.ErrClosed) ||
			!errors.Is(readOnly, warmlog.ErrReadOnly) {
			t.Errorf("Sync: %v, %v", closed, readOnly)
		}
	})
}

func TestSyncGivesBufferedPutsTheDurabilityOfTheStore(t *testing.T) {
	bubble.Each(t, bothDurabilities, func(t *testing.T, d warmlog.Durability) {
		s := storetest.Create(t, t.TempDir(), warmlog.Options{Durability: d})
		must(t, s.Sync(t.Context()))
		defer holdCallbacks(t, s, func() {})() // so that only Sync writes the buffer
		s.PutAsync(t.Context(), warmlog.PutOptions{}, nil, anOrder())
		must(t, s.Sync(t.Context()))
		if e := parts.Of(s).Ends(); e.Visible == 0 || (e.Durable == e.Visible) != (d == warmlog.Flushed) {
			t.Errorf("after Sync: %+v", e)
		}
	})
}
