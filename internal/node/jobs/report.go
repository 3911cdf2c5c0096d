package jobs

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/node/workqueue"
)

// reports tells the master the outcomes of jobs. If that fails, a job returns when its receipt expires.
//
// Plain acknowledgements share their calls. Any other outcome has a call and a goroutine of its own. While the master
// is away, both kinds wait up to a limit, and further ones keep their handlers.
type reports struct {
	acks      chan workqueue.Lease
	slots     chan struct{} // has an element for each goroutine of the other outcomes
	reporting sync.WaitGroup
}

const (
	maxUnreported = 1024
	// ackers is the number of calls with acknowledgements that are in flight. With one, the next job of an ordered
	// queue would wait for the sync of other queues.
	ackers = 4
)

func (l *Loop) startReports() {
	l.acks, l.slots = make(chan workqueue.Lease, maxUnreported), make(chan struct{}, maxUnreported)
	for range ackers {
		l.reporting.Go(l.acknowledge)
	}
}

func (l *Loop) endReports() {
	close(l.acks)
	l.reporting.Wait()
}

// acknowledge sends the acknowledgements that have gathered, until there are no more.
func (l *Loop) acknowledge() {
	for first := range l.acks {
		leases := []workqueue.Lease{first}
		for hasMore := true; hasMore && len(leases) < maxUnreported; {
			var next workqueue.Lease
			select {
			case next, hasMore = <-l.acks:
			default:
				hasMore = false
			}
			if hasMore {
				leases = append(leases, next)
			}
		}
		ctx, cancel := graceful(l.ctx)
		l.warn(first, l.Ack(ctx, leases...))
		cancel()
	}
}

// inBackground makes a call that may outlast the loop by stopGrace.
func (l *Loop) inBackground(call func(context.Context)) {
	l.slots <- struct{}{}
	l.reporting.Go(func() {
		defer func() { <-l.slots }()
		ctx, cancel := graceful(l.ctx)
		defer cancel()
		call(ctx)
	})
}

// report begins to report the outcome of a job.
func (l *Loop) report(j *job) {
	if j.failure == nil && len(j.results) == 0 {
		j.receipt.release()
		l.acks <- j.lease
		return
	}
	l.inBackground(func(ctx context.Context) {
		defer j.receipt.release()
		var err error
		if j.failure == nil {
			if err = l.storeResults(ctx, j); errors.Is(err, warmlog.ErrInvalid) {
				j.failure = fmt.Errorf("its results cannot be stored: %w", err)
			}
		}
		switch {
		case j.isInterrupted:
			err = l.settle(ctx, toReturn, "", j.lease)
		case errors.Is(j.failure, ErrGiveUp):
			err = l.settle(ctx, toGiveUp, j.failure.Error(), j.lease)
		case j.failure != nil:
			err = l.settle(ctx, toFail, j.failure.Error(), j.lease)
		}
		l.warn(j.lease, err)
	})
}

// storeResults acknowledges a job with its results. It waits for disk space while the receipt lasts, because the job
// would use up its attempts otherwise.
func (l *Loop) storeResults(ctx context.Context, j *job) error {
	for {
		err := l.Finish(ctx, j.lease, j.results...)
		lacksRoom := errors.Is(err, warmlog.ErrNoSpace) || errors.Is(err, warmlog.ErrBusy)
		if !lacksRoom || j.receipt.valid.Err() != nil || !wake.Pause(ctx, retryPause) {
			return err
		}
	}
}

// warn logs the failure of a report. A stale receipt is none: another attempt has the job.
func (l *Loop) warn(lease workqueue.Lease, err error) {
	if err != nil && !errors.Is(err, errStale) {
		l.Logger.Warn("the outcome of a job may not be stored, so the job may run again", "group", l.Group.Name,
			"topic", lease.Topic, "queue", lease.QueueID, "offset", lease.Offset, "error", err)
	}
}
