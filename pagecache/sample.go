package pagecache

import (
	"bytes"
	"errors"
	"os"
	"slices"

	"github.com/warmlog/warmlog/internal/base/fsutil"
)

// sample is the part of a file with which a [Prober] tests its system calls. It begins at a page.
type sample struct {
	file   *os.File
	off, n int64
	// own is set for a scratch file. Other files belong to a store: a test must not change what is resident of them,
	// and other processes can read and write them at the same time.
	own bool
}

const (
	scratchPages  = 16
	borrowedPages = 2
)

// newSample writes a file without a name in a directory. If that is not possible, as on a full or read-only disk, it
// uses pages of a file that is there. With absent, these must not be resident. The error is that of the write.
func (p *Prober) newSample(absent bool) (sample, error) {
	s, err := writeSample(p.dir)
	if err == nil {
		return s, nil
	}
	paths, _ := fsutil.List(p.dir)
	for _, path := range paths {
		if s, ok := p.borrowSample(path, absent); ok {
			return s, nil
		}
	}
	return sample{}, err
}

func writeSample(dir string) (sample, error) {
	f, err := fsutil.CreateScratch(dir)
	if err != nil {
		return sample{}, err
	}
	// Some file systems keep no pages of zeros.
	content := bytes.Repeat([]byte("warmlog\n"), scratchPages*int(pageSize)/8)
	if _, err := f.Write(content); err != nil {
		return sample{}, errors.Join(err, f.Close())
	}
	return sample{file: f, n: int64(len(content)), own: true}, nil
}

// borrowSample returns pages of an existing file that were written, if it has suitable ones.
func (p *Prober) borrowSample(path string, absent bool) (sample, bool) {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() { // a pipe would block
		return sample{}, false
	}
	f, err := os.Open(path)
	if err != nil {
		return sample{}, false
	}
	s := sample{file: f, n: borrowedPages * pageSize}
	written := fsutil.HoleFrom(f, 0) / pageSize * pageSize
	runs := [][2]int64{{0, written}}
	if absent {
		runs, _ = p.runs(f, nil, 0, written, false)
	}
	i := slices.IndexFunc(runs, func(r [2]int64) bool { return r[1]-r[0] >= s.n })
	if i < 0 || hidden(f) {
		_ = f.Close()
		return sample{}, false
	}
	s.off = runs[i][0]
	return s, true
}

// read reads the sample through the page cache. Its pages are resident until the caller calls restore.
func (s sample) read() (content []byte, restore func(), err error) {
	if s.own { // nothing depends on its pages
		content = make([]byte, s.n)
		_, err = s.file.ReadAt(content, s.off)
		return content, func() {}, err
	}
	absent := runList{from: s.off, to: s.off + s.n}
	_, _ = mincore(s.file, nil, s.off/pageSize, s.n/pageSize, &absent) // without an answer, nothing is dropped
	Prefetch(s.file, s.off, s.n)
	content = make([]byte, s.n)
	if !readMapped(s.file, content, s.off, absent.runs) {
		_, err = s.file.ReadAt(content, s.off)
	}
	return content, func() { Drop(s.file, absent.runs) }, err
}
