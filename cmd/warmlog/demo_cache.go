package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/pagecache"
)

// demoCacheJSON is the residency of a node's log, as the kernel reports it.
type demoCacheJSON struct {
	Node    string        `json:"node"`
	Backlog demoPagesJSON `json:"backlog"`
	Tail    demoPagesJSON `json:"tail"`
}

type demoPagesJSON struct {
	Pages    int64 `json:"pages"`
	Resident int64 `json:"resident"`
}

// measureCache adds the residency of each node for which it is known.
func (d *demoJSON) measureCache(pair demoPair) error {
	for id, store := range pair {
		backlog, err := d.backlog(store.Dir()).count(store.Prober())
		if err != nil {
			return err
		}
		tail, err := d.tail(store.Dir()).count(store.Prober())
		if err != nil {
			return err
		}
		if backlog.Known && tail.Known {
			d.Cache = append(d.Cache, demoCacheJSON{
				Node:    demoNodeNames[id],
				Backlog: demoPagesJSON{backlog.Pages, backlog.Resident},
				Tail:    demoPagesJSON{tail.Pages, tail.Resident},
			})
		}
	}
	return nil
}

// demoRange is the part [from, to) of the log of the store in dir.
type demoRange struct {
	dir      string
	from, to int64
}

func (d *demoJSON) whole(dir string) demoRange   { return demoRange{dir, 0, d.LogBytes} }
func (d *demoJSON) backlog(dir string) demoRange { return demoRange{dir, 0, d.tailStart()} }
func (d *demoJSON) tail(dir string) demoRange    { return demoRange{dir, d.tailStart(), d.LogBytes} }

// tailStart returns the page boundary between backlog and tail.
func (d *demoJSON) tailStart() int64 {
	page := int64(os.Getpagesize())
	return max(d.LogBytes-d.Memory, 0) / page * page
}

// segments calls visit with each segment of the range, and with the part of it that is in the range.
func (r demoRange) segments(visit func(f *os.File, off, n int64) error) error {
	for at := r.from; at < r.to; {
		off := at % demoSegmentSize
		n := min(demoSegmentSize-off, r.to-at)
		f, err := os.Open(filepath.Join(layout.Store(r.dir).CommitLog(), layout.FileName(at-off)))
		if err != nil {
			return err
		}
		err = visit(f, off, n)
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
		at += n
	}
	return nil
}

// evict removes whole segments from the page cache. Of a part, the kernel would keep up to 2 MiB at each edge.
func (r demoRange) evict() error {
	return r.segments(func(f *os.File, _, _ int64) error { return pagecache.Evict(f) })
}

// load reads the range into the page cache.
func (r demoRange) load() error {
	return r.segments(func(f *os.File, off, n int64) error {
		_, err := io.CopyN(io.Discard, io.NewSectionReader(f, off, n), n)
		return err
	})
}

// count counts the resident pages.
func (r demoRange) count(p *pagecache.Prober) (pagecache.Count, error) {
	total := pagecache.Count{Known: true}
	err := r.segments(func(f *os.File, off, n int64) error {
		c := p.Resident(f, nil, off, n)
		total.Pages += c.Pages
		total.Resident += c.Resident
		total.Known = total.Known && c.Known
		return nil
	})
	return total, err
}
