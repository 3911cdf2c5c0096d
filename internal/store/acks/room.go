package acks

import (
	"context"
	"fmt"
	"reflect"
	"runtime"

	"github.com/warmlog/warmlog/internal/store/health"
)

// AwaitRoom waits until a call of PutAsync may begin, or returns why it is refused.
func (a *Queue) AwaitRoom(ctx context.Context) error {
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
	if a.InCallback() { // room comes only after it has returned
		if !hasSpare() {
			return fmt.Errorf("%w: %d calls of PutAsync are in flight", health.ErrBusy, 2*maxCalls)
		}
		return nil
	}
	if err := a.room.Wait(ctx, hasRoom); err != nil {
		_ = a.room.Wait(context.Background(), hasSpare) // a refusal needs memory until its turn
		return fmt.Errorf("wait for earlier calls of PutAsync: %w", err)
	}
	return nil
}

func (a *Queue) inFlight() (calls int, bytes int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.calls, a.bytes
}

// callBackName identifies [Ack.callBack] in a stack. Its address would not, because the compiler may inline it.
var callBackName = runtime.FuncForPC(reflect.ValueOf((*Ack).callBack).Pointer()).Name()

// InCallback reports whether a callback is the caller, which must not wait for callbacks. Only its stack shows that, so
// the answer takes microseconds. While this store calls back, a callback of another store counts, too.
func (a *Queue) InCallback() bool {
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
