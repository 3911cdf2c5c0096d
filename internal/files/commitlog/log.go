package commitlog

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/pagecache"
)

var (
	// ErrGone is returned for a physical offset below the oldest segment, or in a segment that was deleted.
	ErrGone = errors.New("no longer in the commit log")

	// ErrBeyond is returned for a physical offset at or above the end of the log.
	ErrBeyond = errors.New("beyond the end of the commit log")
)

// Options configure a log.
type Options struct {
	// SegmentSize in bytes. 0: derived from the files. Existing segments of another size are refused.
	SegmentSize int64
	// RefuseHoles makes a missing segment in the middle an error. By default it reads as zeros: see missing.go.
	RefuseHoles bool
	// Expired returns the physical offset below which the owner of the log has deleted it, if that is known. Segments
	// from there on count as missing, also before the first file. It is called after each listing, and may be nil.
	Expired func() (below int64, known bool)
	// Files limits how many files are open at once. Several logs may share it. nil: no limit.
	Files *mapfile.Cache
}

// Log is a commit log. All methods may be called concurrently.
type Log struct {
	dir   string
	files *mapfile.Cache
	notes []string     // see Notes
	size  atomic.Int64 // of a segment, in bytes

	expired func() (below int64, known bool) // see Options

	// segments is an immutable list, contiguous and in ascending order. Replaced under mu.
	segments atomic.Pointer[[]*Segment]
	// min is the offset of the first segment, 0 in a log that never had any. Stored under mu.
	min atomic.Int64
	// max is the high watermark. Each append stores it, so it has a cache line of its own.
	_   [cacheLine]byte
	max atomic.Int64
	_   [cacheLine]byte
	// durable is the durable offset of the log's appender, or nil if this process does not write the log.
	durable atomic.Pointer[atomic.Int64]
	fresh   fresh

	mu       sync.Mutex
	unlinked []*mapfile.File // deleted segments that readers may still hold; guarded by mu
	replaced int64           // see Replaced; guarded by mu
}

// cacheLine is the size of a cache line in bytes, on the processors with the largest ones.
const cacheLine = 128

// Segment is one file of the log.
type Segment struct {
	Base int64 // physical offset of its first byte
	Size int64 // of the file: the segment size, or less for a last segment that was cut short

	recordsEnd atomic.Pointer[recordsEnd] // see findRecordsEnd
	slot       *mapfile.Slot
	isMissing  bool
	info       os.FileInfo                             // when the file was listed, or nil if this process writes it
	fault      atomic.Pointer[message.CorruptionError] // why it is out of service
}

// Path returns the name of the file.
func (s *Segment) Path() string { return s.slot.Path() }

// End returns the physical offset after the last byte of the segment.
func (s *Segment) End() int64 { return s.Base + s.Size }

func (s *Segment) acquire() (*mapfile.File, error) {
	if err := s.fault.Load(); err != nil {
		return nil, err
	}
	return s.slot.Acquire()
}

// Open lists and checks the segments in a directory. It opens none of them. A missing directory is an empty log.
//
// The high watermark is at the beginning of the log at first. A caller that knows where the log ends, or has found
// the end with a [Scanner], sets it with [Log.SetMax].
func Open(dir string, o Options) (*Log, error) {
	if _, err := os.Stat(dir); os.IsNotExist(err) && strings.Contains(dir, ",") {
		return nil, fmt.Errorf("%s: a commit log in several directories: %w", dir, layout.ErrUnsupported)
	}
	files, notes, err := list(dir)
	if err != nil {
		return nil, err
	}
	size, err := segmentSize(files, o.SegmentSize)
	if err != nil {
		return nil, err
	}
	if hasGrown(files, size) {
		return Open(dir, o)
	}
	if o.Files == nil {
		o.Files = mapfile.NewCache(0)
	}
	if o.Expired == nil {
		o.Expired = func() (int64, bool) { return 0, false }
	}
	l := &Log{dir: dir, files: o.Files, notes: notes, expired: o.Expired, replaced: math.MaxInt64}
	l.size.Store(size)
	segments, err := l.arrange(files, o.RefuseHoles)
	if err != nil {
		return nil, err
	}
	l.publish(segments)
	l.max.Store(l.Min())
	l.fresh.from.Store(math.MaxInt64)
	return l, nil
}

