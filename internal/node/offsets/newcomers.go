package offsets

import (
	"context"
	"sync"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/positions"
)

// A group that does not begin at the first message must keep its start. If it chose again after a crash, it would skip
// the messages that have arrived since. So it gets offsets in all queues of its topic at once, and these are durable
// before a consumer reads. A queue in which it has no offset later is a new one, and is read from its first message.
//
// Only a master chooses: of two offsets the higher one wins, so a second choice at a slave would skip messages.

// newcomers are the groups whose first offsets are being chosen, or are not durable yet.
type newcomers struct {
	mu sync.Mutex
	// attempts has the groups, each with its topic and queue 0. A channel is closed at the end of the running attempt.
	// It is nil if the last attempt has set the offsets, but has not made them durable. Guarded by mu.
	attempts map[Position]chan struct{}
}

// Start gives a group offsets in the queues of a topic, unless it has or has had offsets there. It returns when they
// are durable. choose returns the offset for one of the queues that list returns.
func (t *Table) Start(
	ctx context.Context, topic, group string, list func() ([]int32, error), choose func(queue int32) (int64, error),
) error {
	key := Position{Topic: topic, Group: group}
	if isDue, err := t.beginAttempt(ctx, key); !isDue {
		return err
	}
	isUnsaved := false
	defer func() { t.newcomers.endAttempt(key, isUnsaved) }()
	if t.isNew(key) {
		if err := t.chooseAll(key, list, choose); err != nil {
			return err
		}
	}
	err := t.FlushAll(ctx)
	if isUnsaved = err != nil && !fsutil.NoSpace(err); isUnsaved { // no message arrives on a full disk
		return err
	}
	return nil
}

func (t *Table) isNew(p Position) bool {
	return !t.Current().HasProgress(p.Topic, p.Group) && !t.IsFormer(p)
}

// beginAttempt waits for the attempt of another caller, and reports whether this caller has to make one.
func (t *Table) beginAttempt(ctx context.Context, key Position) (isDue bool, err error) {
	n := &t.newcomers
	for {
		isNew := t.isNew(key) // first: an attempt is listed before it sets offsets
		n.mu.Lock()
		running, isListed := n.attempts[key]
		if isDue = running == nil && (isNew || isListed); isDue {
			if n.attempts == nil {
				n.attempts = map[Position]chan struct{}{}
			}
			n.attempts[key] = make(chan struct{})
		}
		n.mu.Unlock()
		if running == nil {
			return isDue, nil
		}
		select {
		case <-running:
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
}

func (n *newcomers) endAttempt(key Position, isUnsaved bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	close(n.attempts[key])
	if n.attempts[key] = nil; !isUnsaved {
		delete(n.attempts, key)
	}
}

// chooseAll sets the first offsets of a group. Each names the epoch and the generation from before its choice, so it
// follows a fail-over or a deletion in between.
func (t *Table) chooseAll(key Position, list func() ([]int32, error), choose func(int32) (int64, error)) error {
	if !t.log.MayWrite() {
		return t.log.RefuseAsSlave()
	}
	epoch := t.epoch.Load()
	queues, err := list()
	if err != nil {
		return err
	}
	entries := make([]positions.Entry, len(queues), len(queues)+1)
	for i, queue := range queues {
		e := positions.Entry{Key: Position{Topic: key.Topic, Group: key.Group, Queue: queue}, Epoch: epoch}
		e.Generation = t.generationOf(e)
		if e.Offset, err = choose(queue); err != nil {
			return err
		}
		entries[i] = e
	}
	if len(entries) == 0 { // offset 0 in queue 0 shows that the group has started
		e := positions.Entry{Key: key, Epoch: epoch}
		e.Generation = t.generationOf(e)
		entries = append(entries, e)
	}
	if err := t.reserve(key, len(entries)); err != nil {
		return err
	}
	t.positions.BeginAll(entries)
	t.options.Urgent()
	return nil
}
