package tasks

import (
	"context"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

// Each calls do for the numbers below n, in rising order and for at most width of them at the same time. After an error
// it begins no further call. It returns when all calls have ended, with the first error.
func Each(n, width int, do func(i int) error) error {
	calls, ctx := errgroup.WithContext(context.Background())
	calls.SetLimit(width)
	var begun atomic.Int64 // goroutines start in any order, and an error must leave no gap in the numbers
	for range n {
		calls.Go(func() error {
			if ctx.Err() != nil {
				return nil
			}
			return do(int(begun.Add(1) - 1))
		})
	}
	return calls.Wait()
}
