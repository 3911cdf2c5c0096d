package warmlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/base/tasks"
	"github.com/warmlog/warmlog/internal/base/wake"
)

// ack is an asynchronous append that is not complete.
type ack struct {
	end      int64 // physical offset that it waits for; 0: it only waits for its turn
	flush    bool  // it waits for a sync
	replicas *replicas
	at       Appended
	done     func(Appended, error)
	put      *pendingPut // if not nil, it replaces at and done
}

func (a *ack) bytes() int64 {
	if a.put != nil {
		return a.put.bytes
	}
	return int64(a.at.Size)
}

// callBack reports the result of the wait. [acks.inCallback] looks for it in the stack.
func (a *ack) callBack(replicas int, err error) {
	if a.put != nil {
		a.put.complete(replicas, err)
		return
	}
	a.at.Replicas = replicas
	a.done(a.at, err)
}

func (a ack) flushes() bool { return a.flush }

// acks completes asynchronous appends once they are durable and enough replicas have them.
//
// It works in batches: one commit and one wait for replicas serve all appends that arrived during the
// previous batch. A batch waits for the previous one for maxBatchDelay at most. Otherwise a silent follower
// would delay appends by up to twice the timeout.
type acks struct {
	mu      sync.Mutex
	waiting []ack // in order of arrival; guarded by mu
	spare   []ack // the empty slice of a completed batch; guarded by mu
	bytes   int64 // of all incomplete appends; guarded by mu
	calls   int   // the number of those appends, and batchCalls for each batch that waits; guarded by mu
	stopped bool  // run takes no more appends; guarded by mu
	wake    chan struct{}
	tasks   tasks.Queue // complete the batches that wait
	room    wake.Point  // bytes and calls have fallen
	calling atomic.Bool // a batch has its turn for the callbacks

	// last is closed when all batches so far are complete; nil if that is known. Used by run, and with draining held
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
	// maxBatchDelay limits the wait for the previous batch. With a silent follower and the default timeout,
	// up to 300 batches wait at the same time.
	maxBatchDelay = 10 * time.Millisecond
)

// add adds an append. It returns true if the producer has to wait, because too many bytes are in flight.
func (a *acks) add(s *Store, one ack) (many bool) {
	a.mu.Lock()
	a.waiting = append(a.waiting, one)
	a.bytes += one.bytes()
	a.calls++
	many = a.bytes > maxWaiting
	first, stopped := len(a.waiting) == 1, a.stopped
	a.mu.Unlock()
	if first && (stopped || s.readOnly) { // PutAsync reports its refusals in order, too
		go a.drain(s)
	} else if first {
		select {
		case a.wake <- struct{}{}:
		default:
		}
	}
	return many
}

// count changes the numbers of incomplete appends.
func (a *acks) count(calls int, bytes int64) {
	a.mu.Lock()
	a.calls += calls
	a.bytes += bytes
	a.mu.Unlock()
	a.room.Changed()
}

