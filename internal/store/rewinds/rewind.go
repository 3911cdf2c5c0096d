// Package rewinds tells the readers of a log about truncations and deletions, after which offsets are used again.
// Without it, a slow reader would skip the new records below its position. Readers of a queue use package generation
// instead.
//
// Invariant: a rewind is added before new records are visible, so readers check for one after each read.
//
// The package keeps nothing on disk, and has no lock.
package rewinds

import (
	"math"
	"sync/atomic"
)

// NoTruncation is the LogEnd of a deletion.
const NoTruncation = math.MaxInt64

// Rewind is a truncation or deletion. Each reader refers to the last one that it has applied.
type Rewind struct {
	logEnd int64
	next   atomic.Pointer[Rewind]
}

// LogEnd returns the new end of the log, or NoTruncation.
func (r *Rewind) LogEnd() int64 { return r.logEnd }

// Next returns the rewind after r, or nil.
func (r *Rewind) Next() *Rewind { return r.next.Load() }

// Outdated reports whether there is a rewind after r.
func (r *Rewind) Outdated() bool { return r.next.Load() != nil }

// List has the rewinds of a store. It refers only to the last one, so those that all readers have applied are freed.
type List struct{ last atomic.Pointer[Rewind] }

// NewList returns the list of a store that was just opened.
func NewList() *List {
	l := &List{}
	l.last.Store(&Rewind{})
	return l
}

// Last returns the rewind with which a new reader begins.
func (l *List) Last() *Rewind { return l.last.Load() }

// Add publishes a rewind. Only one goroutine may call it at a time.
func (l *List) Add(logEnd int64) {
	r := &Rewind{logEnd: logEnd}
	l.Last().next.Store(r)
	l.last.Store(r)
}
