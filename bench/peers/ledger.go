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
	mu      sync.Mutex // guards all fields
	appends []appendResult
	fault   time.Time
}

func (l *ledger) noteFault(at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.fault = at
}

func (l *ledger) note(a appendResult) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.appends = append(l.appends, a)
}

// outage sums up the appends, and compares the acknowledged ones with the numbers of the records that the log has.
func (l *ledger) outage(stored []int) (o outage) {
	l.mu.Lock()
	defer l.mu.Unlock()
	stored = slices.Sorted(slices.Values(stored))
	for i := 1; i < len(stored); i++ {
		if stored[i] == stored[i-1] {
			o.doubled++
		}
	}
	// The reports of different processes can overtake each other.
	slices.SortFunc(l.appends, func(a, b appendResult) int { return a.Ended.Compare(b.Ended) })
	var last time.Time // of an acknowledgement
	for _, a := range l.appends {
		counts := a.Ended.After(l.fault)
		if a.Error != "" {
			if counts {
				o.failed++
				o.firstError = cmp.Or(o.firstError, a.Error)
			}
			continue
		}
		if counts {
			// The gap alone would miss a writer that waits while the others go on.
			o.pause = max(o.pause, a.Ended.Sub(cmp.Or(last, l.fault)), a.Took)
		}
		last = a.Ended
		o.acknowledged += 1 + a.Omitted
		if _, found := slices.BinarySearch(stored, a.Number); !found {
			o.lost++
		}
	}
	return o
}
