package dispatch

import "github.com/warmlog/warmlog/internal/store/health"

// Stall leaves the dispatcher as an attempt does that has found no file descriptor.
func (d *Dispatcher) Stall(cause error) {
	d.stalled.Store(&cause)
	d.options.Health.Update(health.DispatchWaits, "", cause)
}

// OnTruncation replaces Options.Truncated.
func (d *Dispatcher) OnTruncation(truncated func(from int64)) { d.options.Truncated = truncated }
