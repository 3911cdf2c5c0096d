//go:build linux

package main

import (
	"sync"
	"time"
)

// burst is the idle time that the disk can make up for. Without it, each late wake-up would lower the disk's rate.
const burst = 10 * time.Millisecond

// limits are per second. 0 is no limit.
type limits struct{ requests, bytes uint64 }

// cost returns the time for which a request occupies the disk.
func (l limits) cost(bytes int) (d time.Duration) {
	if l.requests > 0 {
		d = time.Second / time.Duration(l.requests)
	}
	if l.bytes > 0 {
		d = max(d, time.Duration(bytes)*time.Second/time.Duration(l.bytes))
	}
	return d
}

// queue serves requests in the order of their arrival.
type queue struct {
	mu     sync.Mutex
	limits limits
	last   time.Time // completion of the last request
}

func (q *queue) setLimits(l limits) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.limits = l
}

// stall occupies the disk for a duration, after the requests that it has accepted.
func (q *queue) stall(now time.Time, d time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.last = now.Add(max(0, q.last.Sub(now)) + d)
}

// add appends a request, and returns the time of its completion.
func (q *queue) add(now time.Time, bytes int) time.Time {
	q.mu.Lock()
	defer q.mu.Unlock()
	idle := now.Sub(q.last)
	if idle > burst {
		q.last = now.Add(-burst)
	}
	q.last = q.last.Add(q.limits.cost(bytes))
	return q.last
}
