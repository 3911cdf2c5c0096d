// Package acks completes asynchronous appends: it waits until they are durable and enough replicas have them, and then
// calls back in the order of their arrival. It also bounds the number and the bytes of the appends in flight.
package acks

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/base/tasks"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/store/parts"
)

// Replicas are the other stores with the same log. Appends share a batch only if theirs are equal.
type Replicas interface {
	// Held waits until enough of them have the log up to a physical offset, and returns their number.
	Held(ctx context.Context, end int64) (int, error)
}

// Call gets the result of the wait for an atomic batch.
type Call interface {
	Complete(replicas int, err error)
}

// Ack is an asynchronous append that is not complete.
type Ack struct {
	End      int64    // physical offset that it waits for; 0: it only waits for its turn
	Bytes    int64    // of its records
	Flush    bool     // it waits for a sync
	Replicas Replicas // nil: it waits for no other store
	// Call gets the result. If it is nil, Done is called with At, which needs no allocation.
	Call Call
	At   parts.Appended
	Done func(parts.Appended, error)
}

// callBack reports the result of the wait. [Queue.InCallback] looks for it in the stack.
func (a *Ack) callBack(replicas int, err error) {
	if a.Call != nil {
		a.Call.Complete(replicas, err)
		return
	}
	a.At.Replicas = replicas
	a.Done(a.At, err)
}

func (a Ack) flushes() bool { return a.Flush }

// Queue has the asynchronous appends of one store. The zero value is that of a read-only store, and reports refusals.
//
// It works in batches: one commit and one wait for replicas serve all appends that arrived during the
// previous batch. A batch waits for the previous one for maxBatchDelay at most. Otherwise a silent follower
// would delay appends by up to twice the timeout.
type Queue struct {
	log *commitlog.Appender // nil until Start

	mu      sync.Mutex
	waiting []Ack // in order of arrival; guarded by mu
	spare   []Ack // the empty slice of a completed batch; guarded by mu
	bytes   int64 // of all incomplete appends; guarded by mu
	calls   int   // the number of those appends, and batchCalls for each batch that waits; guarded by mu
	stopped bool  // Run takes no more appends; guarded by mu
	wake    chan struct{}
	tasks   tasks.Queue // complete the batches that wait
	room    wake.Point  // bytes and calls have fallen
	calling atomic.Bool // a batch has its turn for the callbacks

	bursts    atomic.Int32 // see Burst
	burstsEnd wake.Point

	// last is closed when all batches so far are complete; nil if that is known. Used by Run, and with draining held
	// once that has stopped.
	last     chan struct{}
	draining wake.Mutex
}

const (
	// maxWaiting bounds the bytes of incomplete appends.
	maxWaiting = 64 << 20
	// maxCalls bounds their number, for PutAsync. The goroutines of a batch take as much memory as batchCalls calls.
	maxCalls   = 1 << 16
	batchCalls = 32
	// maxSpare is the number of appends in the largest slice that is reused.
	maxSpare = 1 << 14
	// maxBatchDelay limits the wait for the previous batch. With a silent follower and the default timeout,
	// up to 300 batches wait at the same time.
	maxBatchDelay = 10 * time.Millisecond
)

// Add adds an append. It returns true if the producer has to wait, because too many bytes are in flight.
func (a *Queue) Add(one Ack) (many bool) {
	a.mu.Lock()
	a.waiting = append(a.waiting, one)
	a.bytes += one.Bytes
	a.calls++
	many = a.bytes > maxWaiting
	first, stopped := len(a.waiting) == 1, a.stopped
	a.mu.Unlock()
	if first && (stopped || a.log == nil) { // PutAsync reports its refusals in order, too
		go a.Drain()
	} else if first {
		select {
		case a.wake <- struct{}{}:
		default:
		}
	}
	return many
}

// count changes the numbers of incomplete appends.
func (a *Queue) count(calls int, bytes int64) {
	a.mu.Lock()
	a.calls += calls
	a.bytes += bytes
	a.mu.Unlock()
	a.room.Changed()
}

// Start sets the log that appends wait for. It must be called before Add and Run.
func (a *Queue) Start(log *commitlog.Appender) { a.log, a.wake = log, make(chan struct{}, 1) }

