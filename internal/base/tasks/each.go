package tasks

import (
	"cmp"
	"sync"
	"sync/atomic"
)

// Each calls do for the numbers below n, in rising order and for at most width of them at the same time. After an error
// it begins no further call. It returns when all calls have ended, with the error of the lowest number.
func Each(n, width int, do func(i int) error) error {
	errs := make([]error, n)
	var next atomic.Int64
	var hasFailed atomic.Bool
	var workers sync.WaitGroup
	for range min(width, n) {
		workers.Go(func() {
			for !hasFailed.Load() {
				i := int(next.Add(1) - 1)
				if i >= n {
					return
				}
				if errs[i] = do(i); errs[i] != nil {
					hasFailed.Store(true)
				}
			}
		})
	}
	workers.Wait()
	return cmp.Or(errs...)
}
