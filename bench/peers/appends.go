package main

import (
	"errors"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

const batchSize = 64

// appends is the work of writers at a new store.
type appends struct {
	size, batch, writers int
	durable              bool
}

// appending measures the time per record. It then reopens the store and verifies the records.
func (b *bench) appending(a appends) work {
	return func(s subject) ([]float64, error) {
		if s.alwaysSyncs && !a.durable {
			return nil, nil
		}
		dir, err := os.MkdirTemp(b.dir, "")
		if err != nil {
			return nil, err
		}
		defer withFile(b.dir, (*os.File).Sync) // the next subject must not wait for this deletion
		defer os.RemoveAll(dir)
		u := usage{size: a.size, capacity: a.batch + b.records(a.size), batched: a.batch > 1, durable: a.durable}
		var elapsed time.Duration
		fill := func(st store) (err error) {
			add := st.append
			if a.writers > 1 && !s.groupCommit {
				add = (&groupCommit{write: st.append}).append
			}
			u.stored, elapsed, err = a.run(add, u.capacity, b.appendTime)
			return err
		}
		if err := b.memory.during(u.capacity*a.size, func() error { return s.with(dir, u, fill) }); err != nil {
			return nil, err
		}
		u.durable = false
		return per(elapsed, u.stored-a.batch), s.with(dir, u, func(st store) error { return verify(st.reader(), u) })
	}
}

// run appends until a limit is reached, and returns the number of records and the time taken.
// The first batch is not timed, because some subjects create their files for it.
func (a appends) run(add func([][]byte) error, maxRecords int, maxTime time.Duration) (int, time.Duration, error) {
	var (
		next    atomic.Int64
		expired atomic.Bool
		writers sync.WaitGroup
	)
	errs := make([]error, a.writers)
	records := newRecords(a.writers*a.batch, a.size)
	if err := add(numbered(records[:a.batch], 0)); err != nil {
		return 0, 0, err
	}
	next.Store(int64(a.batch))
	start := time.Now()
	defer time.AfterFunc(maxTime, func() { expired.Store(true) }).Stop()
	for w := range a.writers {
		writers.Go(func() {
			batch := records[w*a.batch:][:a.batch]
			for {
				first := int(next.Add(int64(a.batch))) - a.batch
				if first >= maxRecords {
					return
				}
				if err := add(numbered(batch, first)); err != nil || expired.Load() {
					errs[w] = err
					return
				}
			}
		})
	}
	writers.Wait()
	return min(int(next.Load()), maxRecords), time.Since(start), errors.Join(errs...)
}

// groupCommit combines concurrent appends into batches, as an application does for a store with a single writer.
type groupCommit struct {
	write   func(records [][]byte) error
	writing sync.Mutex // taken before mu
	mu      sync.Mutex
	pending *group
}

type group struct {
	records [][]byte
	done    chan struct{}
	err     error
}

func (c *groupCommit) append(records [][]byte) error {
	c.mu.Lock()
	leader := c.pending == nil
	if leader {
		c.pending = &group{done: make(chan struct{})}
	}
	g := c.pending
	g.records = append(g.records, records...)
	c.mu.Unlock()
	if leader {
		c.writing.Lock()
		defer c.writing.Unlock()
		runtime.Gosched() // lets the writers of the previous group join
		c.mu.Lock()
		c.pending = nil
		c.mu.Unlock()
		g.err = c.write(g.records)
		close(g.done)
	}
	<-g.done
	return g.err
}
