package work

import (
	"context"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
)

// debtLocked counts the debt: the disk space that delivering all waiting messages takes, in bytes.
func (l *Ledger) debtLocked(ctx context.Context) (debt int64, err error) {
	if l.options.IsMaster() {
		debt, err = l.countLocked(ctx)
	}
	if err == nil {
		l.debt = debt
	}
	return debt, err
}

// countLocked counts the debt of a master.
func (l *Ledger) countLocked(ctx context.Context) (int64, error) {
	if q := l.options.Queues.Get(JournalTopic, 0); !l.loaded && q != nil && q.Exists() {
		// The headroom of the journal's last run stays until the journal is loaded.
		headroom := &l.options.Appender.Headroom
		headroom.Store(max(headroom.Load(), min(l.tableCopies(), l.maxCopies())))
		return l.inherited.Load(), nil
	}
	// The rows are read after the claims, because work moves from claims to rows.
	heldMessages, held, err := l.countClaimsLocked(ctx)
	if err != nil {
		return 0, err
	}
	l.rowsMu.Lock()
	defer l.rowsMu.Unlock()
	l.held, l.destinations = held, l.countDestinationsLocked(heldMessages+l.rows.Waiting)
	if l.loaded || l.options.Queues.Get(JournalTopic, TableQueue) != nil {
		l.keepHeadroomLocked()
	}
	return l.lastDebtLocked(), nil
}

// Recount counts the debt again, and returns it.
func (l *Ledger) Recount(ctx context.Context) (int64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.debtLocked(ctx)
}

// countClaimsLocked returns the number of messages that holders claim, and their cost.
func (l *Ledger) countClaimsLocked(ctx context.Context) (messages, bytes int64, err error) {
	o := &l.options
	// Records that are not dispatched have no entries yet, so all their bytes count as held. Dispatch comes first,
	// because that excess could otherwise refuse the write that frees a full disk.
	if len(l.Holders()) > 0 {
		o.CatchUp()
	}
	undispatched, isBehind := o.Appender.End()-o.Dispatched(), false
	for _, h := range l.Holders() {
		for _, c := range h.Claims() {
			q := o.Queues.Get(h.Topic(), c.QueueID)
			if q == nil {
				continue
			}
			low, end, err := l.bounds(ctx, q)
			if err != nil {
				return 0, 0, err
			}
			counted, size, err := l.tallyLocked(q).Sum(q, c.From)
			if err != nil {
				return 0, 0, err
			}
			waiting := max(counted, end-max(low, c.From))
			isBehind = isBehind || waiting > counted
			messages += waiting + c.Messages
			bytes += o.Costs.held(waiting+c.Messages, size+c.Bytes, o.Log.SegmentSize())
		}
	}
	if isBehind {
		bytes += undispatched
	}
	return messages, bytes, nil
}

func (l *Ledger) tallyLocked(q *consumequeue.Queue) *Tally {
	name := consumequeue.Named{Topic: q.Topic(), ID: q.ID()}
	if l.tallies[name] == nil {
		l.tallies[name] = &Tally{}
	}
	return l.tallies[name]
}

// bounds returns the bounds of a queue, including the messages that are not dispatched yet.
func (l *Ledger) bounds(ctx context.Context, q *consumequeue.Queue) (low, end int64, err error) {
	low, end, err = q.Bounds(ctx)
	if err != nil {
		return 0, 0, err
	}
	l.options.Appender.Lock()
	defer l.options.Appender.Unlock()
	if next := q.Next(); next != nil {
		end = *next
	}
	return low, end, nil
}
