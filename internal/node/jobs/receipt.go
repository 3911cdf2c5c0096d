package jobs

import (
	"context"
	"errors"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
)

// receipt keeps the receipt of a running job from expiring.
//
// The worker counts the invisible time on its own clock, from before its request, so its count ends before that of the
// master. It extends the receipt after a third of that time. If that has not succeeded when a tenth is left, it cancels
// the handler, so that it can end before another worker gets the job.
type receipt struct {
	// valid ends when the receipt is lost or about to expire. handler also ends with the loop.
	valid, handler context.Context
	release        func()
}

// hold extends the receipt of a job until release. It has not begun before a time.
func (j *job) hold(began time.Time) *receipt {
	valid, lose := context.WithCancelCause(context.WithoutCancel(j.ctx))
	handler, cancel := context.WithCancelCause(j.ctx)
	end := func(cause error) {
		cancel(cause)
		lose(cause)
	}
	ended := make(chan struct{})
	// Most jobs end before this, and so need no further goroutine.
	timer := time.AfterFunc(time.Until(began.Add(j.Group.AckWait/3)), func() {
		defer close(ended)
		end(j.keepRenewing(valid, began))
	})
	return &receipt{valid, handler, func() {
		end(nil)
		if !timer.Stop() {
			<-ended
		}
	}}
}

// keepRenewing extends the receipt until ctx ends. It returns the reason if the receipt is lost before.
func (j *job) keepRenewing(ctx context.Context, began time.Time) error {
	ackWait := j.Group.AckWait
	for {
		asked := time.Now()
		inTime, cancel := context.WithDeadline(ctx, began.Add(ackWait-ackWait/10))
		err := j.settle(inTime, toRenew, "", j.lease)
		isLate := err != nil && !errors.Is(err, errStale) && !wake.Pause(inTime, min(retryPause, ackWait/10))
		cancel()
		switch {
		case isLate:
			return errExpiring
		case errors.Is(err, errStale): // a fail-over has lost it, or the group was reset
			return err
		case err == nil:
			if began = asked; !wake.Pause(ctx, time.Until(began.Add(ackWait/3))) {
				return nil
			}
		}
	}
}
