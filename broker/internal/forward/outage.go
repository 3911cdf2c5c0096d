package forward

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/base/fault"
)

// outage is a time in which writes find no master. Writes wait only at its beginning, which covers a hand-over. In a
// longer outage they are refused at once, so that producers lose no time before they try another broker name.
type outage struct {
	active atomic.Bool
	*reach

	mu          sync.Mutex
	first, last time.Time // failures; guarded by mu
}

// reach has the fault of the way to the master. The forwarders of a broker share it, so a success of either ends it.
type reach struct {
	faults *fault.List // the subject is the address of the master
	faulty atomic.Bool // faults has a failure
}

// outageMemory is the time without a failure after which the next one begins a new outage.
const outageMemory = 10 * time.Second

// fail records that a write has found no master, and returns the age of the outage.
func (o *outage) fail(now time.Time) time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.active.Swap(true) || now.Sub(o.last) > outageMemory {
		o.first = now
	}
	o.last = now
	return now.Sub(o.first)
}

// report records that a write has not reached a master that this broker follows, or has got no answer. Replication
// reports a master that is missing or accepts no messages.
func (o *outage) report(master Master, cause error) {
	o.faults.Observe(fault.NotForwarding, master.Address, cause)
	o.faulty.Store(true)
}

// end records that a write has found a master.
func (o *outage) end() {
	if o.active.Load() { // a store for each write would make the processors contend
		o.active.Store(false)
	}
	if o.faulty.Load() && o.faulty.Swap(false) {
		o.faults.Replace(fault.NotForwarding, nil)
	}
}