func (l *Log) newSegment(f listed) *Segment {
	return &Segment{Base: f.base, Size: f.size, info: f.info, slot: l.files.Slot(f.path, f.size, mapfile.ReadOnly)}
}

// publish replaces the list of segments.
func (l *Log) publish(segments []*Segment) {
	if len(segments) > 0 { // first: a reader that misses a segment in the list compares its offset with min
		l.min.Store(segments[0].Base)
	}
	l.segments.Store(&segments)
}

// Close closes the segments. Mapped bytes stay valid until they are released.
func (l *Log) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.Segments() {
		s.slot.Close()
	}
}

// Notes returns a line for each irregularity that Open found in the directory.
func (l *Log) Notes() []string { return slices.Clone(l.notes) }

// SegmentSize returns the size of a segment in bytes, or 0 if the log has none yet and [Options] do not set it.
func (l *Log) SegmentSize() int64 { return l.size.Load() }

// Segments returns the segments in ascending order. The list is immutable.
func (l *Log) Segments() []*Segment { return *l.segments.Load() }

// Min returns the physical offset of the oldest byte.
func (l *Log) Min() int64 { return l.min.Load() }

// Max returns the high watermark: readers see the log below this physical offset.
func (l *Log) Max() int64 { return l.max.Load() }

// Bounds returns Min and Max.
func (l *Log) Bounds() (min, max int64) { return l.Min(), l.Max() }

// SetMax sets the high watermark. Everything below it must be complete records and blanks.
func (l *Log) SetMax(max int64) { l.max.Store(max) }

// Limit returns the end of the last segment. Records may lie up to there.
func (l *Log) Limit() int64 {
	if s := l.Segments(); len(s) > 0 {
		return s[len(s)-1].End()
	}
	return 0
}

// Segment returns the segment that contains a physical offset, or nil if there is none.
func (l *Log) Segment(off int64) *Segment {
	s := l.Segments()
	if len(s) == 0 || off < s[0].Base {
		return nil
	}
	i := (off - s[0].Base) / l.size.Load()
	if i >= int64(len(s)) || off >= s[i].End() {
		return nil
	}
	return s[i]
}

// open returns the segment that contains a physical offset, and its file with a reference.
func (l *Log) open(off int64) (*Segment, *mapfile.File, error) {
	for refreshed := false; ; {
		s := l.Segment(off)
		if s == nil && off >= l.Min() { // the log was truncated
			return nil, nil, ErrBeyond
		}
		if s == nil {
			return nil, nil, ErrGone
		}
		if s.isMissing && l.durable.Load() == nil && s.HasReturned() { // a writer also has to renew its queues
			l.Reopen(s)
			continue
		}
		file, err := s.acquire()
		missing := errors.Is(err, fs.ErrNotExist)
		switch {
		case err == nil:
			return s, file, nil
		case (missing || errors.Is(err, mapfile.ErrClosed)) && l.Segment(off) != s:
			continue // it was deleted or replaced
		case missing && !refreshed && l.durable.Load() == nil: // deleted by the process that writes the log
			refreshed = true
			if err := l.Refresh(); err != nil {
				return nil, nil, err
			}
			continue
		}
		return nil, nil, err
	}
}

// Map returns the segment that contains a physical offset: its base, its bytes below the high watermark, and a
// reference that keeps them valid until it is released. Touching a byte that is not in the page cache reads from disk.
// The error is [ErrGone], [ErrBeyond], or why the segment cannot be used.
func (l *Log) Map(off int64) (base int64, data []byte, held pagecache.Mapping, err error) {
	max := l.Max()
	if off >= max {
		return 0, nil, nil, ErrBeyond
	}
	s, file, err := l.open(off)
	if err != nil {
		return 0, nil, nil, err
	}
	// Again: after a truncation this is another file, without the bytes above.
	if max = min(max, l.Max()); off >= max {
		file.Release()
		return 0, nil, nil, ErrBeyond
	}
	n := min(s.Size, max-s.Base)
	return s.Base, file.Bytes()[:n:n], file, nil
}

