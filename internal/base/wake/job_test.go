package wake

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestJobMergesRequestsAndPausesAsLongAsItWorks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		job := NewJob()
		began := time.Now()
		starts := make(chan time.Duration, 10)
		go job.Run(ctx, func() {
			starts <- time.Since(began)
			time.Sleep(time.Second)
		})
		job.Request()
		synctest.Wait()
		for range 5 {
			job.Request()
		}
		time.Sleep(time.Minute)
		if runs := len(starts); runs != 2 || <-starts != 0 || <-starts != 2*time.Second {
			t.Errorf("%d runs, want one at once and one after 2 s", runs)
		}
	})
}