// run completes appends until ctx ends.
func (a *acks) run(ctx context.Context, s *Store) {
	delay := time.NewTimer(maxBatchDelay)
	defer delay.Stop()
	for {
		select {
		case <-a.wake:
		case <-ctx.Done():
			a.mu.Lock()
			a.stopped = true
			a.mu.Unlock()
			a.drain(s)
			return
		}
		if a.begin(s); a.last == nil {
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

// drain completes all appends that wait.
func (a *acks) drain(s *Store) {
	a.draining.Lock()
	defer a.draining.Unlock()
	a.begin(s)
	if a.last != nil {
		<-a.last
	}
}

// begin starts a batch with all appends that wait. Appends with different replicas get batches of their own. A batch
// that needs nothing but a write is complete when begin returns.
func (a *acks) begin(s *Store) {
	a.mu.Lock()
	waiting := a.waiting
	a.waiting, a.spare = a.spare, nil
	a.mu.Unlock()
	for len(waiting) > 0 {
		n := 1
		for n < len(waiting) && waiting[n].replicas == waiting[0].replicas {
			n++
		}
		batch, before := waiting[:n], a.last
		waiting = waiting[n:]
		reuse := len(waiting) == 0 && cap(batch) <= maxPooled/64
		if before == nil && !batch[0].replicas.waits() && !slices.ContainsFunc(batch, ack.flushes) {
			a.complete(s, batch, nil)
			a.recycle(batch, reuse)
			continue
		}
		done := make(chan struct{})
		a.last = done
		a.count(batchCalls, 0)
		a.tasks.Go(func() {
			defer close(done)
			a.complete(s, batch, before)
			a.count(-batchCalls, 0)
			a.recycle(batch, reuse)
		})
	}
}

// recycle keeps the slice of a completed batch for the next one, if reuse is set.
func (a *acks) recycle(batch []ack, reuse bool) {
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
func (a *acks) complete(s *Store, batch []ack, before <-chan struct{}) {
	end, flush, bytes := int64(0), int64(0), int64(0)
	for i := range batch {
		one := &batch[i]
		end, bytes = max(end, one.end), bytes+one.bytes()
		if one.flush {
			flush = max(flush, one.end)
		}
	}
	var replicas *batchWait
	if r := batch[0].replicas; r.waits() && end > 0 { // before the sync, because the timeout began with the append
		replicas = beginBatchWait(r, end, flush > 0)
		defer replicas.stop()
	}
	var failed error
	if end > 0 {
		failed = cmp.Or(s.appender.Publish(), s.appender.Commit(context.Background(), flush))
	}
	if before != nil {
		<-before
	}
	a.calling.Store(true)
	defer a.calling.Store(false)
	for i := range batch {
		one, held, err := &batch[i], 0, failed
		if one.end == 0 {
			err = nil
		} else if err == nil && replicas != nil {
			held, err = replicas.held(one.end)
		}
		if i == 0 { // before the callbacks, which may append again
			a.count(-len(batch), -bytes)
		}
		one.callBack(held, err)
	}
}

// batchWait is the wait of a batch for its replicas. They can confirm it in parts. A goroutine waits for the whole
// batch, so that all of its appends share one timeout.
type batchWait struct {
	replicas *replicas
	end      int64 // physical offset after the batch
	syncs    bool  // the batch also waits for a sync

	ctx    context.Context // ends when the wait for the whole batch has failed
	cancel context.CancelFunc
	whole  sync.WaitGroup
	count  int   // of the replicas with the whole batch; valid after whole
	err    error // likewise
}

func beginBatchWait(r *replicas, end int64, syncs bool) *batchWait {
	w := &batchWait{replicas: r, end: end, syncs: syncs}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	w.whole.Go(func() {
		if w.count, w.err = r.held(w.ctx, end); w.err != nil {
			w.cancel()
		}
	})
	return w
}

// held waits until the replicas have an append of the batch, and returns their number.
func (w *batchWait) held(end int64) (int, error) {
	if end == w.end {
		w.whole.Wait()
		if w.err != nil || !w.syncs { // a replica can become necessary during a sync
			return w.count, w.err
		}
	}
	count, err := w.replicas.held(w.ctx, end)
	if !errors.Is(err, context.Canceled) {
		return count, err
	}
	late, cancel := context.WithTimeout(context.Background(), 0) // for the error of a timeout, without another one
	defer cancel()
	return w.replicas.held(late, end)
}

// stop ends the goroutine.
func (w *batchWait) stop() {
	w.cancel()
	w.whole.Wait()
}

// pendingPut is a call of PutAsync that waits for its callback.
type pendingPut struct {
	ack    ack
	bytes  int64 // of its records
	placed []Appended
	err    error // before the wait
	done   func([]Appended, error)
}

// complete calls back with the result of the wait.
func (p *pendingPut) complete(replicas int, err error) {
	for i := range p.placed {
		p.placed[i].Replicas = replicas
	}
	if p.done != nil {
		p.done(p.placed, cmp.Or(err, p.err))
	}
}

// awaitRoom waits until a call of PutAsync may begin, or returns why it is refused.
func (a *acks) awaitRoom(ctx context.Context) error {
	hasRoom := func() bool {
		calls, bytes := a.inFlight()
		return calls < maxCalls && bytes < maxWaiting
	}
	hasSpare := func() bool {
		calls, _ := a.inFlight()
		return calls < 2*maxCalls
	}
	if hasRoom() {
		return nil
	}
	if a.inCallback() { // room comes only after it has returned
		if !hasSpare() {
			return fmt.Errorf("%w: %d calls of PutAsync are in flight", ErrBusy, 2*maxCalls)
		}
		return nil
	}
	if err := a.room.Wait(ctx, hasRoom); err != nil {
		_ = a.room.Wait(context.Background(), hasSpare) // a refusal needs memory until its turn
		return fmt.Errorf("wait for earlier calls of PutAsync: %w", err)
	}
	return nil
}

func (a *acks) inFlight() (calls int, bytes int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.calls, a.bytes
}

// callBackName identifies [ack.callBack] in a stack. Its address would not, because the compiler may inline it.
var callBackName = runtime.FuncForPC(reflect.ValueOf((*ack).callBack).Pointer()).Name()

// inCallback reports whether a callback is the caller, which must not wait for callbacks. Only its stack shows that, so
// the answer takes microseconds. While this store calls back, a callback of another store counts, too.
func (a *acks) inCallback() bool {
	if !a.calling.Load() {
		return false
	}
	stack := make([]uintptr, 32)
	n := runtime.Callers(0, stack)
	for ; n == len(stack); n = runtime.Callers(0, stack) {
		stack = make([]uintptr, 2*n)
	}
	for frames := runtime.CallersFrames(stack[:n]); ; {
		frame, more := frames.Next()
		if found := frame.Function == callBackName; found || !more {
			return found
		}
	}
}
