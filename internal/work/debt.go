package work

import (
	"context"

	"github.com/warmlog/warmlog/consumequeue"
)

// LastDebt returns the disk space that finishing all accepted work takes, in bytes, as last counted.
func (l *Ledger) LastDebt() int64 { return l.debt.Load() }

// debtLocked counts the result of LastDebt.
func (l *Ledger) debtLocked(ctx context.Context) (debt int64, err error) {
	defer func() { l.debt.Store(debt) }()
	if l.Journal() == nil || !l.options.IsMaster() {
		return 0, nil
	}
	// The rows are read between the two, because work moves from claims to rows, and from rows to queues.
	heldMessages, held, err := l.countClaimsLocked(ctx)
	if err != nil {
		return 0, err
	}
	l.heldBytes.Store(held)
	rows, waiting := l.rowBytes.Load(), l.waiting.Load()
	if l.options.EvictsUnread() {
		return held + rows, nil
	}
	jobs, err := l.countJobsLocked(ctx)
	// A waiting message becomes a job when it is delivered.
	return held + rows + jobs + (heldMessages+waiting)*l.jobCost.Load(), err
}

// countJobsLocked returns the cost of the messages that groups have not leased yet. It also updates jobCost.
func (l *Ledger) countJobsLocked(ctx context.Context) (bytes int64, err error) {
	var jobCost int64
	for topic := range l.topics {
		if !l.IsHeld(topic) {
			jobCost = max(jobCost, l.topicCostLocked(topic))
		}
	}
	l.jobCost.Store(jobCost)
	if jobCost == 0 {
		return 0, nil
	}
	for q := range l.options.Queues.Each {
		groups := l.topics[q.Topic()]
		if groups == nil || l.IsHeld(q.Topic()) {
			continue
		}
		low, end, err := l.bounds(ctx, q)
		if err != nil {
			return 0, err
		}
		for group, r := range groups {
			backlog := max(0, end-max(low, r.cursors[q.ID()]))
			bytes += backlog * l.options.Costs.Job(len(group)+len(q.Topic()))
		}
	}
	return bytes, nil
}

// countClaimsLocked returns the number of messages that holders claim, and their cost.
func (l *Ledger) countClaimsLocked(ctx context.Context) (messages, bytes int64, err error) {
	o := &l.options
	// Records that are not dispatched have no entries yet. Any of them may be held.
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
