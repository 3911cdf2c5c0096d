package calls

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/warmlog/warmlog/internal/base/tasks"
	"github.com/warmlog/warmlog/internal/base/wake"
)

// callbacks calls back in the order of the calls, one at a time. It has a goroutine only while a callback is due.
type callbacks struct {
	waiting atomic.Int64           // calls whose callbacks have not begun
	runner  atomic.Pointer[string] // the ID of the goroutine, or nil
	changed wake.Point             // a callback has begun, or the goroutine has ended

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
		one.callback()
	}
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
