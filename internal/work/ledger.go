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
// Crash: the journal reports its state again when it is loaded. Until then the last saved count applies.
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
	// Closed is set once the store closes.
	Closed *atomic.Bool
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

	// debt is the cost of all work at the last count, and heldBytes the part of the holders' claims.
	debt, heldBytes atomic.Int64
	// inherited is the debt of a journal that is not loaded, or 0.
	inherited atomic.Int64
	// unfunded is set if a reader may be unfunded. It is stored with mu held.
	unfunded atomic.Bool
	// jobCost is at least the cost of a message for all groups of its topic. It is stored with mu held.
	jobCost atomic.Int64
	// promised is the last count of the debt, with the allowance that was granted since.
	promised atomic.Int64
	// allowance is the number of bytes that are admitted without a measurement.
	allowance atomic.Int64

	rowsMu sync.Mutex // guards rows; locked last
	rows   Rows

	mu       sync.Mutex // guards the rest
	loaded   bool       // the cursors and rows are those of the journal
	reloaded bool       // the readers have been unfunded since Load
	topics   map[string]topicGroups
	tallies  map[consumequeue.Named]*Tally
	// newQueues are the queues that deliveries will create, for the messages that were accepted since Open.
	newQueues map[consumequeue.Named]struct{}
	refusal   refusal
	settled   logRange // at the last exact measurement
	saved     int64    // the debt in the file
}

// NewLedger returns a ledger with the saved debt.
func NewLedger(o Options) *Ledger {
	l := &Ledger{options: o, topics: map[string]topicGroups{}, tallies: map[consumequeue.Named]*Tally{}}
	l.newQueues = map[consumequeue.Named]struct{}{}
	l.saved = readDebt(o.Paths.Debt())
	l.inherited.Store(l.saved)
	l.promised.Store(l.saved)
	return l
}

// Costs returns Options.Costs.
func (l *Ledger) Costs() Costs { return l.options.Costs }

// Open begins to count the work of a journal.
func (l *Ledger) Open(j Journal) {
	l.journal.Store(&j)
	l.Invalidate()
}

// Close forgets the journal with its groups and holders. Their debt stays until the next journal is loaded.
func (l *Ledger) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.options.Closed.Load() { // Save may still follow
		return
	}
	_, _ = l.debtLocked(context.Background()) // after an error, the previous count applies
	l.inherited.Store(l.debt.Load())
	l.loaded = false
	l.journal.Store(nil)
	l.holders.Store(nil)
	l.jobCost.Store(0)
	clear(l.topics)
	clear(l.tallies)
	l.rowsMu.Lock()
	defer l.rowsMu.Unlock()
	l.rows = Rows{} // the headroom stays for the next journal
}

// Journal returns the open journal, or nil.
func (l *Ledger) Journal() Journal {
	if j := l.journal.Load(); j != nil {
		return *j
	}
	return nil
}

// Rows is the work in the tables of the journal. Costs are in bytes.
type Rows struct {
	Waiting    int64 // messages
	Deliveries int64 // the cost of delivering those
	Acks       int64 // the cost of acknowledging all leases
	Snapshot   int64 // the cost of appending all rows again; 0: the journal needs no segment
}

// SetRows records the work in the journal.
func (l *Ledger) SetRows(r Rows) {
	l.rowsMu.Lock()
	defer l.rowsMu.Unlock()
	l.rows = r
	l.keepHeadroomLocked()
}

// setHeld records the cost of the holders' claims, and returns the work in the journal.
func (l *Ledger) setHeld(bytes int64) Rows {
	l.rowsMu.Lock()
	defer l.rowsMu.Unlock()
	l.heldBytes.Store(bytes)
	if l.loaded {
		l.keepHeadroomLocked()
	}
	return l.rows
}

// keepHeadroomLocked makes the log allocate the disk space for freeing its oldest segment: for the copies of the work
// in it, a snapshot, and the acknowledgements of all leases. The caller holds rowsMu.
func (l *Ledger) keepHeadroomLocked() {
	copies := min(l.rows.Deliveries+l.HeldBytes(), l.MaxCopies())
	l.options.Appender.Headroom.Store(copies + l.rows.Snapshot + l.rows.Acks)
}

// MaxCopies returns the disk space for the copies of one segment. They also need entries in queues.
func (l *Ledger) MaxCopies() int64 { return l.options.Log.SegmentSize() * 5 / 4 }

// HeldBytes returns the cost of the holders' claims, as last counted.
func (l *Ledger) HeldBytes() int64 { return l.heldBytes.Load() }
