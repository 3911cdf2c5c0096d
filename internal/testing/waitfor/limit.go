package waitfor

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"strings"
	"testing"
	"time"
)

// Limit is the longest wait. It is generous for a busy machine with two processors and the race detector. Near the
// timeout of go test the limit is shorter, so that the wait fails first.
const Limit = 3 * time.Minute

// wait is one running wait.
type wait struct {
	t        testing.TB
	what     string
	began    time.Time
	callers  []uintptr
	test     context.Context // ends with the test; never ends if the wait began in a cleanup function
	ctx      context.Context // ends with test, or at the limit
	cancel   context.CancelFunc
	watchdog *time.Timer
}

func begin(t testing.TB, what string) *wait {
	w := &wait{t: t, what: what, began: time.Now(), callers: make([]uintptr, 16), test: t.Context()}
	w.callers = w.callers[:runtime.Callers(2, w.callers)]
	if w.test.Err() != nil {
		w.test = context.Background()
	}
	limit, stuck := Limit, 2*Limit
	if deadline, ok := deadlineOf(t); ok {
		left := time.Until(deadline)
		limit = min(limit, left/10*8)
		stuck = min(stuck, left/10*9)
	}
	w.ctx, w.cancel = context.WithTimeout(w.test, limit)
	w.watchdog = time.AfterFunc(stuck, w.crash)
	return w
}

func (w *wait) end() {
	w.watchdog.Stop()
	w.cancel()
}

// deadlineOf returns the time at which go test stops the process. Benchmarks and synctest bubbles have none.
func deadlineOf(t testing.TB) (deadline time.Time, ok bool) {
	test, ok := t.(interface{ Deadline() (time.Time, bool) })
	if !ok {
		return time.Time{}, false
	}
	defer func() {
		if recover() != nil { // Deadline panics in a bubble
			ok = false
		}
	}()
	return test.Deadline()
}

// exitIfAbandoned ends the goroutine if the test has ended during the wait. Package testing panics at a later failure.
func (w *wait) exitIfAbandoned() {
	if w.test.Err() != nil {
		runtime.Goexit()
	}
}

// fail marks the test as failed, and ends the goroutine.
func (w *wait) fail(state string) {
	w.t.Helper()
	w.exitIfAbandoned()
	if w.t.Failed() && w.ctx.Err() == nil {
		w.t.Fatalf("%s, because the test has failed", w)
	}
	// The log of a test is lost if a cleanup function hangs, too.
	fmt.Fprintf(os.Stderr, "%s: %s\n", w.t.Name(), w)
	w.t.Fatalf("%s\nlast state: %s", w, state)
}

// crash ends the process with the stacks of all goroutines. No other way ends a wait whose condition blocks.
func (w *wait) crash() {
	debug.SetTraceback("all")
	panic(fmt.Sprintf("%s: %s: the condition or call does not return", w.t.Name(), w))
}

// String names the event and the calling lines, innermost first.
func (w *wait) String() string {
	var lines []string
	frames := runtime.CallersFrames(w.callers)
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		owner, _, _ := strings.Cut(filepath.Base(frame.Function), ".")
		if owner != "waitfor" && owner != "testing" && owner != "runtime" {
			lines = append(lines, fmt.Sprintf("%s:%d", filepath.Base(frame.File), frame.Line))
		}
	}
	waited := time.Since(w.began).Round(time.Millisecond)
	return fmt.Sprintf("gave up after %v at %s, waiting for: %s", waited, strings.Join(lines, " < "), w.what)
}

// stacks is the state of a wait that reports none.
type stacks struct{}

// String returns the stacks of all goroutines. Equal stacks appear once, with their count.
func (stacks) String() string {
	var text strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&text, 1) // a Builder does not fail
	return text.String()
}
