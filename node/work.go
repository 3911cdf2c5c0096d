package node

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"iter"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/node/jobs"
	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/message"
)

// WorkOptions configure [Node.Work]. They are not stored, so give all loops of a group the same ones. The zero value of
// each field but the first two selects its default.
type WorkOptions struct {
	// Topic has the jobs, in all queues that it has or gets. The loops with the same Group share them, and a new group
	// begins with the oldest one.
	Topic, Group string
	// Workers is the number of handlers that run at the same time in this loop, at most 65,536. 0: 16.
	Workers int
	// Ordered runs the jobs of each queue one after the other, across all processes and fail-overs. Producers choose
	// the queue with [QueueOf]. A job that waits for its next attempt holds up its queue, until it becomes a dead
	// letter.
	//
	// A job starts only once its receipt is as safe as an append. The one exception is a full disk at any node, because
	// the workers may have to free it. A crash or a fail-over in that time can repeat jobs out of their order.
	//
	// A handler that ignores its context, or whose process stands still, can overlap the next attempt of its job.
	Ordered bool
	// AckWait is the time after which the job of a dead process counts as failed, and at least a second. It does not
	// limit a handler, because the loop extends the receipts of running jobs. 0: 10 s.
	AckWait time.Duration
	// Backoff has the pauses after the first failed attempt, the second one and so on. A job that fails once more
	// becomes a dead letter. Empty: 1 s, 5 s, 30 s, 2 min and 10 min.
	Backoff []time.Duration
}

const (
	defaultWorkers, maxWorkers = 16, 1 << 16
	defaultAckWait, minAckWait = 10 * time.Second, time.Second
)

var defaultBackoff = []time.Duration{time.Second, 5 * time.Second, 30 * time.Second, 2 * time.Minute, 10 * time.Minute}

func (o *WorkOptions) check() error {
	var fault string
	switch {
	case o.Workers < 0 || o.Workers > maxWorkers:
		fault = fmt.Sprintf("Workers is %d, must be 0 to %d", o.Workers, maxWorkers)
	case o.AckWait != 0 && o.AckWait < minAckWait:
		fault = fmt.Sprintf("AckWait is %v, must be 0 or at least %v", o.AckWait, minAckWait)
	case len(o.Backoff) > 0 && slices.Min(o.Backoff) < 0:
		fault = fmt.Sprintf("Backoff has the negative pause %v", slices.Min(o.Backoff))
	default:
		return nil
	}
	return invalidError("WorkOptions." + fault)
}

// Job is one attempt of a message, for the handler of [Node.Work].
type Job struct {
	// View is the message. It is a copy, so the handler may keep it.
	message.View
	// Attempt counts from 1.
	Attempt int
	// Results are messages that the handler wants to store. If it returns nil, they are appended in one atomic batch
	// with the acknowledgement of the job, and so exactly once. They are never left out as duplicates. If they are
	// invalid, exceed a segment or change a table of package kv, the attempt has failed.
	Results []*message.Message
}

// ErrGiveUp makes a job a dead letter at once, if the error of its handler wraps it.
var ErrGiveUp = jobs.ErrGiveUp

