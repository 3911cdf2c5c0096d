package jobs

import (
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/message"
)

// ErrGiveUp is node.ErrGiveUp.
var ErrGiveUp = errors.New("the job is given up")

var errExited = errors.New("the handler has called runtime.Goexit")

// job is one attempt.
type job struct {
	lease workqueue.Lease
	view  message.View
	began time.Time // the receipt has not begun before

	receipt *receipt
	results []*message.Message
	failure error
	// isInterrupted is set if the attempt does not count, because the loop has cancelled it or has not started it.
	isInterrupted bool
}

// run runs the handler of a job, and has its outcome reported.
func (l *Loop) run(j *job) {
	j.receipt, j.failure = l.hold(j), errExited
	defer func() {
		if p := recover(); p != nil {
			j.failure = fmt.Errorf("panic: %v", p)
			l.Logger.Error("the handler of a job has panicked", "group", l.Group.Name, "topic", j.lease.Topic,
				"queue", j.lease.QueueID, "offset", j.lease.Offset, "error", j.failure, "stack", string(debug.Stack()))
		}
		if j.failure != nil && j.receipt.handler.Err() != nil && !errors.Is(j.failure, ErrGiveUp) {
			j.isInterrupted = true
		}
		l.report(j)
		l.finished.Add(1)
		l.held.Add(-1)
		select {
		case l.freed <- struct{}{}:
		default:
		}
	}()
	// After a long wait for the master's answer, the receipt could expire before its first extension.
	if j.isInterrupted = l.ctx.Err() != nil || time.Since(j.began) >= l.Group.AckWait/2; !j.isInterrupted {
		j.results, j.failure = l.Handle(j.receipt.handler, j.view, j.lease.Attempt)
	}
}
