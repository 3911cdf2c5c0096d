// Package tasks runs short functions concurrently without a goroutine for each. A new goroutine has to grow its stack,
// which takes longer than a pull of new messages. The scheduler also prefers the newest goroutine, so that each answer
// would be written before the next one is ready.
//
// Invariant: while a task waits, a goroutine has been started that has not taken a task yet. So a task that blocks
// delays no other one.
package tasks

import "sync"

// Queue starts tasks in the order of their arrival. The zero value is ready for use, and an empty queue has no
// goroutine. All methods may be called concurrently.
type Queue struct {
	mu          sync.Mutex
	first, last *task // guarded by mu
	starting    bool  // a goroutine has not taken its first task yet; guarded by mu
}

type task struct {
	run  func()
	next *task
}

// Go is like the statement "go run()".
func (q *Queue) Go(run func()) {
	t := &task{run: run}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.last == nil {
		q.first = t
	} else {
		q.last.next = t
	}
	q.last = t
	q.startLocked()
}

// HasWaiting reports whether a task has not started yet.
func (q *Queue) HasWaiting() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.first != nil
}

func (q *Queue) startLocked() {
	if q.first != nil && !q.starting {
		q.starting = true
		go q.work()
	}
}

// work runs tasks until none waits.
func (q *Queue) work() {
	t := q.take(true)
	if t != nil {
		growStack(0)
	}
	for ; t != nil; t = q.take(false) {
		t.run()
	}
}

// take removes the first task, or returns nil. isNew is set for the first call of a goroutine.
func (q *Queue) take(isNew bool) *task {
	q.mu.Lock()
	defer q.mu.Unlock()
	if isNew {
		q.starting = false
	}
	t := q.first
	if t == nil {
		return nil
	}
	if q.first, t.next = t.next, nil; q.first == nil {
		q.last = nil
	}
	q.startLocked()
	return t
}

// growStack grows the stack to 8 KiB at once. That is cheap while it has no frames to adjust.
//
//go:noinline
func growStack(i int) byte {
	var frame [5 << 10]byte
	return frame[i]
}
