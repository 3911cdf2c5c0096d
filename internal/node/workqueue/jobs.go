package workqueue

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/node/journal"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/pulls"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// These methods serve the workers of other nodes: see package jobs.

// Demand is what a worker takes with one call.
type Demand struct {
	// Token is that of all its receipts, and must be positive. With it, [Group.ReturnAll] finds them again.
	Token int64
	Max   int
	Wait  time.Duration // for the first message
	// IsOneBatch limits the messages to those of one Pull. Otherwise they may be from many queues, and share the wait
	// for their confirmation.
	IsOneBatch bool
}

// CheckMax returns an error unless a take may ask for a number of messages.
func CheckMax(messages int) error { return (&Request{Max: messages}).validateNumbers() }

// maxDemandBytes is the size of the records from which a call takes no further batch.
const maxDemandBytes = 4 << 20

// TakeAll takes messages, and passes each batch to a function, also an empty one. They may be handed out if it returns
// nil.
func (g *Group) TakeAll(ctx context.Context, d Demand, collect func(*Batch) error) error {
	g = g.As(g.class)
	g.token, g.isStrict = d.Token, !d.IsOneBatch
	var b Batch
	defer b.Release()
	last, err := g.takeAny(ctx, d.Max, &b)
	if err == nil && len(b.Leases) == 0 && d.Wait > 0 {
		waiting, cancel := context.WithTimeout(ctx, d.Wait)
		defer cancel()
		if last, err = g.takeInLine(waiting, d.Max, &b); errors.Is(err, context.DeadlineExceeded) {
			err = ctx.Err()
		}
	}
	for bytes := int64(0); err == nil; {
		d.Max, bytes = d.Max-len(b.Leases), bytes+b.Bytes
		isEnough := d.Max <= 0 || d.IsOneBatch || bytes >= maxDemandBytes
		if err = collect(&b); err != nil || len(b.Leases) == 0 || isEnough {
			break
		}
		b.Reset()
		var next *Confirmation
		next, err = g.takeAny(ctx, d.Max, &b)
		last = cmp.Or(next, last) // it covers the earlier ones
	}
	if err != nil {
		return err
	}
	return last.Await(ctx)
}

// Return makes the messages of some receipts visible at once, and does not count their attempts. It skips stale ones.
func (g *Group) Return(ctx context.Context, leases ...Lease) error {
	return g.giveBack(ctx, func(st *journal.State) (changes []journal.Change) {
		for _, l := range leases {
			if table, row, err := g.find(st, l); err == nil {
				changes = append(changes, returned(st, table, row))
			}
		}
		return changes
	})
}

// ReturnAll is [Group.Return] for the receipts with a token, which have not reached their worker.
func (g *Group) ReturnAll(ctx context.Context, token int64) error {
	return g.giveBack(ctx, func(st *journal.State) (changes []journal.Change) {
		for table := range st.KeysOf(g.name) {
			if table.Kind != journal.Leases {
				continue
			}
			for row := range st.Table(table).All() {
				if row.Token == token {
					changes = append(changes, returned(st, table, row))
				}
			}
		}
		return changes
	})
}

func returned(st *journal.State, table journal.Key, row journal.Row) journal.Change {
	row.Due, row.Value, row.Token = 0, row.Value-1, st.Token()
	return journal.Change{Key: table, Row: row}
}

func (g *Group) giveBack(ctx context.Context, list func(*journal.State) []journal.Change) error {
	g = g.replicasOptional()
	return g.journal.Commit(ctx, g.class, func(st *journal.State) error {
		return st.Write(ctx, g.class, nil, list(st)...)
	})
}

