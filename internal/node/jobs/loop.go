package jobs

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/message"
)

// Handler runs one attempt of a job, and returns its results.
type Handler func(ctx context.Context, job message.View, attempt int) ([]*message.Message, error)

// Loop runs the handlers of node.Node.Work.
//
// It takes one job for each idle handler, so that no job waits at one node while another node is idle. Short jobs would
// then spend most of their time waiting for the master, so the loop also takes as many ahead as it has just finished
// within aheadTime. It gives those back if its handlers turn out to be busy.
//
// A handler does not wait for the report of its job (report.go), so many reports and takes share one sync.
type Loop struct {
	Worker
	Handlers int
	Handle   Handler
	Logger   *slog.Logger

	ctx      context.Context // of the handlers
	waiting  chan *job       // taken, and not started
	held     atomic.Int64    // jobs that wait or run
	finished atomic.Int64    // handlers that have returned since the loop has last counted them
	freed    chan struct{}   // signalled when held has fallen
	handlers sync.WaitGroup
	reports
}

const (
	// aheadTime and maxAhead limit the jobs that wait for a handler.
	aheadTime = 10 * time.Millisecond
	maxAhead  = 512
	// retryPause is the time after which a call that the master has refused is repeated.
	retryPause = 250 * time.Millisecond
)

// Run runs the loop until ctx ends, and returns once all handlers have.
func (l *Loop) Run(ctx context.Context) error {
	var stop context.CancelCauseFunc
	l.ctx, stop = context.WithCancelCause(ctx)
	defer stop(nil)
	defer l.Client.AfterClose(func() { stop(warmlog.ErrClosed) })()
	l.waiting, l.freed = make(chan *job, l.Handlers+maxAhead), make(chan struct{}, 1)
	l.startReports()
	for range l.Handlers {
		l.handlers.Go(l.runJobs)
	}
	stop(l.takeJobs())
	l.returnWaiting()
	close(l.waiting)
	l.handlers.Wait()
	l.endReports()
	return cmp.Or(ctx.Err(), context.Cause(l.ctx))
}

// takeJobs takes jobs until the loop stops, or until an error shows that it cannot go on.
func (l *Loop) takeJobs() error {
	later, cancel := graceful(l.ctx)
	defer cancel()
	busy := time.NewTimer(pollTime)
	defer busy.Stop()
	for rate := (pace{since: time.Now()}); l.ctx.Err() == nil; {
		room := l.Handlers + rate.update(&l.finished) - int(l.held.Load())
		if room <= 0 {
			busy.Reset(pollTime)
			select {
			case <-l.freed:
			case <-busy.C:
				l.returnWaiting()
			case <-l.ctx.Done():
			}
			continue
		}
		switch err := l.takeOnce(later, room); {
		case errors.Is(err, warmlog.ErrClosed), errors.Is(err, warmlog.ErrInvalid):
			return err
		case err != nil && l.ctx.Err() == nil:
			l.Logger.Warn("workers get no jobs, retrying", "group", l.Group.Name, "error", err)
			wake.Pause(l.ctx, 4*retryPause)
		}
	}
	return nil
}

func (l *Loop) takeOnce(ctx context.Context, room int) error {
	asked := time.Now()
	answer, err := l.take(ctx, workqueue.Demand{Max: room, Wait: pollTime})
	if err != nil {
		return err
	}
	l.held.Add(int64(len(answer.leases)))
	for i, lease := range answer.leases {
		l.waiting <- &job{lease: lease, view: message.ViewOf(answer.records[i]), began: asked.Add(answer.waited)}
	}
	return nil
}

// pace is the number of jobs that a loop finishes in aheadTime.
type pace struct {
	since time.Time
	jobs  int
}

// update returns that number, up to maxAhead. It takes the jobs from a counter once in aheadTime.
func (p *pace) update(finished *atomic.Int64) int {
	if took := time.Since(p.since); took >= aheadTime {
		p.since, p.jobs = time.Now(), int(min(finished.Swap(0)*int64(aheadTime)/int64(took), maxAhead))
	}
	return p.jobs
}

// returnWaiting gives back the jobs that no handler has started.
func (l *Loop) returnWaiting() {
	var leases []workqueue.Lease
	for isEmpty := false; !isEmpty; {
		select {
		case j := <-l.waiting:
			leases = append(leases, j.lease)
		default:
			isEmpty = true
		}
	}
	if l.held.Add(-int64(len(leases))); len(leases) > 0 {
		l.inBackground(func(ctx context.Context) { l.warn(leases[0], l.settle(ctx, toReturn, "", leases...)) })
	}
}

// runJobs is the goroutine of a handler.
func (l *Loop) runJobs() {
	hasExited := true
	defer func() {
		if hasExited { // the handler has called runtime.Goexit
			l.handlers.Go(l.runJobs)
		}
	}()
	for j := range l.waiting {
		l.run(j)
	}
	hasExited = false
}
