package work

import (
	"context"

	"github.com/warmlog/warmlog/consumequeue"
)

// LastDebt returns the disk space that finishing all accepted work takes, in bytes, as last counted. It returns 0
// while the saved count applies, which is no reason to delete segments.
func (l *Ledger) LastDebt() int64 {
	if l.inherited.Load() > 0 {
		return 0
	}
	return l.debt.Load()
}

// debt is the disk space that finishing accepted work takes, in bytes.
type debt struct {
	all      int64
	unfunded int64 // the part for first leases of unfunded readers
	queues   int   // that were visited to count it
}

// debtLocked counts the debt, and updates LastDebt.
func (l *Ledger) debtLocked(ctx context.Context) (d debt, err error) {
	if l.options.IsMaster() {
		d, err = l.countLocked(ctx)
	}
	if err == nil {
		l.debt.Store(d.all)
	}
	return d, err
}

// countLocked counts the debt of a master.
func (l *Ledger) countLocked(ctx context.Context) (d debt, err error) {
	if q := l.options.Queues.Get(JournalTopic, 0); !l.loaded && q != nil && q.Exists() {
		return debt{all: l.inherited.Load()}, nil
	}
	// The rows are read between the other two, because work moves from claims to rows, and from rows to queues.
	heldMessages, held, err := l.countClaimsLocked(ctx)
	if err != nil {
		return d, err
	}
	rows := l.setHeld(held)
	waiting := heldMessages + rows.Waiting
	if !l.options.EvictsUnread() {
		d, err = l.countJobsLocked(ctx)
		d.all += waiting * l.jobCost.Load() // a waiting message becomes a job when it is delivered
	}
	d.all += held + rows.Deliveries + rows.Acks + l.countDestinationsLocked(waiting)
	return d, err
}

// countJobsLocked returns the cost of the messages that groups have not leased yet. It also updates jobCost.
func (l *Ledger) countJobsLocked(ctx context.Context) (d debt, err error) {
	var jobCost int64
	for topic := range l.topics {
		if !l.IsHeld(topic) {
			jobCost = max(jobCost, l.topicCostLocked(topic))
		}
	}
	l.jobCost.Store(jobCost)
	if jobCost == 0 {
		return d, nil
	}
	for q := range l.options.Queues.Each {
		d.queues++
		groups := l.topics[q.Topic()]
		if groups == nil || l.IsHeld(q.Topic()) {
			continue
		}
		low, end, err := l.bounds(ctx, q)
		if err != nil {
			return d, err
		}
		for group, r := range groups {
			backlog := max(0, end-max(low, r.cursors[q.ID()]))
			bytes := backlog * l.options.Costs.Job(len(group)+len(q.Topic()))
			d.all += bytes
			if r.unfunded {
				d.unfunded += bytes
			}
		}
	}
	return d, nil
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