// Renew is [Group.Extend] by Options.AckWait, and returns only once no other master can hand the message out before.
//
// While slaves are missing, an unordered job is still renewed, just as it can still be taken. Otherwise it would use up
// its attempts while its results wait for those slaves.
func (g *Group) Renew(ctx context.Context, l Lease) error {
	confirm := func(awaitsSlaves bool) error {
		err := g.admitOrdered(ctx, &Request{Ordered: true}, awaitsSlaves)
		if !g.o.Ordered && errors.Is(err, parts.ErrTooFew) {
			return nil
		}
		return err
	}
	if err := confirm(false); err != nil { // the worker repeats a refused call, which must not write each time
		return err
	}
	if _, err := g.Extend(ctx, l, g.o.AckWait); err != nil {
		return err
	}
	return confirm(true)
}

// CheckResults returns the error of [Group.Finish] that needs no master, or nil.
func CheckResults(store *warmlog.Store, results []*message.Message) error {
	err := parts.Of(store).CheckSubmit(results...)
	for i := 0; i < len(results) && err == nil; i++ {
		err = validQueue(results[i].Topic, results[i].QueueID)
	}
	return err
}

// Finish acknowledges a message, and appends one or more results in the same atomic batch.
func (g *Group) Finish(ctx context.Context, call work.Call, l Lease, results []*message.Message) error {
	return g.journal.Commit(ctx, g.class, func(st *journal.State) error {
		table, _, err := g.find(st, l)
		if err != nil {
			return err
		}
		return g.forCall(call).forward(ctx, st, results[0], results[1:], remove(table, l.Offset))
	})
}

// forCall returns a handle whose forwarded message names a call.
func (g *Group) forCall(call work.Call) *Group {
	g = g.As(g.class)
	g.call = call
	return g
}

// Fail ends an attempt. The message is repeated after the pause of Options.Backoff. After its last attempt, or with
// isFinal, it becomes a dead letter with the cause.
func (g *Group) Fail(ctx context.Context, l Lease, cause string, isFinal bool) error {
	isFinal = isFinal || g.IsLastAttempt(&Request{}, l)
	if isFinal {
		if isMoved, err := g.giveUp(ctx, l, cause); isMoved || err != nil {
			return err
		}
	}
	g = g.replicasOptional()
	return g.journal.Commit(ctx, g.class, func(st *journal.State) error {
		table, row, err := g.find(st, l)
		if err != nil {
			return err
		}
		row.Due, row.Token = g.store.Now().Add(g.backoff(int(row.Value))).UnixMilli(), st.Token()
		if isFinal { // the next take knows what to do about a message that cannot be read or written now
			row.Due, row.Value = 0, max(row.Value, g.maxAttempts(&Request{}))
		}
		return st.Write(ctx, g.class, nil, journal.Change{Key: table, Row: row})
	})
}

// giveUp makes a dead letter, unless the message is not at hand or the disk is full.
func (g *Group) giveUp(ctx context.Context, l Lease, cause string) (isMoved bool, _ error) {
	v, err := g.read(ctx, l.Topic, l.QueueID, l.Offset)
	if v == nil {
		return false, err
	}
	g = g.As(g.class.WithOrigin(work.Accepted))
	err = g.journal.Commit(ctx, g.class, func(st *journal.State) error {
		if _, _, err := g.find(st, l); err != nil {
			return err
		}
		return g.deadLetter(ctx, st, g.queue(l.Topic, l.QueueID), v, l.Offset, cause)
	})
	if errors.Is(err, warmlog.ErrNoSpace) {
		return false, nil
	}
	return true, err
}

// read returns a copy of the message at an offset, or nil if a reader does not get it now.
func (g *Group) read(ctx context.Context, topic string, id int32, offset int64) (v *message.View, err error) {
	var b getmessage.Batch
	defer b.Release()
	get := getmessage.Request{Group: g.name, Topic: topic, QueueID: id, Offset: offset, MaxMessages: 1, Verify: true}
	if err := parts.Of(g.store).GetWith(ctx, get, &b, pulls.Options{IsOwn: true, IsOfWorkQueue: true}); err != nil {
		return nil, err
	}
	err = getmessage.Guard(func() {
		if records := b.Records(); len(records) > 0 && records[0].QueueOffset() == offset {
			v = new(records[0].Clone())
		}
	})
	return v, err
}
