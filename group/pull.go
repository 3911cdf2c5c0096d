package group

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/schedule/journal"
)

// maxSleep is the time after which a waiting call notices a new queue, or a step of the clock.
const maxSleep = 250 * time.Millisecond

// queueList has the queues of Options.Topics. Listing them takes time for each queue of the store.
type queueList struct {
	requests []Request
	at       time.Time
}

// queues returns a list that was made after a time.
func (g *Group) queues(after time.Time) []Request {
	if l := g.listed.Load(); l != nil && l.at.After(after) {
		return l.requests
	}
	l := &queueList{at: time.Now()}
	for _, topic := range g.o.Topics { // also if it does not exist yet
		l.requests = append(l.requests, Request{Topic: topic})
	}
	for _, q := range g.store.Queues() {
		if _, ours := slices.BinarySearch(g.o.Topics, q.Topic); ours && q.ID != 0 {
			l.requests = append(l.requests, Request{Topic: q.Topic, QueueID: q.ID})
		}
	}
	g.listed.Store(l)
	return l.requests
}

// Take is [Group.TakeFrom] for up to max messages of Options.Topics, whose queues take turns.
func (g *Group) Take(max int, b *Batch) error {
	if b == nil {
		return errNilBatch
	}
	b.reset()
	ctx, now := context.Background(), time.Now()
	if err := g.takeAny(ctx, g.queues(now.Add(-maxSleep)), max, b); err != nil || len(b.Leases) > 0 {
		return err
	}
	return g.takeAny(ctx, g.queues(now), max, b)
}

func (g *Group) takeAny(ctx context.Context, queues []Request, max int, b *Batch) error {
	if len(queues) == 0 {
		return fmt.Errorf("group %s: Options.Topics is empty", g.name)
	}
	first := g.turn.Load()
	for i := range uint64(len(queues)) {
		req := queues[(first+i)%uint64(len(queues))]
		req.Max = max
		if err := g.take(ctx, req, b); err != nil || len(b.Leases) > 0 {
			g.turn.Store(first + i + 1)
			return err
		}
	}
	return nil
}

// Pull is like [Group.Take], but waits until it has at least one message, and for the durability of its leases. It notices
// the first message of a new queue other than 0 within half a second.
func (g *Group) Pull(ctx context.Context, max int, b *Batch) error {
	if b == nil {
		return errNilBatch
	}
	b.reset()
	for {
		queues := g.queues(time.Now().Add(-maxSleep))
		if err := g.takeAny(ctx, queues, max, b); err != nil {
			return err
		}
		if len(b.Leases) > 0 {
			// The leases are in effect even if the wait fails. An error would hide their messages until they expire.
			_ = g.Sync(ctx)
			return nil
		}
		if _, err := g.sleep(ctx, queues); err != nil {
			return err
		}
	}
}

// Sync returns when the leases of earlier calls have the store's durability, and the replicas that keep up.
func (g *Group) Sync(ctx context.Context) error {
	return g.journal.Commit(replicasOptional(ctx), func(*journal.State) error { return nil })
}

// Ready reports whether [Group.TakeFrom] may find messages now. Like [Group.Wait], it does not apply the filter.
func (g *Group) Ready(ctx context.Context, req Request) (ready bool, err error) {
	if err := req.validate(); err != nil {
		return false, err
	}
	ctx = replicasOptional(ctx)
	err = g.journal.Do(ctx, func(st *journal.State) error {
		p, err := g.plan(ctx, st, &req, g.store.Now().UnixMilli())
		ready = err == nil && p.action > idle
		return err
	})
	return ready, err
}

// Wait returns when [Group.TakeFrom] may find messages for one of the requests: a message has arrived, a lease has expired,
// or an acknowledgement has unblocked a queue. It leases nothing, and does not apply filters. It fails when ctx ends, the
// store becomes a slave, or the scheduler closes.
func (g *Group) Wait(ctx context.Context, requests ...Request) error {
	for i := range requests {
		if err := requests[i].validate(); err != nil {
			return err
		}
	}
	for {
		if ready, err := g.sleep(ctx, requests); ready || err != nil {
			return err
		}
	}
}

// sleep reports whether one of the queues has work. If none has, it waits for a change, up to maxSleep.
func (g *Group) sleep(ctx context.Context, requests []Request) (ready bool, err error) {
	now := g.store.Now().UnixMilli()
	due := now + maxSleep.Milliseconds()
	var changed <-chan struct{}
	var reads []getmessage.Request
	ctx = replicasOptional(ctx)
	err = g.journal.Do(ctx, func(st *journal.State) error {
		for _, req := range requests {
			p, err := g.plan(ctx, st, &req, now)
			if err != nil {
				return err
			}
			if p.action != blocked {
				reads = append(reads, getmessage.Request{Topic: req.Topic, QueueID: req.QueueID, Offset: p.offset})
			}
			if p.action > idle {
				ready = true
			} else {
				due = min(due, p.due)
			}
		}
		changed = st.Changed(g.name)
		return nil
	})
	if err != nil {
		return false, err
	}
	// The store wakes the waiter of an existing message at once, unless its queue is being rebuilt.
	woken, wake := context.WithTimeout(ctx, time.Duration(due-now)*time.Millisecond)
	defer wake()
	for i := range reads {
		defer g.store.Register(&reads[i], time.Time{}, func(getmessage.Woken) { wake() })()
	}
	select {
	case <-woken.Done():
	case <-changed:
	}
	return ready, ctx.Err()
}
