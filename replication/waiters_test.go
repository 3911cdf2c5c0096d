package replication

import (
	"context"
	"errors"
	"math"
	"testing"
	"testing/synctest"
	"time"
)

// beginWait lets an append wait, and returns the channel of its result.
func beginWait(ctx context.Context, ws *waiters, end int64) <-chan error {
	result := make(chan error, 1)
	go func() { result <- ws.wait(ctx, end) }()
	synctest.Wait()
	return result
}

// errWaiting stands for the result of an append that has none yet.
var errWaiting = errors.New("still waiting")

func wantResult(t *testing.T, result <-chan error, want error) {
	t.Helper()
	synctest.Wait()
	got := errWaiting
	if len(result) > 0 {
		got = <-result
	}
	if !errors.Is(got, want) {
		t.Errorf("the result is %v, want %v", got, want)
	}
}

// Appends begin to wait in another order than that of the log.
func TestConfirmationReleasesTheAppendsThatItCovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ws := newWaiters(math.MaxInt64, false)
		defer ws.close()
		ctx := t.Context()
		above, at, below := beginWait(ctx, ws, 201), beginWait(ctx, ws, 200), beginWait(ctx, ws, 9)
		ws.confirm(200)
		wantResult(t, below, nil)
		wantResult(t, at, nil)
		wantResult(t, beginWait(t.Context(), ws, 200), nil)
		time.Sleep(time.Hour)
		wantResult(t, above, errWaiting)
	})
}

func TestAppendsWaitAgainWhenALoneLeaderNeedsASlave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ws := newWaiters(time.Second, false)
		defer ws.close()
		ws.confirm(never)
		wantResult(t, beginWait(t.Context(), ws, 100), nil)
		ws.confirm(100)
		wantResult(t, beginWait(t.Context(), ws, 200), errWaiting)
	})
}

func TestCancelledAppendLeavesTheOthersWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ws := newWaiters(time.Second, false)
		defer ws.close()
		ctx, cancel := context.WithCancel(t.Context())
		cancelled, other := beginWait(ctx, ws, 100), beginWait(t.Context(), ws, 200)
		cancel()
		wantResult(t, cancelled, context.Canceled)
		next := beginWait(t.Context(), ws, 300) // can reuse the waiter of the cancelled append
		ws.confirm(200)
		wantResult(t, other, nil)
		wantResult(t, next, errWaiting)
		ws.confirm(300)
		wantResult(t, next, nil)
		ws.gather(t.Context(), func() bool { return false }) // all have resumed: else the bubble is deadlocked
	})
}

func TestClosedWaitersConfirmOnlyEarlierRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ws := newWaiters(time.Second, false)
		ws.confirm(100)
		waiting := beginWait(t.Context(), ws, 200)
		ws.close()
		wantResult(t, waiting, ErrClosed)
		wantResult(t, beginWait(t.Context(), ws, 200), ErrClosed)
		wantResult(t, beginWait(t.Context(), ws, 100), nil)
	})
}

func TestGatherWaitsForReleasedAppends(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ws := newWaiters(time.Second, false)
		defer ws.close()
		gather := func(enough func() bool) <-chan error {
			result := make(chan error, 1)
			go func() {
				ws.gather(t.Context(), enough)
				result <- nil
			}()
			return result
		}
		for range 2 * gatherStep {
			ws.add(&waiter{end: 100, result: make(chan error, 1)}) // its goroutine has not run yet
		}
		wantResult(t, gather(func() bool { return false }), nil)
		ws.confirm(100)
		all := gather(func() bool { return false })
		half := gather(func() bool { return ws.resuming.Load() <= gatherStep })
		wantResult(t, half, errWaiting)
		for range gatherStep {
			ws.resume()
		}
		wantResult(t, half, nil)
		wantResult(t, all, errWaiting)
		for range gatherStep {
			ws.resume()
		}
		wantResult(t, all, nil)
	})
}
