package mapfile

import (
	"context"
	"os"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/pagecache"
)

// direct is the second descriptor of a file, for direct reads.
type direct struct {
	file atomic.Pointer[os.File] // nil until it is needed
	// retry is the step from which on it may be opened again after a failure.
	retry atomic.Uint32
}

const (
	// maxDirect is the largest number of files with a second descriptor. The limit of a [Cache] does not count
	// these. Further files are read through the page cache.
	maxDirect = 128
	// retrySteps is the number of steps between two attempts at direct reads.
	retrySteps = 5
)

var directs atomic.Int32

// openDirect returns the file for direct reads, or nil if they are not possible at present. It waits for the first test
// of the prober, but never for a repeated one. The caller holds a reference.
func (m *File) openDirect(p *pagecache.Prober) *os.File {
	d := &m.direct
	if file := d.file.Load(); file != nil {
		return file
	}
	now := m.residency.watch.step.Load()
	if now < d.retry.Load() || p.Fallback() != nil {
		return nil
	}
	if directs.Add(1) > maxDirect {
		directs.Add(-1)
		return nil
	}
	file, err := p.OpenDirect(m.file)
	if err != nil {
		directs.Add(-1)
		d.retry.Store(now + retrySteps)
		return nil
	}
	if !d.file.CompareAndSwap(nil, file) {
		closeDirect(file) // another reader was faster
	}
	return d.file.Load()
}

func closeDirect(file *os.File) {
	if file != nil {
		_ = file.Close()
		directs.Add(-1)
	}
}

// DirectFallback returns why the files of a cache are read through the page cache instead of directly. It returns nil
// if direct reads work, or were not needed yet. It makes no system call and takes no lock.
func (c *Cache) DirectFallback() error {
	if c.watch == nil {
		return nil
	}
	if p := c.watch.made.Load(); p != nil {
		return p.Fallback()
	}
	return nil
}

// RetestDirect repeats the tests of a cache's prober that could not run, until ctx ends. Without it, a disk that was
// full at the first cold read would get no direct reads until a restart. It calls changed with the cause when direct
// reads have become unavailable, and with nil when they work again.
func (c *Cache) RetestDirect(ctx context.Context, changed func(cause error)) {
	tick := time.NewTicker(retrySteps * StepInterval)
	defer tick.Stop()
	reported := false
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		p := c.watch.made.Load()
		if p == nil || !p.Known() { // then no read is direct, and the store has reported that
			continue
		}
		cause := p.Fallback()
		if cause == nil && !reported {
			continue
		}
		if !reported {
			changed(cause)
		}
		if reported = p.Direct() != nil; !reported {
			changed(nil)
		}
	}
}
