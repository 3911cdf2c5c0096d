package offsets

import (
	"context"
	"sync"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/base/tasks"
	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/store/history"
	"github.com/warmlog/warmlog/internal/store/work"
)

// A group that does not begin at the first message must keep its start. If it chose again after a crash, it would skip
// the messages that have arrived since. So it gets offsets in all queues of its topic at once, and these are durable
// before a consumer reads. A queue in which it has no offset later is a new one, and is read from its first message.
//
// Only a master chooses: of two offsets the higher one wins, so a second choice at a slave would skip messages. The
// next master must not add a second choice either. If appends wait for slaves, the offsets are therefore a record
// first, and count only in a log with that record. A master either finds it in its log, or no node keeps that choice.

// newcomers are the groups whose first offsets are being chosen, or are not durable yet.
type newcomers struct {
	mu sync.Mutex
	// attempts has the groups, each with its topic and queue 0. A channel is closed at the end of the running attempt.
	// It is nil if the last attempt has set the offsets, but has not made them durable. Guarded by mu.
	attempts map[Position]chan struct{}
}

// Start gives a group offsets in the queues of a topic, unless it has or has had offsets there. It returns when they
// are durable. choose returns the offset for one of the queues that list returns, and is called concurrently.
func (t *Table) Start(
	ctx context.Context, topic, group string, list func() ([]int32, error), choose func(queue int32) (int64, error),
) error {
	key, term := Position{Topic: topic, Group: group}, t.log.Term()
	if isDue, err := t.beginAttempt(ctx, key); err != nil {
		return err
	} else if !isDue {
		if _, visible := t.log.Bounds(); !t.log.MayWrite() || visible < t.log.AcceptedFrom() {
			return t.awaitRecord(ctx, key, term) // it may be among the records that this node still hides
		}
		return nil
	}
	isUnsaved := false
	defer func() { t.newcomers.endAttempt(key, isUnsaved) }()
	if t.isNew(key) {
		if err := t.chooseAll(ctx, key, term, list, choose); err != nil {
			return err
		}
	}
	err := t.FlushAll(ctx)
	if err == nil || fsutil.NoSpace(err) { // no message arrives on a full disk
		err = t.awaitRecord(ctx, key, term)
	}
	isUnsaved = err != nil
	return err
}

// awaitRecord waits until enough slaves have the record with the start of a group, if there is one.
func (t *Table) awaitRecord(ctx context.Context, key Position, term int64) error {
	_, visible := t.log.Bounds()
	if end, isHidden := t.consumers.ResultsAbove(key.Topic, key.Group, visible); isHidden {
		if !t.log.MayWrite() {
			return t.log.RefuseAsSlave()
		}
		if err := t.log.AwaitHeld(ctx, end); err != nil {
			return err
		}
	}
	if term != t.log.Term() { // the log may have lost the record
		return t.log.RefuseAsSlave()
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
func (t *Table) chooseAll(
	ctx context.Context, key Position, term int64, list func() ([]int32, error), choose func(int32) (int64, error),
) error {
	if !t.log.MayWrite() {
		return t.log.RefuseAsSlave()
	}
	release := t.holdTrims(ctx, key.Topic)
	defer release()
	epoch := t.epoch.Load()
	queues, err := list()
	if err != nil {
		return err
	}
	if t.MayLackGroups() {
		queues = nil // each counts as a new one
	}
	entries := make([]positions.Entry, len(queues), len(queues)+1)
	err = tasks.Each(len(queues), history.Width, func(i int) (err error) {
		e := &entries[i]
		e.Key, e.Epoch = Position{Topic: key.Topic, Group: key.Group, Queue: queues[i]}, epoch
		e.Generation = t.generationOf(*e)
		e.Offset, err = choose(e.Queue)
		e.Offset = max(e.Offset, t.fence.First(key.Topic, e.Queue))
		return err
	})
	if err != nil {
		return err
	}
	if len(entries) == 0 { // offset 0 in queue 0 shows that the group has started
		e := positions.Entry{Key: key, Epoch: epoch}
		e.Generation = t.generationOf(e)
		entries = append(entries, e)
	}
	if err := t.reserve(key, len(entries)); err != nil {
		return err
	}
	defer t.options.Urgent()
	if t.options.WaitsForSlaves() {
		if err := t.recordStart(ctx, term, entries); !fsutil.NoSpace(err) {
			return err
		}
	}
	t.consumers.BeginAll(entries)
	return nil
}

// recordStart appends the first offsets of a group, also while slaves are missing, and then adds them to the table.
func (t *Table) recordStart(ctx context.Context, term int64, entries []positions.Entry) error {
	t.recordMu.Lock()
	defer t.recordMu.Unlock()
	stamp := max(t.consumers.Deletion(entries[0].Topic, ""), t.consumers.Deletion("", entries[0].Group))
	for rest := entries; len(rest) > 0; {
		m, count := newRecord(), 0
		for ; count < len(rest) && len(m.Body) < maxRecordBody; count++ {
			rest[count].Stamp = stamp
			m.Body = appendEntry(m.Body, resultsItem, &rest[count])
		}
		end, err := t.log.Write(ctx, work.Class{Origin: work.Repeatable, ReplicasOptional: true}, term, m)
		if err != nil {
			return err
		}
		for i := range count {
			rest[i].Results = end
		}
		rest = rest[count:]
	}
	inTerm := func(e positions.Entry, _ *positions.Entry) (positions.Entry, bool) { return e, term == t.log.Term() }
	t.consumers.Apply(positions.Changes{Entries: entries}, inTerm)
	return nil
}
