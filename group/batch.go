package group

import (
	"context"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/node/workqueue"
)

// ErrNoPosition is the error of a request with MustExist for a queue in which the group has no position.
var ErrNoPosition = workqueue.ErrNoPosition

// Batch has taken messages of one queue, without a copy. Leases[i] is the receipt for Records()[i]. The zero Batch is
// ready for use, and can be reused. The records are read-only, and valid until the batch is released or used again. The
// receipts stay valid.
//
// Lost and Corrupt report the messages that the call has skipped for good, also if it has failed afterwards. Corrupt
// has up to 1,024 of them, and Lost counts the others. The Logger of the scheduler gets both numbers, too.
type Batch struct {
	getmessage.Batch
	Leases []Lease
	// DeadLetters is the number of messages that the call has moved to the dead-letter topic.
	DeadLetters int
	// IsAtLimit is set if a queue has Options.MaxPending unacknowledged messages. Its later messages are not taken
	// until some of those are acknowledged. A call that has found messages reports only the queues that it has read.
	IsAtLimit bool
}

// Request selects messages of one queue for [Group.TakeFrom] and [Group.Wait]. The queue need not belong to
// Options.Topics. A worker that takes from all of those calls [Group.Pull], and needs no request.
type Request struct {
	Topic   string
	QueueID int32
	// Max limits the number of messages, like the store's Options.Limits. 0: 32. A batch has at most 511, and fewer
	// with segments below 64 KiB. Only Options.Limits of the store raises its size, which is 256 KiB by default.
	Max int
	// AckWait is the invisible time. 0: Options.AckWait.
	AckWait time.Duration
	// Filter selects among the messages that were never taken. The group skips the others for good, also for
	// its other workers, because filters cannot be compared. So give all workers of a group the same filter.
	Filter getmessage.Filter
	// Start is the offset at which the group begins if it has no position in the queue: [First], [Last] or another one.
	// A start at Last must be stored, because the end moves, so it can fail on a full disk.
	Start int64
	// MustExist makes the call fail with [ErrNoPosition] instead of beginning at Start, also while it waits. A server
	// whose clients create groups with [Group.Seek] sets it, so that no worker brings a deleted group back.
	MustExist bool
	// Holder names the worker in up to 255 bytes, for [Group.Pending]. All receipts of a holder have the same token.
	// They become stale only when another holder takes their messages.
	Holder string
	// Ordered allows one batch per queue: no message is taken while another one is invisible.
	Ordered bool
	// MaxAttempts is how often a message is taken before it becomes a dead letter. 0: as Options.Backoff implies.
	// The last attempt has a batch of its own, so with 1 each batch has one message.
	MaxAttempts int
}

func (r *Request) inner() workqueue.Request {
	return workqueue.Request{
		Topic: r.Topic, QueueID: r.QueueID, Max: r.Max, AckWait: r.AckWait, Filter: r.Filter, Start: r.Start,
		MustExist: r.MustExist, Holder: r.Holder, Ordered: r.Ordered, MaxAttempts: r.MaxAttempts,
	}
}

// Pull is like [Group.Take], but waits until it has at least one message. Waiting calls are served in the order of
// their arrival, and a message wakes only one of them.
func (g *Group) Pull(ctx context.Context, max int, b *Batch) error {
	if g.remote != nil && b != nil {
		return g.remote.Pull(ctx, max, (*workqueue.Batch)(b))
	}
	defer g.inner.LogSkipped((*workqueue.Batch)(b))
	return g.inner.Pull(ctx, max, (*workqueue.Batch)(b))
}

// Take is [Group.TakeFrom] for up to max messages of Options.Topics, whose queues take turns. Those on disk are read
// in the order of the log. Idle and blocked queues do not add to its cost, except in the first call at a master.
func (g *Group) Take(max int, b *Batch) error {
	if g.remote != nil && b != nil {
		return g.remote.Take(max, (*workqueue.Batch)(b))
	}
	defer g.inner.LogSkipped((*workqueue.Batch)(b))
	return g.inner.Take(max, (*workqueue.Batch)(b))
}

// TakeFrom takes messages of one queue, first those that are visible again. The batch is empty if none is visible: see
// [Group.Wait].
//
// The receipts survive a crash of the process, but the call waits neither for their sync nor for slaves. A Flushed
// store syncs them with the next record, or within 10 ms. If a power cut or a fail-over loses a receipt, its message is
// visible again, its attempt does not count, and the receipt is stale.
//
// An ordered call waits until its receipts have the store's durability and replicas, but at most for the invisible
// time. If ctx ends, it waits up to a second longer. If the wait fails, the call returns the error and no messages.
// They may then stay invisible until their leases expire.
func (g *Group) TakeFrom(ctx context.Context, req Request, b *Batch) error {
	defer g.inner.LogSkipped((*workqueue.Batch)(b))
	return g.inner.TakeFrom(ctx, req.inner(), (*workqueue.Batch)(b))
}

// Wait returns when [Group.TakeFrom] may find messages for one of the requests: a message has arrived or is visible
// again, or an acknowledgement has unblocked a queue. It takes nothing, and does not apply filters. It fails when
// ctx ends, the store becomes a slave, or the scheduler closes.
//
// Of the calls that wait for the same queues, the oldest returns first. The next one returns if messages are left after
// the group has taken some. If the group takes none for 250 ms, all return.
func (g *Group) Wait(ctx context.Context, requests ...Request) error {
	inner := make([]workqueue.Request, len(requests))
	for i := range requests {
		inner[i] = requests[i].inner()
	}
	return g.inner.Wait(ctx, inner...)
}

// Sync returns when the receipts of earlier calls have the store's durability, and the replicas that keep up. Unlike
// [warmlog.Store.Sync], it succeeds while slaves are missing or the disk is full.
func (g *Group) Sync(ctx context.Context) error {
	return g.inner.Sync(ctx)
}