// Run completes appends until ctx ends.
func (a *Queue) Run(ctx context.Context) {
	delay := time.NewTimer(maxBatchDelay)
	defer delay.Stop()
	for {
		select {
		case <-a.wake:
		case <-ctx.Done():
			a.mu.Lock()
			a.stopped = true
			a.mu.Unlock()
			a.Drain()
			return
		}
		a.awaitBursts(ctx)
		if a.begin(); a.last == nil {
			continue
		}
		delay.Reset(maxBatchDelay)
		select {
		case <-a.last:
			a.last = nil
		case <-delay.C:
		}
		delay.Stop()
	}
}

// maxBurst limits the wait for a burst, whose caller may block.
const maxBurst = time.Millisecond

// Burst keeps the next batch from beginning until end is called. It is for a caller with many appends at hand, whose
// first one would otherwise get a sync of its own.
func (a *Queue) Burst() (end func()) {
	a.bursts.Add(1)
	return func() {
		a.bursts.Add(-1)
		a.burstsEnd.Changed()
	}
}

func (a *Queue) awaitBursts(ctx context.Context) {
	if a.bursts.Load() == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, maxBurst)
	defer cancel()
	_ = a.burstsEnd.Wait(ctx, func() bool { return a.bursts.Load() == 0 }) // the batch begins in any case
}

// Drain completes all appends that wait.
func (a *Queue) Drain() {
	a.draining.Lock()
	defer a.draining.Unlock()
	a.begin()
	if a.last != nil {
		<-a.last
	}
}

// begin starts a batch with all appends that wait. Appends with different replicas get batches of their own. A batch
// that needs nothing but a write is complete when begin returns.
func (a *Queue) begin() {
	a.mu.Lock()
	waiting := a.waiting
	a.waiting, a.spare = a.spare, nil
	a.mu.Unlock()
	for len(waiting) > 0 {
		n := 1
		for n < len(waiting) && waiting[n].Replicas == waiting[0].Replicas {
			n++
		}
		batch, before := waiting[:n], a.last
		waiting = waiting[n:]
		reuse := len(waiting) == 0 && cap(batch) <= maxSpare
		if before == nil && batch[0].Replicas == nil && !slices.ContainsFunc(batch, Ack.flushes) {
			a.complete(batch, nil)
			a.recycle(batch, reuse)
			continue
		}
		done := make(chan struct{})
		a.last = done
		a.count(batchCalls, 0)
		a.tasks.Go(func() {
			defer close(done)
			a.complete(batch, before)
			a.count(-batchCalls, 0)
			a.recycle(batch, reuse)
		})
	}
}

// recycle keeps the slice of a completed batch for the next one, if reuse is set.
func (a *Queue) recycle(batch []Ack, reuse bool) {
	if !reuse {
		return
	}
	clear(batch)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.spare = batch[:0]
}

// complete waits until a batch is durable, and until before is closed. It then calls the callbacks in order of arrival,
// which can differ from the order in the log, each as soon as the replicas have its message.
func (a *Queue) complete(batch []Ack, before <-chan struct{}) {
	end, flush, bytes := int64(0), int64(0), int64(0)
	for i := range batch {
		one := &batch[i]
		end, bytes = max(end, one.End), bytes+one.Bytes
		if one.Flush {
			flush = max(flush, one.End)
		}
	}
	var replicas *batchWait
	if r := batch[0].Replicas; r != nil && end > 0 { // before the sync, because the timeout began with the append
		replicas = beginBatchWait(r, end, flush > 0)
		defer replicas.stop()
	}
	var failed error
	if end > 0 {
		failed = cmp.Or(a.log.Publish(), a.log.Commit(context.Background(), flush))
	}
	if before != nil {
		<-before
	}
	a.calling.Store(true)
	defer a.calling.Store(false)
	for i := range batch {
		one, held, err := &batch[i], 0, failed
		if one.End == 0 {
			err = nil
		} else if err == nil && replicas != nil {
			held, err = replicas.held(one.End)
		}
		if i == 0 { // before the callbacks, which may append again
			a.count(-len(batch), -bytes)
		}
		one.callBack(held, err)
	}
}
