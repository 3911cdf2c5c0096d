package consumequeue

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/pagecache"
)

// files are the files of one queue. A file is found by its name, so that the directory need not be listed for a read.
type files struct {
	dir   string
	per   int64 // entries of a file
	cache *mapfile.Cache
	mu    sync.Mutex // held to replace open
	// open has the files that were read, in order. Immutable.
	open atomic.Pointer[[]*file]
	// ownerless is set when the queue is closed. A reader then closes each file that it opens.
	ownerless atomic.Bool
}

// file is a file that may exist.
type file struct {
	first int64 // offset of its first entry
	slot  *mapfile.Slot
	image []byte // replaces the content, if not nil: see builder.flush
	// One of reading is held while a block is read from disk. It depends on the block.
	reading [7]sync.Mutex
}

// imagePart returns the bytes of the image between two positions. The image can be shorter than a file.
func (f *file) imagePart(from, to int64) []byte {
	to = min(to, int64(len(f.image)))
	return f.image[min(from, to):to:to]
}

// path returns the path of the file that begins with an offset.
func (f *files) path(first int64) string {
	return filepath.Join(f.dir, layout.FileName(first*EntrySize))
}

// where returns the path of the file with an entry, and the position in bytes.
func (f *files) where(off int64) (string, int64) {
	first := off - off%f.per
	return f.path(first), (off - first) * EntrySize
}

// get returns the file that has the entry of an offset.
func (f *files) get(off int64) *file {
	first := off - off%f.per
	if open := f.open.Load(); open != nil {
		if i, ok := find(*open, first); ok {
			return (*open)[i]
		}
	}
	return f.set(first, nil)
}

func find(open []*file, first int64) (int, bool) {
	if n := len(open); n > 0 && open[n-1].first == first { // the usual case
		return n - 1, true
	}
	return slices.BinarySearchFunc(open, first, func(f *file, first int64) int { return cmp.Compare(f.first, first) })
}

// set replaces the open file that begins with an offset, after its content has changed. image can be nil.
func (f *files) set(first int64, image []byte) *file {
	f.mu.Lock()
	defer f.mu.Unlock()
	var open []*file
	if last := f.open.Load(); last != nil {
		open = slices.Clone(*last)
	}
	next := &file{first: first, slot: f.cache.Slot(f.path(first), f.per*EntrySize, mapfile.ReadOnly), image: image}
	if i, ok := find(open, first); ok {
		defer open[i].slot.Close()
		open[i] = next
	} else {
		open = slices.Insert(open, i, next)
	}
	f.open.Store(&open)
	return next
}

// reopen opens the file that has the entry of an offset again, unless the file has an image.
func (f *files) reopen(off int64) {
	if one := f.get(off); one.image == nil {
		f.set(one.first, nil)
	}
}

// close closes the files that begin below an offset. Slices of readers stay valid.
func (f *files) close(below int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	open := f.open.Load()
	if open == nil {
		return
	}
	n, _ := slices.BinarySearchFunc(*open, below, func(f *file, below int64) int { return cmp.Compare(f.first, below) })
	rest := (*open)[n:]
	f.open.Store(&rest)
	for _, one := range (*open)[:n] {
		one.slot.Close()
	}
}

// releaseIfOwnerless closes the file with an entry after a read of a closed queue. Held references stay valid.
func (f *files) releaseIfOwnerless(off int64) {
	if f.ownerless.Load() {
		f.reopen(off) // with a slot that is not open yet
	}
}

// read reads at most n entries of one file by system call, into buf or a larger buffer. It returns fewer if the file is
// shorter, and none if it is missing. cold leaves no page in the page cache.
func (f *files) read(off, n int64, buf []byte, cold bool) ([]byte, error) {
	one := f.get(off)
	at := (off - one.first) * EntrySize
	n = min(n*EntrySize, f.per*EntrySize-at)
	if one.image != nil {
		return append(buf[:0], one.imagePart(at, at+n)...), nil
	}
	if int64(cap(buf)) < n {
		buf = make([]byte, n)
	}
	read := one.slot.ReadAt
	if cold {
		read = one.slot.ReadCold
	}
	got, err := read(buf[:n], at)
	if errors.Is(err, mapfile.ErrClosed) && f.get(off) != one {
		return f.read(off, n/EntrySize, buf, cold)
	}
	f.releaseIfOwnerless(off)
	if err != nil && !errors.Is(err, io.EOF) && !missing(err) {
		return nil, err
	}
	return buf[:got-got%EntrySize], nil
}

// missing reports whether an error means that a file does not exist or has another size.
func missing(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, message.ErrCorrupt) || errors.Is(err, syscall.ENOTDIR)
}

// slice returns entries of a file from an offset on, below end, and a reference that keeps them valid, which can be nil.
// It returns none if the file is missing.
func (f *files) slice(off, end int64) ([]byte, interface{ Release() }, error) {
	one := f.get(off)
	from := (off - one.first) * EntrySize
	limit := min(f.per, end-one.first) * EntrySize
	if one.image != nil {
		return one.imagePart(from, limit), nil, nil
	}
	file, err := one.slot.Acquire()
	switch {
	case errors.Is(err, mapfile.ErrClosed) && f.get(off) != one:
		return f.slice(off, end)
	case err != nil && missing(err): // a shorter file still has some entries
		b, err := f.read(off, limit/EntrySize, nil, false)
		return b, nil, err
	case err != nil:
		return nil, nil, err
	}
	f.releaseIfOwnerless(off)
	// Touching a page that is not resident would block. The residency cache has one answer for each region.
	to := min(mapfile.RegionEnd(from), limit)
	if to -= to % EntrySize; to <= from {
		to = from + EntrySize
	}
	r, _ := file.Lookup(from, to-from)
	if r == pagecache.Unknown && len(f.copied(off)) == 0 { // with a copy, the answer is not worth a system call
		r = file.Query(from, to-from).Presence
	}
	if r == pagecache.InMemory {
		return file.Bytes()[from:to:to], file, nil
	}
	defer file.Release()
	entries, err := f.readCold(one, file, from, limit)
	n := min(int64(len(entries)), limit-from)
	return entries[:n-n%EntrySize], nil, err
}

// dataEnd returns the offset after the last entry of a file that can have been written, according to the file system.
func (f *files) dataEnd(first int64) int64 {
	file, err := os.Open(f.path(first))
	if err != nil {
		return first
	}
	defer file.Close()
	return first + (fsutil.DataEnd(file, f.per*EntrySize)+EntrySize-1)/EntrySize
}

// list returns the offsets at which the files begin, and the corruption of each file with a wrong size. It ignores other
// names.
func (f *files) list() (firsts []int64, corrupt []*message.CorruptionError, err error) {
	names, err := os.ReadDir(f.dir)
	if err != nil && !missing(err) {
		return nil, nil, fmt.Errorf("list queue: %w", err)
	}
	size := f.per * EntrySize
	for _, n := range names {
		base, ok := layout.ParseFileName(n.Name())
		path := filepath.Join(f.dir, n.Name())
		st, err := os.Stat(path)
		if !ok || base%EntrySize != 0 || err != nil || !st.Mode().IsRegular() {
			continue
		}
		if base%size != 0 || st.Size() != size {
			corrupt = append(corrupt, &message.CorruptionError{File: path, Offset: min(st.Size(), size), Err: layout.ErrFileSize})
		}
		if base%size == 0 {
			firsts = append(firsts, base/EntrySize)
		}
	}
	slices.Sort(firsts)
	return firsts, corrupt, nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
