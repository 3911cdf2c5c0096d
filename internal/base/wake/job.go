package wake

import (
	"context"
	"time"
)

// Job is work that runs in the background on request. Requests during a run cause one more run.
type Job struct{ requests chan struct{} }

// NewJob returns a job without requests.
func NewJob() Job { return Job{make(chan struct{}, 1)} }

// Request makes the job run soon. It does not block.
func (j Job) Request() {
	select {
	case j.requests <- struct{}{}:
	default: // a request is pending
	}
}

// Run calls work after requests, until ctx ends. It pauses for as long as it has worked, so that many requests cannot
// take more than half of a processor.
func (j Job) Run(ctx context.Context, work func()) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-j.requests:
		}
		began := time.Now()
		work()
		Pause(ctx, time.Since(began))
	}
}

// Pause waits for a duration. It returns false if ctx ends before.
func Pause(ctx context.Context, d time.Duration) bool {
	if d <= 0 {
		return ctx.Err() == nil
	}
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
