package memnet

import (
	"sync"
	"time"
)

// signal is a condition variable whose waits can have a deadline. Its callers hold the lock of the network.
type signal struct{ c chan struct{} }

func (s *signal) notify() {
	if s.c != nil {
		close(s.c)
		s.c = nil
	}
}

// wait releases the lock until notify is called, done is closed, or a deadline that is not zero has passed.
func (s *signal) wait(mu *sync.Mutex, deadline time.Time, done <-chan struct{}) {
	if s.c == nil {
		s.c = make(chan struct{})
	}
	notified := s.c
	mu.Unlock()
	defer mu.Lock()
	var expired <-chan time.Time
	if !deadline.IsZero() {
		timer := time.NewTimer(time.Until(deadline))
		defer timer.Stop()
		expired = timer.C
	}
	select {
	case <-notified:
	case <-expired:
	case <-done:
	}
}
