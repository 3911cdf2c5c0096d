package keyindex

import (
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
	"github.com/warmlog/warmlog/internal/files/kinds"
	"github.com/warmlog/warmlog/message"
)

// The kinds of corruption of an index file.
var (
	ErrLayout = kinds.New("index-layout",
		"the size of the index file does not match any number of slots and entries")
	ErrShort  = kinds.New("index-short", "the index file is truncated")
	ErrHeader = kinds.New("index-header", "the header of the index file does not match its entries")
	ErrSlot   = kinds.New("index-slot", "the slot does not hold the newest entry of its chain")
	ErrChain  = kinds.New("index-chain", "the entry does not link to the previous one of its chain")
	ErrPlace  = kinds.New("index-place",
		"the offset in the entry is outside the range of its file, or out of order")
	ErrNoRecord   = kinds.New("index-no-record", "no record begins at the offset in the entry")
	ErrWrongKey   = kinds.New("index-wrong-key", "the record of the entry does not have this key")
	ErrMissingKey = kinds.New("index-missing-key", "a key of a record within the file's range has no entry")
	ErrTime       = kinds.New("index-time", "the time in the entry does not match its record")
)

// Index reads the index files of a store. It keeps no file open and need not be closed.
type Index struct {
	dir    string
	reader func(*os.File) io.ReaderAt

	// known has the files that were examined. A search skips [file.examine] for one that has not changed, and reads
	// only the chain of its key. That takes 40 % less time if the file is not in the page cache.
	mu    sync.Mutex
	known map[string]knownFile
}

type knownFile struct {
	File
	info   os.FileInfo
	passed *passed
}

// passed are the checks that a search has made on a file. They count until the file changes.
type passed struct {
	origin    atomic.Pointer[[2]edge]
	slotsUsed atomic.Bool
}

// isUnchanged reports whether a file has not been written or replaced since it was examined. For one that can get more
// keys the header decides, too: the time of a file is coarse, and misses most writes to a mapping.
func (k *knownFile) isUnchanged(f *file, info os.FileInfo) bool {
	if !os.SameFile(k.info, info) || k.Size != info.Size() || !k.info.ModTime().Equal(info.ModTime()) {
		return false
	}
	var b [HeaderSize]byte
	return k.full() || f.read(b[:], 0) == nil && ParseHeader(b[:]) == k.Header
}

// New returns the index in a directory, which may be missing. Searches read the files through reader; nil reads them
// directly.
func New(dir string, reader func(*os.File) io.ReaderAt) *Index {
	if reader == nil {
		reader = func(f *os.File) io.ReaderAt { return f }
	}
	return &Index{dir: dir, reader: reader}
}

// File describes an index file.
type File struct {
	Path   string
	Size   int64
	Layout Layout
	Header Header
	// Err is the reason why the file cannot be used, usually a [message.CorruptionError].
	Err error
}

// usable reports whether the file has keys that can be looked up.
func (f *File) usable() bool { return f.Err == nil && f.Header.Keys() > 0 }

// full reports whether the file gets no more keys.
func (f *File) full() bool { return f.usable() && f.Header.Count >= f.Layout.Entries }

// Files describes the index files in the order of their names, and returns a note on everything else in the directory.
func (x *Index) Files() (files []File, notes []string, err error) {
	open, notes, err := x.open()
	for _, f := range open {
		f.close()
		files = append(files, f.File)
	}
	return files, notes, err
}

// names returns the names of the index files in order, and a note on everything else in the directory.
func (x *Index) names() (names, notes []string, err error) {
	dir, err := os.ReadDir(x.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) {
		return nil, nil, fmt.Errorf("keyindex: %w", err)
	}
	for _, e := range dir {
		if isFileName(e.Name()) && e.Type().IsRegular() {
			names = append(names, e.Name())
		} else {
			notes = append(notes, filepath.Join(x.dir, e.Name())+": not an index file")
		}
	}
	return names, notes, nil
}

// open opens and examines all index files. A file that cannot be opened has an error.
func (x *Index) open() (files []*file, notes []string, err error) {
	names, notes, err := x.names()
	if err != nil {
		return nil, nil, err
	}
	x.mu.Lock()
	known := x.known
	x.mu.Unlock()
	next := map[string]knownFile{}
	for _, name := range names {
		path := filepath.Join(x.dir, name)
		f := &file{File: File{Path: path}, passed: new(passed)}
		info, err := f.open(x.reader)
		if errors.Is(err, fs.ErrNotExist) {
			continue // deleted since it was listed
		}
		old, isKnown := known[path]
		if isKnown && err == nil && old.isUnchanged(f, info) {
			f.File, f.passed = old.File, old.passed
		} else if f.Err = err; err == nil {
			f.Err = f.examine()
		}
		if f.usable() {
			next[path] = knownFile{f.File, info, f.passed}
		}
		files = append(files, f)
	}
	x.mu.Lock()
	x.known = next
	x.mu.Unlock()
	return files, notes, nil
}

func closeAll(files []*file) {
	for _, f := range files {
		f.close()
	}
}

// file is an index file that is open, unless it has an error.
type file struct {
	File
	fd     *os.File
	data   io.ReaderAt // reads fd
	passed *passed     // nil in a writer
}

func (f *file) open(reader func(*os.File) io.ReaderAt) (info os.FileInfo, err error) {
	if f.fd, err = os.Open(f.Path); err == nil {
		info, err = f.fd.Stat()
	}
	if err != nil {
		return nil, &message.CorruptionError{File: f.Path, Err: err}
	}
	fsutil.NoReadAhead(f.fd)
	f.Size, f.data = info.Size(), reader(f.fd)
	return info, nil
}

