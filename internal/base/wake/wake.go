// Package wake lets goroutines wait for a change of something that changes often. A change costs one atomic load while
// no goroutine waits.
//
// No change is missed, because both sides write before they read:
//
//	the changing goroutine:  the change, then Changed, which reads the flag
//	the waiting goroutine:   the flag, then the condition
package wake

import (
	"context"
	"sync"
	"sync/atomic"
)

// Point is a condition variable whose Wait takes a context. The zero value is ready for use. All methods may be called
// concurrently.
type Point struct {
	waited  atomic.Bool // a goroutine has begun to wait since the last Changed
	mu      sync.Mutex
	changed chan struct{} // closed by Changed; guarded by mu
}

// Changed lets all waiting goroutines check their conditions again.
func (p *Point) Changed() {
	if !p.waited.Load() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waited.Store(false)
	if p.changed != nil {
		close(p.changed)
		p.changed = nil
	}
}

// Wait returns when a condition is true, or with the error of ctx. This goroutine calls condition at once and after
// each change.
func (p *Point) Wait(ctx context.Context, condition func() bool) error {
	for !condition() {
		p.mu.Lock()
		if p.changed == nil {
			p.changed = make(chan struct{})
		}
		changed := p.changed
		p.waited.Store(true)
		p.mu.Unlock()
		if condition() {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
