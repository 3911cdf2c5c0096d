package wake

import (
	"sync"
	"time"
)

// Mutex is a lock that may be held during a wait for a timer or the network. Its waiters wait on a channel. Unlike
// those of a [sync.Mutex], they do not stop the clock of testing/synctest, which the holder needs. It is slower, so it
// is not for hot paths. The zero value is unlocked.
type Mutex struct {
	create sync.Once
	held   chan struct{}
}

// Lock waits for the lock. Callers get it in the order of their arrival.
func (m *Mutex) Lock() { m.LockUnless(nil) }

// LockUnless is Lock that gives up when a timer fires. It reports whether it has the lock.
func (m *Mutex) LockUnless(timeout <-chan time.Time) bool {
	m.create.Do(func() { m.held = make(chan struct{}, 1) })
	select {
	case m.held <- struct{}{}:
		return true
	case <-timeout:
		return false
	}
}

// Unlock releases the lock, which the caller must hold.
func (m *Mutex) Unlock() { <-m.held }
