package dispatch

import "github.com/warmlog/warmlog/internal/store/health"

// Stall leaves the dispatcher as an attempt does that has found no file descriptor.
func (d *Dispatcher) Stall(cause error) {
	d.stalled.Store(&cause)
	d.options.Health.Update(health.DispatchWaits, "", cause)
}
