package catalog

import (
	"context"
	"sync"
)

// nameLocks has a lock for each name. The zero value is ready for use.
type nameLocks struct {
	mu   sync.Mutex
	held map[string]chan struct{} // closed by unlock; guarded by mu
}

// lock waits for the lock of a name, until ctx ends.
func (l *nameLocks) lock(ctx context.Context, name string) (unlock func(), _ error) {
	for {
		released, isTaken := l.tryLock(name)
		if isTaken {
			return func() {
				l.mu.Lock()
				defer l.mu.Unlock()
				delete(l.held, name)
				close(released)
			}, nil
		}
		select {
		case <-released:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// tryLock takes the lock of a name if it is free. It returns the channel of the holder.
func (l *nameLocks) tryLock(name string) (released chan struct{}, isTaken bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if released, isHeld := l.held[name]; isHeld {
		return released, false
	}
	if l.held == nil {
		l.held = map[string]chan struct{}{}
	}
	l.held[name] = make(chan struct{})
	return l.held[name], true
}
