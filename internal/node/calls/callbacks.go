package calls

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/base/tasks"
	"github.com/warmlog/warmlog/internal/base/wake"
)

// callbacks calls back in the order of the calls, one at a time. It has a goroutine only while a callback is due.
type callbacks struct {
	waiting atomic.Int64           // calls whose callbacks have not begun
	runner  atomic.Pointer[string] // the ID of the goroutine, or nil
	changed wake.Point             // a callback has begun or returned, or the goroutine has ended

	// halting counts the calls that have halted a queue, until their callbacks have returned. begun and returned are
	// the numbers of the last such calls whose callbacks have got that far.
	halting         atomic.Int64
	begun, returned atomic.Uint64

	mu        sync.Mutex
	queue     []*call // guarded by mu
	isRunning bool    // guarded by mu
}

func (q *callbacks) add(one *call) {
	q.waiting.Add(1)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.queue = append(q.queue, one)
}

// wake is called when a call in the queue is done.
func (q *callbacks) wake() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.isRunning && len(q.queue) > 0 && q.queue[0].isDone.Load() {
		q.isRunning = true
		go q.run()
	}
}

func (q *callbacks) run() {
	q.runner.Store(new(tasks.GoroutineID()))
	defer q.changed.Changed()
	for one := q.next(); one != nil; one = q.next() {
		q.waiting.Add(-1)
		q.changed.Changed()
		if !one.halts {
			one.callback()
			continue
		}
		q.begun.Store(one.number)
		one.callback()
		q.returned.Store(one.number)
		q.halting.Add(-1)
		q.changed.Changed()
	}
}

// maxTelling limits the wait of a call for the callback of a refusal.
const maxTelling = 100 * time.Millisecond

// told returns the number of the last call with a halt that the caller can know of.
//
// If that callback is still running, it may have told the caller, which now repeats the call. Or it waits for a lock
// that the caller holds while it sends its next message, which would leave a gap. Only the first kind returns soon.
func (q *callbacks) told() uint64 {
	returned, begun := q.returned.Load(), q.begun.Load()
	if begun == returned || q.isCaller() {
		return begun
	}
	ctx, cancel := context.WithTimeout(context.Background(), maxTelling)
	defer cancel()
	if q.changed.Wait(ctx, func() bool { return q.returned.Load() >= begun }) != nil {
		return begun - 1
	}
	return begun
}

// next returns the call whose callback is due. If there is none, the goroutine must end.
func (q *callbacks) next() (one *call) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.queue) == 0 || !q.queue[0].isDone.Load() {
		q.runner.Store(nil)
		q.isRunning = false
		return nil
	}
	one, q.queue[0], q.queue = q.queue[0], nil, q.queue[1:]
	return one
}

// isCaller reports whether a callback is the caller. That takes microseconds while one runs.
func (q *callbacks) isCaller() bool {
	id := q.runner.Load()
	return id != nil && *id == tasks.GoroutineID()
}

// awaitRoom waits until fewer callbacks than a limit wait. A callback does not, because it would wait for itself.
func (q *callbacks) awaitRoom(ctx context.Context, limit int64) error {
	hasRoom := func() bool { return q.waiting.Load() < limit }
	if hasRoom() || q.isCaller() {
		return nil
	}
	return q.changed.Wait(ctx, hasRoom)
}

// wait waits until all callbacks have returned.
func (q *callbacks) wait() {
	_ = q.changed.Wait(context.Background(), func() bool { // the context does not end
		q.mu.Lock()
		defer q.mu.Unlock()
		return !q.isRunning && len(q.queue) == 0
	})
}
