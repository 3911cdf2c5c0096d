package replication

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/positions"
)

// waiters are the appends that wait for slaves, from the time when a master accepts messages until it stops. The log is
// not truncated in that time, so a physical offset names one record.
//
// A confirmation wakes only the appends that it covers, and all appends share one timer. With a wake-up of all for each
// acknowledgement and a timer for each append, waiting took a fifth of the processor time.
//
// At a Flushed master they also wait for the [committer]. The timeout is that of the slaves, so it begins after the
// sync.
type waiters struct {
	timeout time.Duration
	// upTo is the physical offset up to which the log is confirmed and visible. It is stored with mu held.
	upTo  atomic.Int64
	spare sync.Pool // of *waiter
	// unreplaced is a time at which no other master had begun: see question.go. It is stored with master.mu held.
	unreplaced atomic.Int64
	// lastHistory has the epochs with which the master has stopped. It is nil until then.
	lastHistory atomic.Pointer[positions.History]

	landed chan struct{} // signalled when upTo has risen
	lag    average       // from the sync of a group to its confirmation; added to with mu held

	resuming atomic.Int32 // released appends whose goroutines have not run yet
	resumed  wake.Point   // resuming has fallen to a multiple of gatherStep

	mu      sync.Mutex
	list    []*waiter   // guarded by mu
	durable int64       // the timeout runs for the appends up to this physical offset; guarded by mu
	timer   *time.Timer // runs expire at the first deadline or earlier; nil: no timer is set. Guarded by mu.
	closed  bool        // guarded by mu
}

// waiter is one append. The goroutine that removes it from the list sends its result.
type waiter struct {
	end    int64 // physical offset
	since  int64 // clock time at which its timeout has begun; valid if end is durable
	result chan error
}

// newWaiters returns waiters whose timeouts begin at once, or with isFlushed at setDurable.
func newWaiters(timeout time.Duration, isFlushed bool) *waiters {
	ws := &waiters{timeout: timeout, durable: never, landed: make(chan struct{}, 1)}
	if isFlushed {
		ws.durable = 0
	}
	ws.upTo.Store(-1)
	ws.spare.New = func() any { return &waiter{result: make(chan error, 1)} }
	return ws
}

// wait returns when the log is confirmed up to a physical offset. It fails with the error of ctx, after the timeout
// with context.DeadlineExceeded, and with ErrClosed.
func (ws *waiters) wait(ctx context.Context, end int64) (err error) {
	if ws.upTo.Load() >= end {
		return nil
	}
	w := ws.spare.Get().(*waiter)
	defer ws.spare.Put(w)
	w.end = end
	ws.add(w)
	select {
	case err = <-w.result:
	case <-ctx.Done():
		ws.cancel(w, ctx.Err())
		err = <-w.result
	}
	ws.resume()
	return err
}

// add adds a waiter to the list, unless its result is known.
func (ws *waiters) add(w *waiter) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	switch {
	case ws.upTo.Load() >= w.end:
		ws.release(w, nil)
	case ws.closed:
		ws.release(w, ErrClosed)
	default:
		if ws.list = append(ws.list, w); w.end <= ws.durable {
			ws.startTimeoutLocked(w, clock())
		}
	}
}

func (ws *waiters) startTimeoutLocked(w *waiter, now int64) {
	if w.since = now; ws.timer == nil {
		ws.timer = time.AfterFunc(ws.timeout, ws.expire)
	}
}

// setDurable starts the timeouts of the appends that a sync up to a physical offset has covered.
func (ws *waiters) setDurable(end int64) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	now := clock()
	for _, w := range ws.list {
		if ws.durable < w.end && w.end <= end {
			ws.startTimeoutLocked(w, now)
		}
	}
	ws.durable = end
}

// fail gives an error to the appends that end above a physical offset.
func (ws *waiters) fail(above int64, err error) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.releaseLocked(err, func(w *waiter) bool { return w.end > above })
}

// release gives a waiter that is not in the list its result.
func (ws *waiters) release(w *waiter, result error) {
	ws.resuming.Add(1)
	w.result <- result
}

// releaseLocked removes the waiters that match from the list, and gives them a result.
func (ws *waiters) releaseLocked(result error, matches func(*waiter) bool) {
	ws.list = slices.DeleteFunc(ws.list, func(w *waiter) bool {
		if !matches(w) {
			return false
		}
		ws.release(w, result)
		return true
	})
}

// confirm sets upTo, and releases the appends that end there or below. With a lease it can fall, when a master that was
// alone needs a slave again.
func (ws *waiters) confirm(upTo int64) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if ws.upTo.Load() >= upTo {
		ws.upTo.Store(upTo)
		return
	}
	if len(ws.list) > 0 && ws.list[0].end <= min(upTo, ws.durable) {
		ws.lag.add(time.Duration(clock() - ws.list[0].since))
	}
	ws.resuming.Add(1) // so that gather does not return before the first release
	ws.upTo.Store(upTo)
	ws.releaseLocked(nil, func(w *waiter) bool { return w.end <= upTo })
	ws.resume()
	signal(ws.landed)
}

// cancel gives a waiter an error, unless it has its result.
func (ws *waiters) cancel(w *waiter, err error) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if i := slices.Index(ws.list, w); i >= 0 {
		ws.list = slices.Delete(ws.list, i, i+1)
		ws.release(w, err)
	}
}

// expire releases the appends whose deadline has passed, and sets the timer for the next one.
func (ws *waiters) expire() {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	now := clock()
	next := ws.timeout
	ws.releaseLocked(context.DeadlineExceeded, func(w *waiter) bool {
		left := ws.timeout - time.Duration(now-w.since)
		if w.end <= ws.durable && left > 0 {
			next = min(next, left)
		}
		return w.end <= ws.durable && left <= 0
	})
	ws.timer = nil
	if len(ws.list) > 0 {
		ws.timer = time.AfterFunc(next, ws.expire)
	}
}

// close ends all waits for records that are not confirmed, now and later.
func (ws *waiters) close() {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.closed = true
	ws.releaseLocked(ErrClosed, func(*waiter) bool { return true })
	if ws.timer != nil {
		ws.timer.Stop()
	}
}

func (ws *waiters) isClosed() bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return ws.closed
}

// gatherStep is the number of resumed appends after which gather looks again.
const gatherStep = 16

// resume records that the goroutine of a released append runs.
func (ws *waiters) resume() {
	if ws.resuming.Add(-1)%gatherStep == 0 {
		ws.resumed.Changed()
	}
}

// gather waits until the goroutines of all released appends have run, or enough returns true. Most callers append again
// at once. Without the wait, the first of them would leave in a group of its own, and the others would wait for its
// exchange. If ctx ends, the next step of the stream fails.
func (ws *waiters) gather(ctx context.Context, enough func() bool) {
	_ = ws.resumed.Wait(ctx, func() bool { return ws.resuming.Load() == 0 || enough() })
}
