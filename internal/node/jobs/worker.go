package jobs

import (
	"context"
	"iter"
	"math/rand/v2"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/memo"
	"github.com/warmlog/warmlog/internal/node/calls"
	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/message"
)

// Worker makes the calls of a group at the master. Its methods are those of workqueue.Group.
type Worker struct {
	Client *calls.Client
	Group  Group
}

const (
	// pollTime is how long a take waits at the master. A caller that stops waits for its answer, because the master may
	// have taken messages for it.
	pollTime = 250 * time.Millisecond
	// stopGrace limits that wait, and that for the last calls of a loop.
	stopGrace = 3 * time.Second
)

// graceful returns a context that ends stopGrace after another one.
func graceful(ctx context.Context) (context.Context, func()) {
	later, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(stopGrace, cancel) })
	return later, func() {
		stop()
		cancel()
	}
}

func (w *Worker) take(ctx context.Context, d workqueue.Demand) (*taken, error) {
	d.Token = rand.Int64() | 1
	answer := &taken{}
	return answer, w.Client.Do(ctx, calls.TakeJobs, &take{w.Group, d}, answer)
}

// Pull waits for a batch.
func (w *Worker) Pull(ctx context.Context, max int, b *workqueue.Batch) error {
	later, cancel := graceful(ctx)
	defer cancel()
	b.Reset()
	for {
		wait := pollTime
		if deadline, ok := ctx.Deadline(); ok {
			wait = min(wait, time.Until(deadline))
		}
		err := w.fill(later, workqueue.Demand{Max: max, Wait: wait, IsOneBatch: true}, b)
		if len(b.Leases) > 0 {
			return nil
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			return err
		}
	}
}

// Take is Pull without a wait for messages.
func (w *Worker) Take(max int, b *workqueue.Batch) error {
	ctx, cancel := context.WithTimeout(context.Background(), stopGrace)
	defer cancel()
	b.Reset()
	return w.fill(ctx, workqueue.Demand{Max: max, IsOneBatch: true}, b)
}

func (w *Worker) fill(ctx context.Context, d workqueue.Demand, b *workqueue.Batch) error {
	answer, err := w.take(ctx, d)
	if err != nil {
		return err
	}
	b.Lost, b.DeadLetters, b.IsAtLimit = b.Lost+answer.lost, b.DeadLetters+answer.deadLetters, answer.isAtLimit
	if len(answer.leases) == 0 {
		return nil
	}
	views := make([]message.View, len(answer.records))
	for i, record := range answer.records {
		views[i], b.Bytes = message.ViewOf(record), b.Bytes+int64(len(record))
	}
	memo.SetRecords(&b.Batch, views)
	b.Leases, b.Status, b.NextOffset = answer.leases, getmessage.Found, answer.leases[len(answer.leases)-1].Offset+1
	return nil
}

func (w *Worker) settle(ctx context.Context, v verdict, cause string, leases ...workqueue.Lease) error {
	cause = cause[:min(len(cause), workqueue.MaxCause)]
	return w.Client.Do(ctx, calls.SettleJob, &settlement{Group: w.Group, verdict: v, leases: leases, cause: cause}, nil)
}

// Ack acknowledges messages.
func (w *Worker) Ack(ctx context.Context, leases ...workqueue.Lease) error {
	return w.settle(ctx, toAck, "", leases...)
}

// Extend changes the invisible time of a message.
func (w *Worker) Extend(ctx context.Context, l workqueue.Lease, d time.Duration) (workqueue.Lease, error) {
	r := &settlement{Group: w.Group, verdict: toExtend, leases: []workqueue.Lease{l}, duration: d}
	answer := &settlement{}
	if err := w.Client.Do(ctx, calls.SettleJob, r, answer); err != nil || len(answer.leases) != 1 {
		return l, err
	}
	l.Attempt, l.Until = answer.leases[0].Attempt, answer.leases[0].Until
	return l, nil
}

// Finish acknowledges a message, and appends its results in the same atomic batch.
func (w *Worker) Finish(ctx context.Context, l workqueue.Lease, results ...*message.Message) error {
	if len(results) == 0 {
		return w.Ack(ctx, l)
	}
	r := &settlement{Group: w.Group, leases: []workqueue.Lease{l}, results: results}
	return w.Client.Do(ctx, calls.FinishJob, r, nil)
}

// DeadLetters yields the dead letters of a group that were not retried, from an ID on. It ends after an error.
func DeadLetters(
	ctx context.Context, c *calls.Client, group string, id int64,
) iter.Seq2[workqueue.DeadLetter, error] {
	return func(yield func(workqueue.DeadLetter, error) bool) {
		for r := (letterRequest{group, id}); ; {
			var page letters
			if err := c.Do(ctx, calls.ListDeadLetters, &r, &page); err != nil {
				yield(workqueue.DeadLetter{}, err)
				return
			}
			for _, letter := range page {
				if r.id = letter.ID + 1; !yield(letter, nil) {
					return
				}
			}
			if len(page) < lettersPerCall {
				return
			}
		}
	}
}

// Retry makes a dead letter of a group due again.
func Retry(ctx context.Context, c *calls.Client, group string, id int64) error {
	return c.Do(ctx, calls.RetryDeadLetter, &letterRequest{group, id}, nil)
}
