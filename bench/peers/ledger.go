package main

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

// A ledger collects the appends of all processes in one round. Pauses and failures count from the fault on, whereas
// the log must also keep the records from before it.
type ledger struct {
	mu           sync.Mutex // guards all fields
	acknowledged []int      // the numbers of the records
	last         time.Time  // of an acknowledgement
	faulted      bool
	cost         outage
}

func (l *ledger) noteFault() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.faulted = true
}

func (l *ledger) note(a appendResult, at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if a.Error != "" {
		if l.faulted {
			l.cost.failed++
			l.cost.firstError = cmp.Or(l.cost.firstError, a.Error)
		}
		return
	}
	if l.faulted {
		// The gap alone would miss a writer that waits while the others go on.
		l.cost.pause = max(l.cost.pause, at.Sub(l.last), a.Took)
	}
	l.acknowledged, l.last = append(l.acknowledged, a.Number), at
}

// outage compares the acknowledged records with the numbers of those that the log has.
func (l *ledger) outage(stored []int) outage {
	l.mu.Lock()
	defer l.mu.Unlock()
	stored = slices.Sorted(slices.Values(stored))
	o := l.cost
	o.acknowledged = len(l.acknowledged)
	for _, n := range l.acknowledged {
		if _, found := slices.BinarySearch(stored, n); !found {
			o.lost++
		}
	}
	return o
}
