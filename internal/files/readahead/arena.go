package readahead

import (
	"math"
	"math/bits"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/warmlog/warmlog/pagecache"
)

const (
	// blockSize is the size of a frame, and of the largest read. A larger read is hardly faster.
	blockSize = 1 << 20
	hugePage  = 2 << 20
	// bucketBytes is the memory for which the arena has one bucket.
	bucketBytes = 128 << 10
)

// extent is the result of one read: a range of the log within one block of a segment.
type extent struct {
	from, to int64
	block    int64             // physical offset of the block
	file     pagecache.Mapping // see segment
	bytes    []byte
	frame    *frame
	next     *extent // in its bucket
	owner    *stream // that caused the read; nil for a lookup
	fresh    bool    // its memory was never used
	scanned  bool    // it includes the records of all queues

	done   chan struct{} // closed when the read has ended
	loaded bool          // the read has succeeded
}

func (e *extent) contains(seg segment, off int64) bool {
	return e.from <= off && off < e.to && e.file == seg.file
}

// touch makes the kernel supply new memory before it is read into. That can take five times as long as the read, if the
// host of a virtual machine has to supply it first. The disk would seem slow, and get more memory for its history.
func (e *extent) touch() {
	for at := 0; e.fresh && at < len(e.bytes); at += pagecache.DirectAlign {
		e.bytes[at] = 0
	}
}

// frame is the unit in which memory is reused. It contains one large extent, or many small ones.
type frame struct {
	arena   *arena
	memory  []byte
	used    int64
	extents []*extent
	reused  bool
	pins    int // reads into it and copies out of it
}

// arena stores extents. Its memory is outside of the Go heap, where garbage collection would double it and return it
// late. The lock of the cache guards it.
type arena struct {
	oversized bool     // see Cache.expire
	evicted   interval // includes all blocks of scans that were evicted
	reread    int64    // bytes that were loaded in that range since

	mapping []byte
	unused  []byte   // the part of mapping that was never touched
	frames  []*frame // with extents, oldest first
	free    []*frame
	open    *frame // takes the next small extent; can be nil
	// buckets has the first one of a list of extents, the newest. The index depends on extent.block. With many queues
	// each record lies in another block, and a map would take a tenth of the time of a pull.
	buckets []*extent
	pins    int // of all frames
}

// newArena reserves addresses for size bytes. The kernel supplies the memory when it is touched.
func newArena(size int64) (*arena, error) {
	const flags = unix.MAP_ANON | unix.MAP_PRIVATE | unix.MAP_NORESERVE
	mapping, err := unix.Mmap(-1, 0, int(size+hugePage), unix.PROT_READ|unix.PROT_WRITE, flags)
	if err != nil {
		return nil, err
	}
	skip := -uintptr(unsafe.Pointer(unsafe.SliceData(mapping))) % hugePage
	memory := mapping[skip:][:size]
	adviseHugePages(memory)
	buckets := make([]*extent, 1<<bits.Len64(uint64(size/bucketBytes)))
	return &arena{evicted: interval{from: math.MaxInt64}, mapping: mapping, unused: memory, buckets: buckets}, nil
}

// unmap returns the memory to the kernel. No frame may be pinned.
func (a *arena) unmap() { _ = unix.Munmap(a.mapping) }

// size returns the bytes of memory that are in use.
func (a *arena) size() int64 { return int64(len(a.frames)+len(a.free)) * blockSize }

func (f *frame) pin() {
	f.pins++
	f.arena.pins++
}

func (f *frame) unpin() {
	f.pins--
	f.arena.pins--
}

// bucket returns the list with the extents of a block, and of some others.
func (a *arena) bucket(block int64) **extent {
	return &a.buckets[int(block/blockSize)&(len(a.buckets)-1)]
}

// find returns an extent that contains a byte, a loaded one if possible, or nil. The arena may be nil.
func (a *arena) find(seg segment, off int64) (found *extent) {
	if a == nil {
		return nil
	}
	for e := *a.bucket(seg.floor(off, blockSize)); e != nil; e = e.next {
		if !e.contains(seg, off) {
			continue
		}
		if e.loaded {
			return e
		}
		found = e
	}
	return found
}

// hole narrows a range around a missing byte, so that it overlaps no extent of at least minSize bytes.
func (a *arena) hole(seg segment, from, missing, to, minSize int64) (int64, int64) {
	block := seg.floor(missing, blockSize)
	for e := *a.bucket(block); e != nil; e = e.next {
		switch {
		case e.block != block || e.file != seg.file || e.to-e.from < minSize:
		case e.to <= missing:
			from = max(from, seg.floor(e.to, seg.align))
		default:
			to = min(to, e.from)
		}
	}
	return from, to
}

// fits reports whether an extent of n bytes can be added.
func (a *arena) fits(n int64) bool {
	return len(a.free) > 0 || a.open != nil && a.open.used+n <= blockSize
}

// grow adds free frames of new memory, up to a huge page.
func (a *arena) grow() {
	for n := hugePage / blockSize; n > 0 && len(a.unused) >= blockSize; n-- {
		a.free = append(a.free, &frame{arena: a, memory: a.unused[:blockSize]})
		a.unused = a.unused[blockSize:]
	}
}

// add adds an extent that fits.
func (a *arena) add(seg segment, from, to int64) *extent {
	n := to - from
	f := a.open
	if f == nil || f.used+n > blockSize {
		f = a.free[0]
		a.free = a.free[1:]
		a.frames = append(a.frames, f)
	}
	e := &extent{
		from: from, to: to, block: seg.floor(from, blockSize), file: seg.file,
		bytes: f.memory[f.used:][:n:n], frame: f, fresh: !f.reused, done: make(chan struct{}),
	}
	f.used += (n + pagecache.DirectAlign - 1) &^ (pagecache.DirectAlign - 1)
	f.extents = append(f.extents, e)
	if a.open == nil || f.used < a.open.used {
		a.open = f
	}
	first := a.bucket(e.block)
	e.next, *first = *first, e
	return e
}

// remove makes an extent unreachable. Its memory is reused with its frame.
func (a *arena) remove(e *extent) {
	if e.scanned {
		a.evicted = interval{min(a.evicted.from, e.from), max(a.evicted.to, e.to)}
	}
	link := a.bucket(e.block)
	for *link != e {
		link = &(*link).next
	}
	*link = e.next
}

// evict frees up to n of the oldest frames that are not pinned and contain no extent to keep.
func (a *arena) evict(n int, keep func(*extent) bool) {
	a.frames = slices.DeleteFunc(a.frames, func(f *frame) bool {
		if n == 0 || f.pins > 0 || slices.ContainsFunc(f.extents, keep) {
			return false
		}
		for _, e := range f.extents {
			a.remove(e)
		}
		if a.open == f {
			a.open = nil
		}
		f.used, f.extents, f.reused = 0, nil, true
		a.free = append(a.free, f)
		n--
		return true
	})
}
