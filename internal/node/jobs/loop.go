package jobs

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/message"
)

// ErrGiveUp is node.ErrGiveUp.
var ErrGiveUp = errors.New("the job is given up")

// errExpiring ends the context of a handler whose receipt could not be extended in time.
var errExpiring = errors.New("the receipt of the job is about to expire, because no master has extended it")

// Handler runs one attempt of a job, and returns its results.
type Handler func(ctx context.Context, job message.View, attempt int) ([]*message.Message, error)

// Loop runs the handlers of node.Node.Work.
//
// It takes only as many jobs as it has idle handlers, so no job waits at one node while another one is idle. Each job
// has a goroutine, which runs the handler and reports the outcome. The handler counts as idle during that report, so
// the next take shares its sync.
type Loop struct {
	Worker
	Handlers int
	Handle   Handler
	Logger   *slog.Logger

	ctx        context.Context // of the handlers
	idle       chan struct{}   // has an element for each idle handler
	unreported *semaphore.Weighted
	running    sync.WaitGroup
}

const (
	// maxUnreported limits the jobs whose outcomes wait for a master. Further ones keep their handlers.
	maxUnreported = 1024
	// retryPause is the time after which a call that the master has refused is repeated.
	retryPause = 250 * time.Millisecond
)

// Run runs the loop until ctx ends, and returns once all handlers have.
func (l *Loop) Run(ctx context.Context) error {
	var stop context.CancelCauseFunc
	l.ctx, stop = context.WithCancelCause(ctx)
	l.idle, l.unreported = make(chan struct{}, l.Handlers), semaphore.NewWeighted(maxUnreported)
	for range l.Handlers {
		l.idle <- struct{}{}
	}
	defer l.Client.AfterClose(func() { stop(warmlog.ErrClosed) })()
	later, cancel := graceful(l.ctx)
	defer cancel()
	for l.ctx.Err() == nil {
		if err := l.takeJobs(later); errors.Is(err, warmlog.ErrClosed) || errors.Is(err, warmlog.ErrInvalid) {
			stop(err)
		} else if err != nil && l.ctx.Err() == nil {
			l.Logger.Warn("workers get no jobs, retrying", "group", l.Group.Name, "error", err)
			wake.Pause(l.ctx, 4*retryPause)
		}
	}
	l.running.Wait()
	stop(nil)
	if err := ctx.Err(); err != nil {
		return err
	}
	return context.Cause(l.ctx)
}

// takeJobs starts a job for each idle handler, as far as the master has some.
func (l *Loop) takeJobs(ctx context.Context) error {
	select {
	case <-l.idle:
	case <-l.ctx.Done():
		return nil
	}
	idle := 1 + len(l.idle) // only this goroutine receives
	for range idle - 1 {
		<-l.idle
	}
	asked := time.Now()
	answer, err := l.take(ctx, workqueue.Demand{Max: idle, Wait: pollTime})
	for range idle - len(answer.leases) {
		l.idle <- struct{}{}
	}
	for i, lease := range answer.leases {
		j := &job{Loop: l, lease: lease, view: message.ViewOf(answer.records[i])}
		l.running.Go(func() { j.run(asked.Add(answer.waited)) })
	}
	return err
}

// job is one attempt.
type job struct {
	*Loop
	lease workqueue.Lease
	view  message.View
}

// run runs the handler, and reports the outcome. The receipt has not begun before a time.
func (j *job) run(began time.Time) {
	r := j.hold(began)
	defer r.release()
	var results []*message.Message
	isStarted := j.ctx.Err() == nil && time.Since(began) < j.Group.AckWait/2 // else the answer has taken too long
	failure := errors.New("the handler has called runtime.Goexit")
	defer func() {
		if p := recover(); p != nil {
			failure = fmt.Errorf("panic: %v", p)
			j.Logger.Error("the handler of a job has panicked", "group", j.Group.Name, "topic", j.lease.Topic,
				"queue", j.lease.QueueID, "offset", j.lease.Offset, "error", failure, "stack", string(debug.Stack()))
		}
		isInterrupted := !isStarted || failure != nil && r.handler.Err() != nil && !errors.Is(failure, ErrGiveUp)
		_ = j.unreported.Acquire(context.Background(), 1) // the context does not end
		defer j.unreported.Release(1)
		j.idle <- struct{}{}
		j.report(r.valid, results, failure, isInterrupted)
	}()
	if isStarted {
		results, failure = j.Handle(r.handler, j.view, j.lease.Attempt)
	}
}

// report tells the master the outcome of the job. If that fails, the job returns when its receipt expires.
func (j *job) report(valid context.Context, results []*message.Message, failure error, isInterrupted bool) {
	ctx, cancel := graceful(j.ctx)
	defer cancel()
	var err error
	for isPending := failure == nil; isPending; {
		err = j.Finish(ctx, j.lease, results...)
		if errors.Is(err, warmlog.ErrInvalid) {
			failure = fmt.Errorf("its results cannot be stored: %w", err)
		}
		lacksRoom := errors.Is(err, warmlog.ErrNoSpace) || errors.Is(err, warmlog.ErrBusy)
		isPending = lacksRoom && valid.Err() == nil && wake.Pause(ctx, retryPause)
	}
	switch {
	case isInterrupted:
		err = j.settle(ctx, toReturn, "", j.lease)
	case errors.Is(failure, ErrGiveUp):
		err = j.settle(ctx, toGiveUp, failure.Error(), j.lease)
	case failure != nil:
		err = j.settle(ctx, toFail, failure.Error(), j.lease)
	}
	if err != nil && !errors.Is(err, errStale) {
		j.Logger.Warn("the outcome of a job may not be stored, so the job may run again", "group", j.Group.Name,
			"topic", j.lease.Topic, "queue", j.lease.QueueID, "offset", j.lease.Offset, "error", err)
	}
}
