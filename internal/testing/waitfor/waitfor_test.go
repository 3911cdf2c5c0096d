package waitfor_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// recorder keeps the failure of a wait from the test.
type recorder struct {
	*testing.T
	ctx     context.Context
	failure string
}

func (r *recorder) Context() context.Context { return r.ctx }
func (r *recorder) Failed() bool             { return r.failure != "" }

func (r *recorder) Fatalf(format string, args ...any) {
	r.failure = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

// run calls wait in a goroutine of its own, and reports whether it returned.
func (r *recorder) run(wait func(testing.TB)) (returned bool) {
	var done sync.WaitGroup
	done.Go(func() {
		wait(r)
		returned = true
	})
	done.Wait()
	return returned
}

// form is a form of waiting for a channel to be closed, and a pattern of its state before that.
type form struct {
	wait  func(t testing.TB, event <-chan struct{})
	state string
}

// count is 41 before the event, and 42 after it.
func count(event <-chan struct{}) int {
	select {
	case <-event:
		return 42
	default:
		return 41
	}
}

const someStack = `(?s)goroutine profile.*waitfor_test\.\(\*recorder\)\.run`

var forms = map[string]form{
	"State": {func(t testing.TB, event <-chan struct{}) {
		got := waitfor.State(t, "the event", func() (int, bool) {
			n := count(event)
			return n, n == 42
		})
		if got != 42 {
			t.Fatalf("State returns %d", got)
		}
	}, "41$"},
	"Spin": {func(t testing.TB, event <-chan struct{}) {
		waitfor.Spin(t, "the event", func() (int, bool) {
			time.Sleep(time.Second)
			return count(event), count(event) == 42
		})
	}, "41$"},
	"True": {func(t testing.TB, event <-chan struct{}) {
		waitfor.True(t, "the event", func() bool { return count(event) == 42 })
	}, someStack},
	"Equal": {func(t testing.TB, event <-chan struct{}) {
		waitfor.Equal(t, "the event", 42, func() int { return count(event) })
	}, "41$"},
	"AtLeast": {func(t testing.TB, event <-chan struct{}) {
		waitfor.AtLeast(t, "the event", 42, func() int { return count(event) })
	}, "41$"},
	"Text": {func(t testing.TB, event <-chan struct{}) {
		waitfor.Text(t, "the event", "42", func() string { return fmt.Sprint("count ", count(event)) })
	}, "count 41$"},
	"Success": {func(t testing.TB, event <-chan struct{}) {
		waitfor.Success(t, "the event", func() error {
			if count(event) < 42 {
				return errors.New("too early")
			}
			return nil
		})
	}, "too early$"},
	"Receive": {func(t testing.TB, event <-chan struct{}) {
		waitfor.Receive(t, "the event", event)
	}, someStack},
	"Return": {func(t testing.TB, event <-chan struct{}) {
		waitfor.Return(t, "the event", func() { <-event })
	}, someStack},
	"Call": {func(t testing.TB, event <-chan struct{}) {
		waitfor.Call(t, "the event", func(ctx context.Context) error {
			select {
			case <-event:
				return nil
			case <-ctx.Done():
				return fmt.Errorf("offset 41: %w", ctx.Err())
			}
		})
	}, "offset 41: context deadline exceeded$"},
}

// eachForm runs a test for each form in a bubble. The event comes after the given time, or when the test ends.
func eachForm(t *testing.T, after time.Duration, test func(t *testing.T, wait func(testing.TB), state string)) {
	for name, f := range forms {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				event, happen := context.WithTimeout(context.Background(), after)
				defer happen()
				test(t, func(t testing.TB) { f.wait(t, event.Done()) }, f.state)
			})
		})
	}
}

func TestWaitEndsWithEvent(t *testing.T) {
	const after = waitfor.Limit - 5*time.Second
	eachForm(t, after, func(t *testing.T, wait func(testing.TB), _ string) {
		began := time.Now()
		wait(t)
		if took := time.Since(began); took < after || took > after+time.Second {
			t.Errorf("the wait took %v", took)
		}
	})
}

func TestWaitFailsAtLimitWithLastState(t *testing.T) {
	eachForm(t, time.Hour, func(t *testing.T, wait func(testing.TB), state string) {
		r := &recorder{T: t, ctx: t.Context()}
		began := time.Now()
		returned := r.run(wait)
		if took := time.Since(began); returned || took < waitfor.Limit || took > waitfor.Limit+2*time.Second {
			t.Errorf("the wait took %v, and returned: %v", took, returned)
		}
		want := `^gave up after 3m\S+ at waitfor_test.go:\d+ < .*, waiting for: the event.*\nlast state: ` + state
		if !regexp.MustCompile(want).MatchString(r.failure) {
			t.Errorf("the failure is %q, want %s", r.failure, want)
		}
	})
}

func TestWaitOfOtherGoroutineEndsWithTest(t *testing.T) {
	eachForm(t, time.Hour, func(t *testing.T, wait func(testing.TB), _ string) {
		test, end := context.WithTimeout(t.Context(), time.Second)
		defer end()
		r := &recorder{T: t, ctx: test}
		began := time.Now()
		if r.run(wait) || r.Failed() || time.Since(began) > 2*time.Second {
			t.Errorf("the wait took %v, and failed with %q", time.Since(began), r.failure)
		}
	})
}

func TestCleanupFunctionCanWait(t *testing.T) {
	eachForm(t, time.Second, func(t *testing.T, wait func(testing.TB), _ string) {
		ended, end := context.WithCancel(t.Context())
		end()
		if r := (&recorder{T: t, ctx: ended}); !r.run(wait) {
			t.Errorf("the wait failed with %q", r.failure)
		}
	})
}

func TestPollingEndsIfTestHasFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &recorder{T: t, ctx: t.Context(), failure: "an earlier failure"}
		began := time.Now()
		if r.run(func(t testing.TB) { forms["True"].wait(t, nil) }) || time.Since(began) > 0 {
			t.Errorf("the wait took %v, and failed with %q", time.Since(began), r.failure)
		}
	})
}

func TestWaitFailsBeforeTimeoutOfGoTest(t *testing.T) {
	const variable = "WARMLOG_WAITFOR_CHILD"
	const failure = `gave up after \S+ at waitfor_test.go:\d+.*, waiting for: the event`
	rows := map[string]struct {
		wait   func(t *testing.T)
		output string
	}{
		"test": {func(t *testing.T) { forms["Equal"].wait(t, nil) }, failure + ` \(want 42\)\s+last state: 41\n`},
		"goroutine": {func(t *testing.T) {
			var done sync.WaitGroup
			done.Go(func() { forms["Equal"].wait(t, nil) })
			done.Wait()
		}, failure + ` \(want 42\)\s+last state: 41\n`},
		"blocked": {func(t *testing.T) {
			waitfor.True(t, "the event", func() bool { select {} })
		}, `panic: .*` + failure + `: the condition or call does not return(?s:.*)select \(no cases\)`},
	}
	if name := os.Getenv(variable); name != "" {
		rows[name].wait(t)
		return
	}
	var children sync.WaitGroup
	for name, row := range rows {
		children.Go(func() {
			var out []byte
			// A busy machine can miss the short time between the limit and the timeout.
			for timeout := time.Second; timeout < time.Minute; timeout *= 3 {
				child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout="+timeout.String())
				child.Env = append(os.Environ(), variable+"="+name)
				var err error
				out, err = child.CombinedOutput()
				if err != nil && regexp.MustCompile(row.output).Match(out) {
					return
				}
			}
			t.Errorf("%s: the output is %s, want %s", name, out, row.output)
		})
	}
	children.Wait()
}
