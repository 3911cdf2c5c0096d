// Package waitfor is how tests wait. A wait that lasts longer than [Limit] ends its test. The failure names the awaited
// event, the calling lines, and the last state. If the wait has no state, it shows the stacks of all goroutines.
//
//	waitfor.Equal(t, "the end of the copy", end, func() int64 { return slave.Stats().Written })
//	err := waitfor.Receive(t, "the result of Close", closed)
//
// Any goroutine may wait. A failure marks the test as failed and ends the waiting goroutine. A wait that is still
// running when its test ends also ends its goroutine, without a failure. In a bubble of [testing/synctest], the limit
// applies to the clock of the bubble.
//
// The package imports no other package of this module, so the tests of every layer can use it.
package waitfor

import (
	"cmp"
	"context"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"
)

// State calls look until it returns true, and returns the state that look returned with it. It gives up early if the
// test has failed.
func State[S any](t testing.TB, what string, look func() (S, bool)) S {
	t.Helper()
	return poll(t, what, look, sleep)
}

// Spin is [State] without pauses. It is for a look that does the work itself, or that must catch a short moment.
// The clock of a synctest bubble stands still during Spin, unless look sleeps.
func Spin[S any](t testing.TB, what string, look func() (S, bool)) S {
	t.Helper()
	return poll(t, what, look, func(time.Duration) { runtime.Gosched() })
}

// True waits until a condition is true.
func True(t testing.TB, what string, condition func() bool) {
	t.Helper()
	State(t, what, func() (stacks, bool) { return stacks{}, condition() })
}

// Equal waits until get returns want.
func Equal[V comparable](t testing.TB, what string, want V, get func() V) {
	t.Helper()
	State(t, fmt.Sprintf("%s (want %+v)", what, want), func() (V, bool) {
		got := get()
		return got, got == want
	})
}

// AtLeast waits until get returns want or more.
func AtLeast[V cmp.Ordered](t testing.TB, what string, want V, get func() V) {
	t.Helper()
	State(t, fmt.Sprintf("%s (want at least %v)", what, want), func() (V, bool) {
		got := get()
		return got, got >= want
	})
}

// Text waits until the text that get returns contains part.
func Text(t testing.TB, what, part string, get func() string) {
	t.Helper()
	State(t, fmt.Sprintf("%s (want %q)", what, part), func() (string, bool) {
		got := get()
		return got, strings.Contains(got, part)
	})
}

// Success repeats try until it returns nil.
func Success(t testing.TB, what string, try func() error) {
	t.Helper()
	_ = State(t, what, func() (error, bool) { //nolint:staticcheck // the error is the state, which comes first
		err := try()
		return err, err == nil
	})
}

// Receive returns the next value of a channel, or the zero value if the channel is closed.
func Receive[V any](t testing.TB, what string, c <-chan V) V {
	select {
	case v := <-c:
		return v
	default:
	}
	t.Helper()
	w := begin(t, what)
	defer w.end()
	select {
	case v := <-c:
		return v
	case <-w.ctx.Done():
		w.fail(stacks{}.String())
		panic("unreachable")
	}
}

// Return waits until a call returns, such as the Wait of a [sync.WaitGroup]. The call runs in a new goroutine.
func Return(t testing.TB, what string, call func()) {
	t.Helper()
	returned := make(chan struct{})
	go func() {
		defer close(returned)
		call()
	}()
	Receive(t, what, returned)
}

// Call runs a function that waits by itself, with a context that ends at the limit. An error ends the test, and is
// shown as the last state.
func Call(t testing.TB, what string, call func(context.Context) error) {
	t.Helper()
	w := begin(t, what)
	defer w.end()
	if err := call(w.ctx); err != nil {
		w.fail(err.Error())
	}
}

func poll[S any](t testing.TB, what string, look func() (S, bool), pause func(waited time.Duration)) S {
	t.Helper()
	w := begin(t, what)
	defer w.end()
	for {
		// The last look begins after the limit, so a pause of the whole process cannot fail the wait.
		last := w.ctx.Err() != nil || t.Failed()
		w.exitIfAbandoned()
		state, ok := look()
		if ok {
			return state
		}
		if last {
			w.fail(fmt.Sprintf("%+v", state))
		}
		pause(time.Since(w.began))
	}
}

// sleep pauses briefly at first, and longer in a long wait, which then leaves the processors to the code under test.
func sleep(waited time.Duration) {
	time.Sleep(min(time.Millisecond+waited/20, 10*time.Millisecond))
}