// Reaches reports whether the file that contains the byte before a physical offset still has that byte. Mapped bytes
// of a file that was shortened read as zeros up to the end of the page.
func (l *Log) Reaches(off int64) bool {
	s, file, err := l.open(off - 1)
	if err != nil {
		return false
	}
	defer file.Release()
	st, err := file.File().Stat()
	return err == nil && st.Size() >= off-s.Base
}

// Quarantine takes a segment out of service after a fault on its mapping: later reads return the error. It reports
// whether the file belongs to the log.
func (l *Log) Quarantine(corruption *message.CorruptionError) bool {
	for _, s := range l.Segments() {
		if s.Path() == corruption.File {
			s.fault.CompareAndSwap(nil, corruption)
			return true
		}
	}
	return false
}

// Corruption returns an error that names the file and the byte of a physical offset.
func (l *Log) Corruption(off int64, err error) *message.CorruptionError {
	if s := l.Segment(off); s != nil {
		if s.isMissing && !errors.Is(err, layout.ErrHole) { // the cause of whatever a reader has found in its zeros
			err = layout.ErrHole
		}
		return &message.CorruptionError{File: s.Path(), Offset: off - s.Base, Err: err}
	}
	base := off
	if size := l.SegmentSize(); size > 0 && off >= 0 {
		base -= off % size
	}
	return &message.CorruptionError{File: l.pathOf(base), Offset: off - base, Err: err}
}

// ReadRecord reads the record at a physical offset with a system call. It uses buf, or a larger buffer that
// it returns for the next call. The view is valid until then. Size 0 means that the size is not known. Like
// [Log.ReadCold], it leaves no new pages in the page cache.
//
// It checks the structure of the record and its physical offset, but no checksums. The error is [ErrGone],
// [ErrBeyond], a *[message.CorruptionError], or that of the system call.
func (l *Log) ReadRecord(off int64, size int32, buf []byte) (message.View, []byte, error) {
	return l.readRecord(off, size, buf, l.unlessFresh(off, dropBehind)) // not paced: dispatch or an append may wait
}

// ReadCached is [Log.ReadRecord] that leaves the record in the page cache.
func (l *Log) ReadCached(off int64, size int32, buf []byte) (message.View, []byte, error) {
	return l.readRecord(off, size, buf, plain)
}

func (l *Log) readRecord(off int64, size int32, buf []byte, mode readMode) (message.View, []byte, error) {
	const guess = 4096 // most records are smaller
	first := size
	if size <= 0 || size > maxBlock { // the size comes from a queue, which may be corrupt
		first = guess
	}
	b, err := l.read(buf, off, int64(first), l.Max, mode)
	if err == nil && first != size && len(b) >= framing.BlankSize {
		if n, _ := framing.Size(b); n > guess {
			// Check the header first: a corrupt size must not cost memory.
			if len(b) < framing.HeaderSize || !framing.PlausibleHead(b, off) {
				return message.View{}, b, l.Corruption(off, message.ErrLengths)
			}
			b, err = l.read(b, off, int64(n), l.Max, mode)
		}
	}
	if err != nil {
		return message.View{}, buf, err
	}
	v, err := message.Decode(b)
	switch {
	case err != nil:
	case size > 0 && v.Size() != size:
		err = message.ErrOtherEntry
	default:
		err = v.At(off)
	}
	if err != nil {
		return message.View{}, b, l.Corruption(off, err)
	}
	return v, b, nil
}

// ReadCold reads bytes below the high watermark with a system call: up to len(b), of one segment. It leaves
// no new pages in the page cache: pages that are not resident are read with direct I/O if the file system
// allows it. That is fastest if b and off are aligned to [pagecache.DirectAlign]. The errors are those of
// [Log.ReadRecord].
func (l *Log) ReadCold(b []byte, off int64) (int, error) {
	b, err := l.read(b, off, int64(len(b)), l.Max, paced)
	return len(b), err
}

// readMode selects how a read treats the page cache and the disk scheduler.
type readMode uint8

const (
	plain      readMode = iota // for bytes that were just written
	dropBehind                 // leaves no new pages
	paced                      // likewise, as background I/O
)

