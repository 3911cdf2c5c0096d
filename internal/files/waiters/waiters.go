// Package waiters holds long polls: pulls that wait for a message.
//
// No wake-up is lost, because both sides write before they read:
//
//	dispatch    moves the queue's bounds, then calls Visible, which looks for waiters
//	Register    adds the waiter, then compares its offset with the queue's bounds
//
// No other lock is taken while Waiters.mu is held. Filter.MatchEntry is called with it held, and with the locks of the
// caller of [Waiters.Visible]. Callbacks of waiters, and all methods of a queue, are called without it.
package waiters

import (
	"container/heap"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/tasks"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
)

// Waiters are the long polls of a store. Make them with [New]. The code that
// makes messages visible calls Visible for each of them, and Wake when a queue changes in another way.
// All methods may be called concurrently.
//
// A waiter takes about 200 bytes and has no goroutine. All deadlines share one timer, because a timer
// for each waiter doubles the time of a registration.
type Waiters struct {
	// OnRegister, if not nil, is called for each new waiter. A store that has to poll for new messages needs to do
	// so only while there are waiters. Set it before the first Register.
	OnRegister func()

	find func(topic string, queueID int32) getmessage.Queue
	role func() getmessage.Role

	// count is the number of waiters. No wake-up is lost: Visible loads count after it has changed the
	// queue's bounds, and Register increments it before it reads the bounds.
	count atomic.Int64
	calls sync.WaitGroup // tasks that run callbacks
	tasks tasks.Queue

	mu        sync.Mutex // guards the fields below and all waiters
	queues    map[queueName]*waitList
	spare     *waitList   // the last one removed, to be reused: it saves two allocations for each waiter
	deadlines byDeadline  // includes some waiters that were woken or cancelled
	timer     *time.Timer // runs expire at the earliest of deadlines
	closed    bool
}

// queueName identifies a queue, which may not exist yet.
type queueName struct {
	topic string
	id    int32
}

// waitList has the waiters of one queue. A list without waiters is removed.
type waitList struct {
	name    queueName
	waiters []*waiter
}

type waiter struct {
	fn        func(getmessage.Woken) // nil after it was called or cancelled
	filter    getmessage.Filter
	requested int64 // offset
	offset    int64 // the filter rejects all messages from requested up to this one
	deadline  time.Time
	state     waitState
	list      *waitList
	index     int     // in list
	next      *waiter // the one to call after this one
}

type waitState uint8

const (
	checking   waitState = iota // Register has not compared the request with the queue yet
	waiting                     // for a message at or above offset
	rebuilding                  // the queue has no entry at offset until Wake is called
	called                      // or about to be
	cancelled
)

// New returns waiters for the queues that find returns, nil for an unknown one. role returns the
// store's role.
func New(find func(topic string, queueID int32) getmessage.Queue, role func() getmessage.Role) *Waiters {
	ws := &Waiters{find: find, role: role, queues: map[queueName]*waitList{}}
	ws.timer = time.AfterFunc(time.Hour, ws.expire)
	ws.timer.Stop() // until there is a deadline
	return ws
}

// Register is warmlog.Store.Register, which describes it. Wake and Close call fn, too. The filter's MatchEntry is
// called under a lock and must not call methods of Waiters.
func (ws *Waiters) Register(
	req *getmessage.Request, deadline time.Time, fn func(getmessage.Woken),
) (cancel func() bool) {
	w := ws.register(req, deadline, fn)
	return func() bool { return ws.cancel(w) }
}

func (ws *Waiters) register(req *getmessage.Request, deadline time.Time, fn func(getmessage.Woken)) *waiter {
	w := &waiter{fn: fn, filter: req.Filter, requested: req.Offset, offset: req.Offset, deadline: deadline}
	if !ws.add(w, queueName{req.Topic, req.QueueID}) {
		go fn(getmessage.Woken{Cause: getmessage.Closed, Offset: req.Offset}) // Close does not wait for it
		return w
	}
	if ws.OnRegister != nil {
		ws.OnRegister()
	}
	state, cause := ws.check(req)
	ws.mu.Lock()
	defer ws.mu.Unlock()
	switch {
	case w.state != checking:
	case state == called:
		ws.call(ws.detach(w, nil), cause)
	default:
		w.state = state
	}
	return w
}

