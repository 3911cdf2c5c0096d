package group

import (
	"context"
	"iter"

	"github.com/warmlog/warmlog/progress"
)

// Seek makes the group continue at an offset of a queue, and makes its receipts there stale. It returns when that has
// the store's durability.
//
// A full disk has space for one seek of each stored position out of the oldest segment or to the end, and for
// [Group.Delete], so that these calls can free it. Other seeks soon fail with [warmlog.ErrNoSpace], until retention has
// deleted a segment.
func (g *Group) Seek(ctx context.Context, topic string, queueID int32, offset int64) error {
	return g.inner.Seek(ctx, topic, queueID, offset)
}

// SeekVersion is like [Group.Seek], and stores a number that [Group.Position] returns. A caller that records resets
// outside the log can then detect that a power cut or fail-over has lost one.
func (g *Group) SeekVersion(ctx context.Context, topic string, queueID int32, offset, version int64) error {
	return g.inner.SeekVersion(ctx, topic, queueID, offset, version)
}

// Delete deletes the positions and receipts of the group in the given topics, or in all if none is given. If the group
// is used again, it begins like a new one.
func (g *Group) Delete(ctx context.Context, topics ...string) error {
	return g.inner.Delete(ctx, topics...)
}

// Lags returns the lag in each queue of Options.Topics, and in others in which the group has a position. Taken
// messages count until they are acknowledged: Offset is End minus the number of unacknowledged messages. A slave
// returns no lags.
func (g *Group) Lags(ctx context.Context) ([]progress.Lag, error) {
	return g.inner.Lags(ctx)
}

// Position is the progress of a group in a queue.
type Position struct {
	Begun   bool  // false: the group has no position, and the offsets are 0
	Oldest  int64 // the group is done with all messages below this offset
	Next    int64 // no message from this offset on is taken
	Version int64 // see [Group.SeekVersion]
}

// Position returns the progress in a queue.
func (g *Group) Position(ctx context.Context, topic string, queueID int32) (Position, error) {
	p, err := g.inner.Position(ctx, topic, queueID)
	return Position(p), err
}

// Readers yields the group with its oldest unacknowledged offset, if it reads the queue. It fits Retention.Readers,
// which Retention.KeepUnread requires. A slave yields nothing: its retention reads the positions from the log.
func (g *Group) Readers(topic string, queueID int32) iter.Seq2[string, int64] {
	return g.inner.Readers(topic, queueID)
}