// unlessFresh returns a mode, or plain if the bytes at a physical offset were just written.
func (l *Log) unlessFresh(off int64, mode readMode) readMode {
	if off >= l.Fresh() {
		return plain
	}
	return mode
}

// read reads up to n bytes of one segment below an end, into buf or a larger buffer.
func (l *Log) read(buf []byte, off, n int64, end func() int64, mode readMode) ([]byte, error) {
	if off < l.Min() {
		return nil, ErrGone
	}
	to := end()
	if off >= to {
		return nil, ErrBeyond
	}
	s, file, err := l.open(off)
	if err != nil {
		return nil, err
	}
	defer file.Release()
	if to = min(to, end()); off >= to { // see Map
		return nil, ErrBeyond
	}
	n = min(n, s.End()-off, to-off)
	if int64(cap(buf)) < n {
		buf = make([]byte, n)
	}
	buf = buf[:n]
	read, at := 0, off-s.Base
	switch {
	case mode == plain:
		read, err = file.ReadAt(buf, at)
	case mode == dropBehind || l.isTail(off):
		read, err = file.ReadCold(buf, at, l.direct(s))
	default:
		read, err = l.files.ReadPaced(file, buf, at, l.direct(s))
	}
	switch {
	case errors.Is(err, io.EOF): // the file was shortened
		return nil, l.Corruption(off+int64(read), message.ErrTruncated)
	case err != nil:
		return nil, fmt.Errorf("byte %d: %w", at+int64(read), err) // err names the file
	}
	return buf, nil
}

// tailBytes is the part of the log in which current consumers and followers read.
const tailBytes = 4 << 20

// isTail reports whether a physical offset is near the end of a log that this process writes.
func (l *Log) isTail(off int64) bool { return l.durable.Load() != nil && off >= l.Max()-tailBytes }

// direct reports whether a segment may be read with direct I/O. Such a read blocks writes to the file, and makes the
// kernel write dirty pages first. So the segment has to be on disk, and be full or belong to an idle log. If another
// process writes the log, it has to be full.
func (l *Log) direct(s *Segment) bool {
	end, idle := l.Max(), false
	if durable := l.durable.Load(); durable != nil {
		idle = min(durable.Load(), l.Fresh()) >= end
		end = durable.Load()
	}
	return !s.isMissing && s.Size == l.SegmentSize() && (idle || s.End() <= end)
}

// fresh remembers the end of the log at the last two steps. This process has just written the bytes above, so
// they are in the page cache, and a pull at the end of the log need not query the kernel.
type fresh struct {
	from atomic.Int64 // math.MaxInt64 if this process does not write the log
	ends [2]int64     // the older one first; used by the caller of Step
}

// Fresh returns the physical offset above which this process has written the log within the last 0.2 seconds, so
// that the bytes are in the page cache. It is [math.MaxInt64] if this process does not write the log.
func (l *Log) Fresh() int64 { return l.fresh.from.Load() }

// startFresh declares that this process appends to the log from a physical offset on.
func (l *Log) startFresh(end int64) {
	l.fresh.ends = [2]int64{end, end}
	l.fresh.from.Store(end)
}

// Step is called ten times a second with the end of the log. It asks the kernel about the fresh bytes, so that the answer
// is cached when they are no longer fresh. If pages are missing already, only bytes that are written from now on are fresh.
func (l *Log) Step(end int64) {
	from := l.Fresh()
	if from == math.MaxInt64 {
		return
	}
	next := l.fresh.ends[0]
	if end < l.fresh.ends[1] { // the log was truncated
		l.startFresh(end)
		return
	}
	l.fresh.ends = [2]int64{l.fresh.ends[1], end}
	for at, to := from, min(end, l.Max()); at < to; {
		s, file, err := l.open(at)
		if err != nil {
			break
		}
		n := min(s.End(), to) - at
		answer := file.QueryWritten(at-s.Base, n)
		file.Release()
		if answer.Presence == pagecache.OnDisk {
			l.startFresh(end)
			return
		}
		at += n
	}
	l.fresh.from.Store(next)
}