// check compares a request with its queue after the waiter was added, because a message may have become
// visible since the pull. It returns the state of the waiter and, if it has to be called, the cause.
func (ws *Waiters) check(req *getmessage.Request) (state waitState, cause getmessage.Cause) {
	if req.Topic == "" || req.QueueID < 0 {
		return called, getmessage.Changed
	}
	var low, high int64
	q := ws.find(req.Topic, req.QueueID)
	if q != nil {
		var err error
		if low, high, err = q.Bounds(context.Background()); err != nil {
			return called, getmessage.Changed // a pull returns the error
		}
	}
	switch off := req.Offset; {
	case high > 0 && off < low: // the message is gone
		return called, getmessage.Changed
	case (off < low || off > high) && ws.role() != getmessage.Slave: // a master corrects the offset
		return called, getmessage.Changed
	case off < low || off >= high:
		return waiting, 0
	case q.Available(req.Offset):
		return called, getmessage.Arrived
	}
	return rebuilding, 0
}

// add adds a waiter, or returns false after Close.
func (ws *Waiters) add(w *waiter, name queueName) bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if ws.closed {
		w.state = called
		return false
	}
	l := ws.queues[name]
	if l == nil {
		if l = ws.spare; l == nil {
			l = &waitList{}
		}
		ws.spare = nil
		l.name = name
		ws.queues[name] = l
	}
	w.list, w.index = l, len(l.waiters)
	l.waiters = append(l.waiters, w)
	ws.count.Add(1)
	if !w.deadline.IsZero() {
		ws.addDeadline(w)
	}
	return true
}

// remove removes a waiter from its queue's list. The caller holds mu.
func (ws *Waiters) remove(w *waiter, state waitState) {
	l, end := w.list, len(w.list.waiters)-1
	last := l.waiters[end]
	l.waiters[w.index], last.index = last, w.index
	l.waiters[end] = nil
	l.waiters = l.waiters[:end]
	if end == 0 {
		delete(ws.queues, l.name)
		ws.spare = l
	}
	ws.count.Add(-1)
	w.state = state
}

// detach removes a waiter, and puts it in front of a list of waiters to call. The caller holds mu.
func (ws *Waiters) detach(w, next *waiter) *waiter {
	ws.remove(w, called)
	w.next = next
	return w
}

// call starts a task that calls a waiter, if it is not nil, and the next ones. The caller holds mu.
func (ws *Waiters) call(first *waiter, cause getmessage.Cause) {
	if first == nil {
		return
	}
	ws.calls.Add(1)
	ws.tasks.Go(func() {
		defer ws.calls.Done()
		for w := first; w != nil; w = w.next {
			woken := getmessage.Woken{Cause: cause, Offset: w.requested}
			if cause == getmessage.Arrived || cause == getmessage.TimedOut {
				woken.Offset = w.offset
			}
			fn := w.fn
			w.fn = nil // releases the memory of fn, because w can stay in deadlines
			fn(woken)
		}
	})
}

func (ws *Waiters) cancel(w *waiter) bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if w.state < called {
		ws.remove(w, cancelled)
		w.fn = nil
	}
	return w.state == cancelled
}

// Visible wakes the waiters for messages that became visible in a queue. entries are their encoded
// entries, the first of them for offset first. Call it once for each message, in their order, after the
// queue's bounds include them. While there are no waiters it costs one atomic load.
func (ws *Waiters) Visible(topic string, queueID int32, first int64, entries []byte) {
	if ws.Len() > 0 {
		matches := func(w *waiter) bool { return w.matches(first, entries) }
		ws.wake(queueName{topic, queueID}, getmessage.Arrived, matches)
	}
}

