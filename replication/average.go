package replication

import (
	"sync/atomic"
	"time"
)

// average is a moving average of durations. One goroutine at a time adds to it, and all may read it.
type average struct{ ns atomic.Int64 }

// averageMemory is about how many durations count.
const averageMemory = 8

func (a *average) get() time.Duration { return time.Duration(a.ns.Load()) }

// add lets a single stall raise the average by less than half.
func (a *average) add(d time.Duration) {
	old := a.get()
	a.ns.Store(int64(old + (min(d, 4*max(old, soon))-old)/averageMemory))
}