// Work runs a handler for each message of a topic, until ctx ends. Call it at any node, with or without
// [Options].Forward: the loops of a group share the jobs, and go on after a fail-over.
//
// A job is done when its handler returns nil. After an error or a panic it is repeated, with the pauses of
// WorkOptions.Backoff, and at last becomes a [DeadLetter]. Each job runs at least once, and again if its process or
// the master fails before the acknowledgement is stored. Job.Results are stored only once all the same.
//
// The context of a handler ends with ctx, and shortly before its receipt expires because no master has extended it. An
// error of the handler then uses up no attempt, and the job is due again at once.
//
// While its handlers are quick, the loop takes the jobs of the next 10 ms ahead. If the process dies, they lose an
// attempt like the running ones.
//
// Work returns when all handlers have, with the error of ctx, an [ErrInvalid], or warmlog.ErrClosed. Let it return
// before you close the node, or its jobs wait for WorkOptions.AckWait.
//
// The state of the group is that of package group, whose calls can list, move and delete it. As there, the group skips
// jobs that a limit or a trim has deleted, or that are corrupt. The master logs their number.
func (n *Node) Work(ctx context.Context, o WorkOptions, handler func(context.Context, *Job) error) error {
	if handler == nil {
		return invalidError("the handler is nil")
	}
	group := jobs.Group{Name: o.Group, Options: workqueue.Options{
		Topics: []string{o.Topic}, Ordered: o.Ordered, AckWait: cmp.Or(o.AckWait, defaultAckWait),
		Backoff: defaultBackoff,
	}}
	if len(o.Backoff) > 0 {
		group.Backoff = slices.Clone(o.Backoff)
	}
	if err := cmp.Or(o.check(), checkWorkGroup(group), n.lifecycle.CheckOpen()); err != nil {
		return err
	}
	loop := jobs.Loop{
		Worker: jobs.Worker{Client: n.calls.Client, Group: group}, Handlers: cmp.Or(o.Workers, defaultWorkers),
		Logger: n.lifecycle.Logger(),
		Handle: func(ctx context.Context, v message.View, attempt int) ([]*message.Message, error) {
			job := &Job{View: v, Attempt: attempt}
			err := handler(ctx, job)
			return job.Results, err
		},
	}
	return loop.Run(ctx)
}

func checkWorkGroup(g jobs.Group) error {
	if err := g.Check(g.Name); err != nil {
		return invalidError(err.Error())
	}
	return nil
}

// orderedQueues is the number of queues that QueueOf chooses from. Changing it would reorder the jobs of each key.
const orderedQueues = 64

// QueueOf returns the queue for the jobs of a key, such as a customer. Use it as the QueueID of their messages, so that
// WorkOptions.Ordered runs them in the order of their appends. It is the CRC-32 of the key modulo 64, so up to 64 jobs
// of different keys run at the same time. If you create the topic with a number of Queues, give it 64.
func QueueOf(key string) int32 { return int32(crc32.ChecksumIEEE([]byte(key)) % orderedQueues) }

// DeadLetter describes a job that has failed for good. Its message is in queue 0 of the topic "%DLQ%" followed by the
// name of its group, or of the DeadLetterTopic of package group, at the offset ID.
type DeadLetter struct {
	ID int64 `json:"id"`
	// Topic, QueueID and Offset are the place of the job. If the message has had no room for them among its properties,
	// or release 0.7 has made the letter, QueueID is 0 and Offset is -1.
	Topic    string `json:"topic"`
	QueueID  int32  `json:"queueId"`
	Offset   int64  `json:"offset"`
	Attempts int    `json:"attempts"`
	// Error has the first KiB of the error of the last attempt.
	Error string `json:"error"`
}

// DeadLetters yields the dead letters of a group that were not retried, the oldest first. It works at any node, and
// ends after an error.
func (n *Node) DeadLetters(ctx context.Context, group string) iter.Seq2[DeadLetter, error] {
	return func(yield func(DeadLetter, error) bool) {
		if err := checkWorkGroup(jobs.Group{Name: group}); err != nil {
			yield(DeadLetter{}, err)
			return
		}
		for letter, err := range jobs.DeadLetters(ctx, n.calls.Client, group, 0) {
			if !yield(DeadLetter(letter), err) {
				return
			}
		}
	}
}

// Retry makes a dead letter due again, with all its attempts, for its own group alone. It works at any node, and fails
// with [ErrInvalid] if the letter does not exist or was retried before.
//
// The job is a copy of the letter in the topic "%RETRY%GROUP+TOPIC", because the original may be trimmed. So it runs
// beside the later jobs of its key, and not in their order.
func (n *Node) Retry(ctx context.Context, group string, id int64) error {
	if err := checkWorkGroup(jobs.Group{Name: group}); err != nil {
		return err
	}
	return jobs.Retry(ctx, n.calls.Client, group, id)
}
