package fsutil

import (
	"io"
	"os"
	"sync/atomic"
)

// Sparse reads one file without reading its holes, for which the kernel would fill the page cache with zeros. The zero
// value is ready for use, also by concurrent readers.
type Sparse struct {
	// data is the last range that was found to be written. Finding its end takes a step for each extent of the file.
	data atomic.Pointer[[2]int64]
}

// ReadFunc reads like [io.ReaderAt].
type ReadFunc func(b []byte, off int64) (int, error)

// ReadAt fills b like f.ReadAt. It calls read for the parts that were written, and clears the others.
func (s *Sparse) ReadAt(f *os.File, b []byte, off int64, read ReadFunc) (n int, err error) {
	for n < len(b) && err == nil {
		at, rest := off+int64(n), b[n:]
		end, written := s.partAt(f, at)
		if end > at {
			rest = rest[:min(int64(len(rest)), end-at)]
		}
		switch {
		case written:
			var got int
			got, err = read(rest, at)
			n += got
		case end > at:
			clear(rest)
			n += len(rest)
		default:
			err = io.EOF
		}
	}
	return n, err
}

// partAt returns the end of the written part or the hole that contains a byte. At the end of the file, it returns at
// most off.
func (s *Sparse) partAt(f *os.File, off int64) (end int64, written bool) {
	if data := s.data.Load(); data != nil && off >= data[0] && off < data[1] {
		return data[1], true
	}
	size := sizeOf(f) // first: the file can grow
	if next := DataFrom(f, off); next > off {
		return min(next, size), false
	}
	end = HoleFrom(f, off)
	s.data.Store(&[2]int64{off, end})
	return end, true
}
