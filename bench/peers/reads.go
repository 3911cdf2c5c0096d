package main

import (
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/warmlog/warmlog/pagecache"
)

const pullSize = 32

// A fixture is a closed store with records.
type fixture struct {
	subject
	usage
	dir string
}

type fixtureKey struct {
	subject string
	size    int
}

// filled returns work that calls f with a fixture. Fixtures are written at their first use and then shared, so work
// that evicts them must come last.
func (b *bench) filled(size int, f func(*fixture) ([]float64, error)) work {
	return func(s subject) ([]float64, error) {
		key := fixtureKey{s.name, size}
		if b.fixtures[key] == nil {
			b.fixtures[key] = &fixture{subject: s, usage: usage{size: size, capacity: b.records(size), batched: true}}
			if err := b.fixtures[key].fill(b.dir); err != nil {
				return nil, err
			}
		}
		return f(b.fixtures[key])
	}
}

func (x *fixture) reopen(f func(store) error) error { return x.with(x.dir, x.usage, f) }

func (x *fixture) fill(parent string) (err error) {
	if x.dir, err = os.MkdirTemp(parent, ""); err != nil {
		return err
	}
	records := newRecords(batchSize, x.size)
	err = x.reopen(func(st store) (err error) {
		for ; x.stored < x.capacity && err == nil; x.stored += batchSize {
			err = st.append(numbered(records, x.stored))
		}
		return err
	})
	if err != nil {
		return err
	}
	if err := x.reopen(func(st store) error { return verify(st.reader(), x.usage) }); err != nil {
		return err
	}
	return x.eachFile((*os.File).Sync) // keeps writeback out of the measurements
}

func (x *fixture) evict() error {
	x.cold = true
	return x.eachFile(pagecache.Evict)
}

func (x *fixture) eachFile(do func(*os.File) error) error {
	return filepath.WalkDir(x.dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		return withFile(path, do)
	})
}

func withFile(path string, do func(*os.File) error) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(do(f), f.Close())
}

// reads is a pass that reads each record of a fixture once, n at a time.
type reads struct {
	n        int
	random   bool
	allBytes bool
	second   bool // an untimed pass comes first, and fills the caches of the subject
}

func (r reads) pass(x *fixture, st store) (time.Duration, error) {
	order := make([]int, x.capacity/r.n)
	for i := range order {
		order[i] = i
	}
	if r.random {
		order = rand.New(rand.NewPCG(1, 1)).Perm(len(order))
	}
	pull := consumer(st.reader(), x.size, r.allBytes)
	start := time.Now()
	for _, i := range order {
		if err := pull(i*r.n, r.n); err != nil {
			return 0, err
		}
	}
	return time.Since(start), nil
}

// resident measures the time per pull after reopening.
func (r reads) resident(x *fixture) ([]float64, error) {
	if r.random && x.inOrderOnly {
		return nil, nil
	}
	var elapsed time.Duration
	err := x.reopen(func(st store) (err error) {
		if elapsed, err = r.pass(x, st); err == nil && r.second {
			elapsed, err = r.pass(x, st)
		}
		return err
	})
	return per(elapsed, x.capacity/r.n), err
}

// fromDisk measures the time per pull. It includes opening, during which some subjects read a part of their log.
func fromDisk(x *fixture) (samples []float64, err error) {
	if err := x.evict(); err != nil {
		return nil, err
	}
	u := x.usage
	u.preload = true
	start := time.Now()
	err = x.with(x.dir, u, func(st store) error {
		_, err := reads{n: pullSize}.pass(x, st)
		samples = per(time.Since(start), x.capacity/pullSize)
		return err
	})
	return samples, err
}

func opening(x *fixture) (samples []float64, err error) {
	start := time.Now()
	err = x.reopen(func(store) error {
		samples = per(time.Since(start), 1)
		return nil
	})
	return samples, err
}

// tailPulls appends new records and measures each pull of them, while another goroutine reads the log from disk.
func tailPulls(x *fixture) (samples []float64, err error) {
	const pause = 20 * time.Microsecond
	if x.inOrderOnly {
		return nil, nil
	}
	if err := x.evict(); err != nil {
		return nil, err
	}
	err = x.reopen(func(st store) error {
		tail := x.stored
		x.stored += pullSize
		pull := consumer(st.reader(), x.size, false)
		if err := st.append(numbered(newRecords(pullSize, x.size), tail)); err != nil {
			return err
		}
		if err := pull(tail, pullSize); err != nil {
			return err
		}
		replayed := make(chan error, 1)
		go func() {
			_, err := reads{n: pullSize}.pass(x, st)
			replayed <- err
		}()
		for {
			start := time.Now()
			err := pull(tail, pullSize)
			samples = append(samples, float64(time.Since(start)))
			if err != nil || len(replayed) > 0 {
				return errors.Join(err, <-replayed)
			}
			for start = time.Now(); time.Since(start) < pause; { // time.Sleep can take a millisecond
				runtime.Gosched()
			}
		}
	})
	return samples, err
}