func (f *file) close() {
	if f.fd != nil {
		f.fd.Close()
	}
}

// corruption returns the error for a position in the file.
func (f *file) corruption(at int64, kind *kinds.Kind, format string, args ...any) error {
	return &message.CorruptionError{File: f.Path, Offset: at, Err: fmt.Errorf("%w: "+format, append([]any{kind}, args...)...)}
}

// read fills b from a position in the file.
func (f *file) read(b []byte, at int64) error {
	n, err := f.data.ReadAt(b, at)
	if n == len(b) {
		return nil
	}
	if errors.Is(err, io.EOF) {
		err = ErrShort
	}
	return &message.CorruptionError{File: f.Path, Offset: at + int64(n), Err: err}
}

func (f *file) slot(slot int32) (int32, error) {
	var b [slotSize]byte
	err := f.read(b[:], f.Layout.SlotAt(slot))
	return int32(be.Uint32(b[:])), err
}

func (f *file) entry(n int32) (Entry, error) {
	var b [entrySize]byte
	err := f.read(b[:], f.Layout.EntryAt(n))
	return ParseEntry(b[:]), err
}

// examine reads the header, and finds the layout that fits it. A file without a byte is being created.
func (f *file) examine() error {
	if f.Size == 0 {
		return nil
	}
	var b, again [HeaderSize]byte
	err := f.read(b[:], 0)
	for range 10 { // RocketMQ may be changing one field after the other
		if err != nil || b == again {
			break
		}
		again = b
		err = f.read(b[:], 0)
	}
	if err != nil {
		return err
	}
	f.Header = ParseHeader(b[:])
	possible := layouts(f.Size)
	if len(possible) == 0 {
		return f.corruption(0, ErrLayout, "%d bytes", f.Size)
	}
	for _, f.Layout = range slices.Backward(possible) { // the error of the most likely layout remains
		if err = f.check(); err == nil {
			break
		}
	}
	return err
}

// check compares the header with the first and the last entry and with their slots. Otherwise a corrupt
// header could make parts of the log appear indexed that are not.
//
// RocketMQ stores entry, slot, begin values, count, end offset and end timestamp in this order. During an
// update, or after a kill, the end values can be those of the previous entry. check accepts that: the file
// then covers a smaller range.
func (f *file) check() error {
	h, last := &f.Header, f.Header.Keys()
	if last == 0 {
		if e, err := f.entry(2); err != nil || e != (Entry{}) && f.keysNow() == 0 {
			return f.corruption(36, ErrHeader, "no keys are counted, but there are entries")
		}
		return nil
	}
	if h.Count > f.Layout.Entries {
		return f.corruption(36, ErrHeader, "count %d of %d entries", h.Count, f.Layout.Entries)
	}
	first, err := f.linked(1)
	if err != nil {
		return err
	}
	if h.BeginOffset < 0 || first.Offset != h.BeginOffset || first.Prev != 0 {
		return f.corruption(16, ErrHeader, "begin offset %d, but entry 1 names %d", h.BeginOffset, first.Offset)
	}
	if last == 1 {
		if h.EndOffset < 0 || h.EndOffset > first.Offset { // it may be the end offset of the previous file
			return f.corruption(24, ErrHeader, "end offset %d, but the only entry names %d", h.EndOffset, first.Offset)
		}
		return nil
	}
	end, err := f.linked(last)
	if err != nil {
		return err
	}
	before, err := f.entry(last - 1)
	if err != nil {
		return err
	}
	if end.Offset < before.Offset || before.Offset < first.Offset || h.EndOffset != end.Offset && h.EndOffset != before.Offset {
		return f.corruption(24, ErrHeader, "end offset %d, but the last entry names %d", h.EndOffset, end.Offset)
	}
	if last == 2 {
		before.Seconds = 0 // entry 1 has a time relative to the file before
	}
	if s := Seconds(h.BeginTimestamp, h.EndTimestamp); s != end.Seconds && s != before.Seconds {
		return f.corruption(8, ErrHeader, "from %d to %d ms, but the last entry has %d s", h.BeginTimestamp, h.EndTimestamp, end.Seconds)
	}
	return nil
}

// linked returns an entry. The slot of its chain must lead to it or to a later one.
func (f *file) linked(n int32) (Entry, error) {
	e, err := f.entry(n)
	if err != nil {
		return e, err
	}
	if e.Hash < 0 || e.Prev < 0 || e.Prev >= n {
		return e, f.corruption(f.Layout.EntryAt(n), ErrHeader, "number %d is not an entry", n)
	}
	slot := e.Hash % f.Layout.Slots
	newest, err := f.slot(slot)
	if err == nil && (newest < n || newest >= f.Layout.Entries) {
		err = f.corruption(f.Layout.SlotAt(slot), ErrHeader, "entry %d is counted, but its slot holds %d", n, newest)
	}
	return e, err
}

// truncated reports whether the file has lost entries since it was examined.
func (f *file) truncated() bool { return f.keysNow() < f.Header.Keys() }

// keysNow reads the number of keys again, which a writer may have changed. After an error it returns the known one.
func (f *file) keysNow() int32 {
	var b [HeaderSize]byte
	if f.fd == nil || f.read(b[:], 0) != nil {
		return f.Header.Keys()
	}
	return ParseHeader(b[:]).Keys()
}