// matches reports whether a waiter waits for one of the messages of [Waiters.Visible].
func (w *waiter) matches(first int64, entries []byte) bool {
	end := first + int64(len(entries)/consumequeue.EntrySize)
	if w.offset >= end || w.state == rebuilding {
		return false
	}
	if w.filter == nil {
		return true
	}
	offset := max(first, w.offset)
	for ; offset < end; offset++ {
		if w.filter.MatchEntry(consumequeue.Decode(entries[(offset-first)*consumequeue.EntrySize:]).TagCode) {
			break
		}
	}
	if w.state == waiting { // otherwise messages below first may not have been compared with the filter
		w.offset = offset
	}
	return offset < end
}

// Wake wakes all waiters of a queue.
func (ws *Waiters) Wake(topic string, queueID int32, cause getmessage.Cause) {
	ws.wake(queueName{topic, queueID}, cause, func(*waiter) bool { return true })
}

func (ws *Waiters) wake(name queueName, cause getmessage.Cause, matches func(*waiter) bool) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if l := ws.queues[name]; l != nil {
		ws.wakeList(l, cause, matches)
	}
}

// wakeList wakes those waiters of a list that match. The caller holds mu.
func (ws *Waiters) wakeList(l *waitList, cause getmessage.Cause, matches func(*waiter) bool) {
	var first *waiter
	for i := len(l.waiters) - 1; i >= 0; i-- { // backwards, because remove moves the last one
		if matches(l.waiters[i]) {
			first = ws.detach(l.waiters[i], first)
		}
	}
	ws.call(first, cause)
}

// WakeAll wakes all waiters.
func (ws *Waiters) WakeAll(cause getmessage.Cause) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	for _, l := range ws.queues {
		ws.wakeList(l, cause, func(*waiter) bool { return true })
	}
}

// Len returns the number of waiters.
func (ws *Waiters) Len() int { return int(ws.count.Load()) }

// Close wakes all waiters with Closed. It returns when the callbacks of all waiters that were
// registered before it have returned. A later Register calls its callback with Closed, and Close does
// not wait for that.
func (ws *Waiters) Close() {
	ws.mu.Lock()
	ws.closed = true
	ws.mu.Unlock()
	ws.WakeAll(getmessage.Closed)
	ws.timer.Stop()
	ws.calls.Wait()
}

// addDeadline adds a waiter to deadlines. Woken waiters stay there until they are two thirds of the heap
// and are removed together: removing each at once makes a registration slower by a quarter. The caller
// holds mu.
func (ws *Waiters) addDeadline(w *waiter) {
	if len(ws.deadlines) > 3*ws.Len()+100 {
		ws.deadlines = slices.DeleteFunc(ws.deadlines, func(w *waiter) bool { return w.state >= called })
		heap.Init(&ws.deadlines)
	}
	heap.Push(&ws.deadlines, w)
	if ws.deadlines[0] == w {
		ws.timer.Reset(time.Until(w.deadline))
	}
}

// expire wakes the waiters whose deadline has passed, and sets the timer for the next one.
func (ws *Waiters) expire() {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	var first *waiter
	for now := time.Now(); len(ws.deadlines) > 0; heap.Pop(&ws.deadlines) {
		w := ws.deadlines[0]
		if w.state >= called {
			continue
		}
		if left := w.deadline.Sub(now); left > 0 {
			ws.timer.Reset(left)
			break
		}
		first = ws.detach(w, first)
	}
	ws.call(first, getmessage.TimedOut)
}

// byDeadline is a heap, the earliest deadline first.
type byDeadline []*waiter

func (h byDeadline) Len() int           { return len(h) }
func (h byDeadline) Less(i, j int) bool { return h[i].deadline.Before(h[j].deadline) }
func (h byDeadline) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *byDeadline) Push(w any)        { *h = append(*h, w.(*waiter)) }

func (h *byDeadline) Pop() any {
	end := len(*h) - 1
	w := (*h)[end]
	(*h)[end] = nil
	*h = (*h)[:end]
	return w
}
