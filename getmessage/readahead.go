package getmessage

import (
	"context"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/warmlog/warmlog/pagecache"
)

const (
	maxReaders   = 32 // readers whose last read is remembered
	minReadAhead = 64 << 10
	maxReadAhead = 1 << 20 // bytes; a larger read is hardly faster
)

// readerName identifies a sequential reader: a consumer group in a queue.
type readerName struct {
	group, topic string
	queueID      int32
}

// readAhead remembers the last cold read of each reader. If a reader continues where its last read ended, its
// reads double in size, up to 1 MiB, and the additional bytes are kept for its next pulls. Such pulls take a
// quarter of the time (BenchmarkGetCold). From 1 MiB on, the next read runs in the background while the reader
// consumes the last one. Other readers read only the bytes that they need. The zero value is ready for use.
type readAhead struct {
	mu      sync.Mutex     // held with no other lock
	readers []*lastRead    // the most recently used one first
	closed  bool           // no more reads start in the background; guarded by mu
	running sync.WaitGroup // those reads
}

// lastRead is the last cold read of a reader.
type lastRead struct {
	reader    readerName
	end, size int64 // end is a physical offset
	// buf has bytes for the next pulls, or is nil. mapping is the mapping of their segment: another mapping
	// can belong to another file, with other bytes at the same offsets.
	buf     *buffer
	mapping pagecache.Mapping
	// next receives the bytes after buf from a read in the background, or nil if that has failed.
	next chan *buffer
}

// last returns the last read of a reader, which has size 0 if it is not known. The caller holds mu.
func (a *readAhead) last(reader readerName) *lastRead {
	i := slices.IndexFunc(a.readers, func(l *lastRead) bool { return l.reader == reader })
	if i < 0 {
		if len(a.readers) == maxReaders {
			i = maxReaders - 1
			a.readers[i].keep(nil, nil)
			a.readers = a.readers[:i]
		}
		i = len(a.readers)
		a.readers = append(a.readers, &lastRead{reader: reader})
	}
	l := a.readers[i]
	copy(a.readers[1:], a.readers[:i])
	a.readers[0] = l
	return l
}

// keep replaces the bytes for a reader's next pulls.
func (l *lastRead) keep(buf *buffer, mapping pagecache.Mapping) {
	if l.buf != nil {
		l.buf.Release()
	}
	l.buf, l.mapping, l.next = buf, mapping, nil // the garbage collector frees an unused next buffer
}

// get returns a reference to bytes between two physical offsets that a reader has read before, or nil if some
// of them are missing.
func (a *readAhead) get(reader readerName, mapping pagecache.Mapping, from, to int64) *buffer {
	a.mu.Lock()
	defer a.mu.Unlock()
	l := a.last(reader)
	if l.mapping != mapping || !l.buf.has(from, to) {
		return nil
	}
	l.buf.refs.Add(1)
	return l.buf
}

// size returns the number of bytes that a reader should read from a physical offset on if it needs n. A read
// continues the last one if it begins near its end, within a quarter of its size: before the end if a record
// was cut, or after it if records of other queues follow.
func (a *readAhead) size(reader readerName, off, n int64) int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	l := a.last(reader)
	if gap := off - l.end; l.size > 0 && max(gap, -gap) <= l.size/4 {
		n = max(n, min(max(2*l.size, minReadAhead), maxReadAhead))
	}
	l.end, l.size = off+n, n
	return n
}

// put keeps the bytes that a reader has read for its next pulls.
func (a *readAhead) put(reader readerName, mapping pagecache.Mapping, buf *buffer) {
	buf.refs.Add(1)
	a.mu.Lock()
	defer a.mu.Unlock()
	l := a.last(reader)
	l.keep(buf, mapping)
	l.end = buf.end()
}

// startNext runs the next read of a reader in the background.
func (a *readAhead) startNext(reader readerName, mapping pagecache.Mapping, read func() *buffer) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if l := a.last(reader); l.mapping == mapping && !a.closed {
		next := make(chan *buffer, 1)
		l.next = next
		a.running.Go(func() { next <- read() })
	}
}

// awaitNext is like get for the read of startNext.
func (a *readAhead) awaitNext(ctx context.Context, reader readerName, mapping pagecache.Mapping, from, to int64) *buffer {
	a.mu.Lock()
	l := a.last(reader)
	next, same := l.next, l.mapping == mapping
	l.next = nil
	a.mu.Unlock()
	if next == nil || !same {
		return nil
	}
	select {
	case buf := <-next:
		if buf.has(from, to) {
			return buf
		}
	case <-ctx.Done():
	}
	return nil
}

// Close waits for the reads that run in the background. Call it before the log is closed.
func (r *Reader) Close() {
	r.ahead.mu.Lock()
	r.ahead.closed = true
	r.ahead.mu.Unlock()
	r.ahead.running.Wait()
}

// buffer has bytes of the log that were read by system call, and counts the references to them.
type buffer struct {
	from   int64 // physical offset of the first of bytes
	bytes  []byte
	memory []byte
	refs   atomic.Int32
	pool   *sync.Pool
}

// end returns the physical offset after the bytes.
func (b *buffer) end() int64 { return b.from + int64(len(b.bytes)) }

// has reports whether b, which may be nil, has all bytes between two physical offsets.
func (b *buffer) has(from, to int64) bool { return b != nil && from >= b.from && to <= b.end() }

const minBuffer = 4 << 10

// buffers are pools of buffers of 4 KiB, 8 KiB and so on, up to more than the largest record. A read into new memory
// takes 1.5 to 2 times as long.
var buffers [21]sync.Pool

// newBuffer returns a buffer of n bytes of unspecified content.
func newBuffer(n int) *buffer {
	i := bits.Len(uint(n-1) / minBuffer)
	b, _ := buffers[i].Get().(*buffer)
	if b == nil {
		b = allocate(minBuffer<<i, &buffers[i])
	}
	b.bytes = b.memory[:n:n]
	b.refs.Store(1)
	return b
}

// allocate returns a buffer for a pool. The buffers of sequential readers are parts of larger memory, which is in huge
// pages if the kernel has them. Reads in order take a third less time with it (BenchmarkGetCold).
func allocate(size int, pool *sync.Pool) *buffer {
	if size != maxReadAhead {
		// One byte is not used: records in two allocations must not be adjacent (see appendSlices).
		return &buffer{memory: pagecache.Aligned(size + 1)[:size], pool: pool}
	}
	memory := pagecache.Aligned(2 * size)
	for at := size; at < len(memory); at += size {
		pool.Put(&buffer{memory: memory[at : at+size : at+size], pool: pool})
	}
	return &buffer{memory: memory[:size:size], pool: pool}
}

// Release releases one reference.
func (b *buffer) Release() {
	if b.refs.Add(-1) == 0 {
		b.pool.Put(b)
	}
}
