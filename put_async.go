package warmlog

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"runtime"

	"github.com/warmlog/warmlog/message"
)

// PutAsync is [Store.Put] for pipelines: it waits neither for the disk nor for the replicas. When it returns, the batch
// has its place in the log or is refused. So calls keep their order, and the caller may reuse the messages and options.
//
// A goroutine of the store calls done once, with the results of Put. Callbacks run one at a time, in the order of the
// calls, also those of refused calls. done can be nil. All callers share that order, so done should be quick. It may
// call the store. [Store.Close] waits for the callbacks.
//
// With 64 MiB or 65,536 calls in flight, PutAsync first waits for room, unless a callback calls it. If ctx ends before
// there is room, the call is refused. Once PutAsync has returned, ctx has no effect. With twice as many calls in
// flight, even a refusal waits, and the call of a callback fails with [ErrBusy].
//
// A refused call does not stop the later ones. If those depend on it, stop when accepted is false. ExpectedEnd alone
// is not enough: another writer can fill the gap, so that the next call finds the end that it expects.
//
// A few calls do wait: the repetition of a PutOptions.UniqueKey for the sync of its original in a Flushed store, and a
// Commit that must save the table of offsets, as on a full disk or with a slave of release 0.4.
func (s *Store) PutAsync(
	ctx context.Context, o PutOptions, done func([]Appended, error), ms ...*message.Message,
) (accepted bool) {
	p := &pendingPut{done: done}
	p.ack = ack{put: p, replicas: s.replicas.Load()} // a refusal joins the batch of its neighbours
	if p.err = s.acks.awaitRoom(ctx); p.err == nil {
		p.placed, p.err = s.put(ctx, putCall{o, &p.ack}, ms)
	}
	s.acks.add(s, p.ack)
	return p.err == nil || p.ack.end > 0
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
