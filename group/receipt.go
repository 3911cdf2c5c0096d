package group

import (
	"context"
	"time"

	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/message"
)

// ErrStale is the error for a receipt that is no longer valid. Its message was acknowledged, taken again or deleted, or
// Seek was called.
var ErrStale = workqueue.ErrStale

// Lease is the receipt for a taken message, with which a worker acknowledges it. It has these fields:
//
//	Topic   string
//	QueueID int32
//	Offset  int64
//	Token   int64 // the same for all receipts of a batch, or of a holder; not secret
//	Attempt int   // from 1
//	Until   time.Time
//	Holder  string // see Request.Holder
//
// The message is invisible up to Until. The receipt stays valid after that, as long as the message is not taken again.
// Topic, QueueID, Offset and Token identify it; methods ignore the other fields. The method String returns the receipt
// as text for [ParseLease], which can be a part of a URL.
type Lease = workqueue.Lease

// ParseLease returns the receipt for the text of Lease.String, without Attempt, Until and Holder.
func ParseLease(handle string) (Lease, error) { return workqueue.ParseLease(handle) }

// Ack acknowledges messages, and returns when that has the store's durability, and the replicas that keep up.
// Concurrent calls share records and syncs. If some receipts are stale, it acknowledges the others and returns
// [ErrStale].
//
// An acknowledgement is as durable as a message: it survives a power cut unless the store is [warmlog.Written]. On a
// full disk it stays in memory at first: see [warmlog.ProgressUnsaved].
//
// If the store refuses a shared record for another reason than a full disk, such as a change of the role, each of its
// calls returns the error, and none takes effect.
func (g *Group) Ack(ctx context.Context, leases ...Lease) error {
	if g.remote != nil {
		return g.remote.Ack(ctx, leases...)
	}
	return g.inner.Ack(ctx, leases...)
}

// AckOffsets is [Group.Ack] without receipts: it acknowledges the pending messages at offsets of a queue, whichever
// worker has taken them, and returns their number. It ignores all other offsets.
func (g *Group) AckOffsets(ctx context.Context, topic string, queueID int32, offsets ...int64) (int, error) {
	return g.inner.AckOffsets(ctx, topic, queueID, offsets...)
}

// Extend keeps a message invisible for d from now, and waits like Ack. The token stays the same. With 0 the message is
// visible at once, without its backoff.
//
// On a full disk it can fail with [warmlog.ErrNoSpace], and then changes nothing.
func (g *Group) Extend(ctx context.Context, l Lease, d time.Duration) (Lease, error) {
	if g.remote != nil {
		return g.remote.Extend(ctx, l, d)
	}
	return g.inner.Extend(ctx, l, d)
}

// Forward acknowledges a message and appends another one. Both take effect or neither, also in a crash or fail-over. It
// waits for replicas as an append does.
//
// On a full disk there is space for the messages of the oldest segment, which [Group.Pull] then takes first. For a
// later one Forward can fail with [warmlog.ErrNoSpace] until retention has deleted that segment. See also
// [warmlog.ResultsTooLarge].
//
// The same holds for dead letters. One that finds no space is tried again after Options.AckWait.
func (g *Group) Forward(ctx context.Context, l Lease, m *message.Message) error {
	if g.remote != nil && m == nil {
		return g.remote.Ack(ctx, l)
	}
	if g.remote != nil {
		return g.remote.Finish(ctx, l, m)
	}
	return g.inner.Forward(ctx, l, m)
}
