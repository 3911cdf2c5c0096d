package node

import (
	"context"
	"errors"
	"slices"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/node/offsets"
	"github.com/warmlog/warmlog/internal/store/parts"
)

// The loop of Consume has one goroutine, and a slave can take a round trip or hours to answer. So the loop requests the
// messages of all its queues together, and a queue whose messages only a slave has waits in the background.

// sweep requests the next messages of all queues from a slave, beginning with the one whose turn comes after a queue.
func (l *consumeLoop) sweep(after int32) {
	o, store := &l.options, parts.Of(l.node.store)
	store.Fetched.Sweep(l.key(), store.Prefetch, func() (next []remote.Position) {
		ids := l.queueIDs()
		at, _ := slices.BinarySearch(ids, after)
		for i := 1; i < len(ids); i++ {
			name := remote.Name{Group: o.Group, Topic: o.Topic, QueueID: ids[(at+i)%len(ids)]}
			next = append(next, l.node.nextOf(name))
		}
		return next
	})
}

// key identifies the loop among the readers of the slave's records.
func (l *consumeLoop) key() remote.Name {
	key := remote.Name{Group: l.options.Group, Topic: l.options.Topic}
	if len(l.options.Queues) > 0 {
		key.QueueID = l.options.Queues[0]
	}
	return key
}

// endFetches ends the work that the loop has left in the background.
func (l *consumeLoop) endFetches() {
	l.waits.Close()
	parts.Of(l.node.store).Fetched.Abandon(l.key(), l.watcher.Watches)
}

// nextOf returns where a group continues in a queue.
func (n *Node) nextOf(name remote.Name) remote.Position {
	offset, ok := n.offsets.Offset(offsets.Position{Topic: name.Topic, Group: name.Group, Queue: name.QueueID})
	if !ok {
		offset = remote.Beginning
	}
	return remote.Position{Name: name, Offset: offset}
}

// awaitMessage gives a queue its next turn when a slave has supplied an expired message, or after about a second.
func (l *consumeLoop) awaitMessage(p offsets.Position, offset int64) {
	if offset >= l.batch.MinOffset { // its record is corrupt, and is repaired when the slave returns
		l.waits.Go(p.Queue, func(ctx context.Context) { wake.Pause(ctx, remote.Patience) })
		return
	}
	next := remote.Position{Name: remote.Name{Group: p.Group, Topic: p.Topic, QueueID: p.Queue}, Offset: offset}
	l.waits.Go(p.Queue, func(ctx context.Context) { parts.Of(l.node.store).Prefetch(ctx, next) })
}

// begin gives the group its first offset in a queue, and reports whether it has. If a slave has to tell that offset,
// this happens in the background, and the queue gets a turn afterwards.
func (l *consumeLoop) begin(ctx context.Context, p offsets.Position) (hasBegun bool, err error) {
	n := l.node
	if failure, ok := l.beginFailures.LoadAndDelete(p.Queue); ok {
		return false, failure.(error)
	}
	if !parts.Of(n.store).History.HasOlder(ctx, p.Topic, p.Queue) {
		err := n.begin(ctx, p, true)
		return err == nil, err
	}
	l.sweep(p.Queue)
	l.waits.Go(p.Queue, func(ctx context.Context) {
		if err := n.begin(ctx, p, true); err != nil && !errors.Is(err, warmlog.ErrRole) {
			l.beginFailures.Store(p.Queue, err)
		}
	})
	return false, nil
}
