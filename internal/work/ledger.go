// Package work records what a master owes to the work that it has accepted: the records that must stay in the log, and
// the disk space to finish that work.
//
// The log frees space only at its beginning, and finishing work appends to its end. Leasing and acknowledging a small
// message takes more space than the message itself. Without this package, a disk that is full of jobs or waiting
// messages could never be drained.
//
// Invariant: an append is admitted only if the disk still has the space afterwards to deliver each waiting message, and
// for each group to lease and acknowledge each of its messages once. That space is counted, not allocated: another
// process can take it. The space that deleting a segment needs is allocated: see commitlog.Appender.Headroom.
//
// Crash: the package stores nothing. The journal reports its state again when it is loaded.
//
// Ledger.mu is locked after the journal and the store's gate, and before the appender.
package work

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/health"
	"github.com/warmlog/warmlog/internal/layout"
)

// Options configure a ledger.
type Options struct {
	Paths    layout.Store
	Log      *commitlog.Log
	Appender *commitlog.Appender
	Queues   *consumequeue.Table
	Health   *health.Monitor
	Costs    Costs
	// Dispatched returns the physical offset up to which the queues are complete.
	Dispatched func() int64
	// IsMaster reports whether the store is a master. A slave owes nothing.
	IsMaster func() bool
	// EvictsUnread reports whether retention frees a full disk by deleting unread messages. Groups then need no space
	// of their own.
	EvictsUnread func() bool
}

// Journal is the open journal of a store.
type Journal interface {
	// LowerFloor implements [Ledger.Hold].
	LowerFloor(ctx context.Context, physical int64) error
	// Positions returns the positions of all groups. It works on a slave, too.
	Positions(ctx context.Context) ([]Position, error)
}

// Position is an offset of a group in a queue.
type Position struct {
	Group   string
	Topic   string
	QueueID int32
	Offset  int64
}

// Ledger counts the unfinished work of a store. Its methods may be called concurrently.
type Ledger struct {
	options Options
	journal atomic.Pointer[Journal]  // nil: no scheduler is open, and nothing is owed
	holders atomic.Pointer[[]Holder] // immutable; stored with mu held

	// rowBytes is the cost of finishing the rows of the journal, of which waiting have a message to deliver.
	rowBytes, waiting atomic.Int64
	// debt is the cost of all work at the last count, and heldBytes the part of the holders' claims.
	debt, heldBytes atomic.Int64
	// jobCost is at least the cost of a message for all groups of its topic. It is stored with mu held.
	jobCost atomic.Int64
	// allowance is the number of bytes that are admitted without a measurement.
	allowance atomic.Int64

	mu      sync.Mutex // guards the rest
	topics  map[string]topicGroups
	tallies map[consumequeue.Named]*Tally
	refusal refusal
}

// topicGroups are the groups of a topic, by name.
type topicGroups map[string]*reader

// reader is a group in a topic. It counts for all queues, also for those that it has not read yet.
type reader struct {
	subscribed bool            // the group was opened with the topic
	cursors    map[int32]int64 // by queue: the first offset that was never leased
}

// NewLedger returns a ledger without work.
func NewLedger(o Options) *Ledger {
	return &Ledger{options: o, topics: map[string]topicGroups{}, tallies: map[consumequeue.Named]*Tally{}}
}

// Costs returns Options.Costs.
func (l *Ledger) Costs() Costs { return l.options.Costs }

// Open begins to count the work of a journal.
func (l *Ledger) Open(j Journal) {
	l.journal.Store(&j)
	l.Invalidate()
}

// Close forgets the journal with its groups and holders.
func (l *Ledger) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.journal.Store(nil)
	l.holders.Store(nil)
	l.SetRows(0, 0)
	l.jobCost.Store(0)
	clear(l.topics)
	clear(l.tallies)
}

// Journal returns the open journal, or nil.
func (l *Ledger) Journal() Journal {
	if j := l.journal.Load(); j != nil {
		return *j
	}
	return nil
}

// SetRows records the cost of finishing all rows of the journal, and the number of waiting messages among them.
func (l *Ledger) SetRows(bytes, waiting int64) {
	l.rowBytes.Store(bytes)
	l.waiting.Store(waiting)
}

// HeldBytes returns the cost of the holders' claims, as last counted.
func (l *Ledger) HeldBytes() int64 { return l.heldBytes.Load() }

// Subscribe records that a group reads some topics, although it may have no cursor there yet.
func (l *Ledger) Subscribe(group string, topics []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, topic := range topics {
		l.readerLocked(group, topic).subscribed = true
	}
}

// Unsubscribe undoes Subscribe.
func (l *Ledger) Unsubscribe(group string, topics []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, topic := range topics {
		if r := l.topics[topic][group]; r != nil {
			r.subscribed = false
			l.pruneLocked(group, topic)
		}
	}
}

// SetCursor records the first offset that a group has never leased.
func (l *Ledger) SetCursor(p Position) {
	l.mu.Lock()
	defer l.mu.Unlock()
	cursors := l.readerLocked(p.Group, p.Topic).cursors
	if p.Offset < cursors[p.QueueID] {
		l.Invalidate()
	}
	cursors[p.QueueID] = p.Offset
}

// DeleteCursor undoes SetCursor.
func (l *Ledger) DeleteCursor(group, topic string, queueID int32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r := l.topics[topic][group]; r != nil {
		delete(r.cursors, queueID)
		l.pruneLocked(group, topic)
	}
}

// DeleteCursors deletes the cursors of all groups.
func (l *Ledger) DeleteCursors() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for topic, groups := range l.topics {
		for group, r := range groups {
			clear(r.cursors)
			l.pruneLocked(group, topic)
		}
	}
	l.Invalidate()
}

// readerLocked returns the reader of a group in a topic, and creates it if necessary.
func (l *Ledger) readerLocked(group, topic string) *reader {
	if r := l.topics[topic][group]; r != nil {
		return r
	}
	if l.topics[topic] == nil {
		l.topics[topic] = topicGroups{}
	}
	r := &reader{cursors: map[int32]int64{}}
	l.topics[topic][group] = r
	l.jobCost.Store(max(l.jobCost.Load(), l.topicCostLocked(topic)))
	l.Invalidate()
	return r
}

// pruneLocked deletes a reader that has neither a subscription nor a cursor.
func (l *Ledger) pruneLocked(group, topic string) {
	groups := l.topics[topic]
	if r := groups[group]; !r.subscribed && len(r.cursors) == 0 {
		delete(groups, group)
	}
	if len(groups) == 0 {
		delete(l.topics, topic)
	}
}

// topicCostLocked returns the cost of a message for all groups of its topic.
func (l *Ledger) topicCostLocked(topic string) (bytes int64) {
	for group := range l.topics[topic] {
		bytes += l.options.Costs.Job(len(group) + len(topic))
	}
	return bytes
}
