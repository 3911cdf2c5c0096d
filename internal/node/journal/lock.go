package journal

import "sync"

// lock is the lock of a Journal. Each call of a group takes it, so it is as fast as a [sync.Mutex].
//
// Its holder sometimes reads the log, and the read of a corrupt record waits for a repair from another node. Callers
// then wait on a condition variable. A wait for a mutex would stop the clock of testing/synctest, and with it the
// repair.
type lock struct {
	mu        sync.Mutex
	isReading bool // the holder has released mu, and still has the lock
	hasRead   sync.Cond
}

func (l *lock) Lock() {
	l.mu.Lock()
	for l.isReading {
		l.hasRead.Wait()
	}
}

func (l *lock) Unlock() { l.mu.Unlock() }

// whileReading calls read for the holder of the lock, which keeps it. Calls must not be nested.
func (l *lock) whileReading(read func()) {
	if l.hasRead.L == nil {
		l.hasRead.L = &l.mu
	}
	l.isReading = true
	l.mu.Unlock()
	defer func() {
		l.mu.Lock()
		l.isReading = false
		l.hasRead.Broadcast()
	}()
	read()
}
