package backlogcache

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/base/iosched"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/files/readahead"
	"github.com/warmlog/warmlog/pagecache"
)

const (
	// flushBytes is the size from which on the buffer of a writer goes to the file. The scheduler divides it further.
	flushBytes = 128 << 10
	// After each flush the writer pauses for this many times as long, unless it is late. At the full rate of the
	// scheduler, the 99th percentile of Flushed appends doubles on a cloud volume (BenchmarkLaggingTopic).
	pauseShare = 3
)

// errWithdrawn ends the writing of a run that is no longer wanted.
var errWithdrawn = errors.New("the run was removed")

// writer writes the file of one run.
type writer struct {
	cache  *Cache
	run    *run
	file   *os.File
	lateAt int64 // the end of the log at which the next range is due

	// The segment of the run's range.
	base    int64
	data    []byte
	mapping pagecache.Mapping

	buffer    []byte // the bytes after written
	written   int64
	block     entry // the last one, which is still in the buffer; its size is 0 before its first record
	directory directory
	entries   []byte
}

// write writes a run for a job, and adds it to the list. It leaves out the records that are not resident or not intact.
func (c *Cache) write(ctx context.Context, r *run, j *job, horizon int64) (err error) {
	// The run is pending before any byte of the log is read, so a change of the log withdraws it, or came earlier.
	c.mu.Lock()
	if c.next < r.To { // the log was truncated since the plan
		c.mu.Unlock()
		return nil
	}
	c.pending = r
	c.mu.Unlock()
	w := &writer{cache: c, run: r, lateAt: r.To + horizon}
	err = w.writeFile(ctx, j.extents)
	if err != nil || len(w.directory) == 0 || !c.commit(r) {
		c.remove(func(other *run) bool { return other == r })
		_ = os.Remove(r.path(c.paths)) // it is not read, and the next Open deletes it
	}
	if errors.Is(err, errWithdrawn) {
		return nil
	}
	return err
}

// commit adds the pending run to the list, unless it was withdrawn.
func (c *Cache) commit(r *run) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pending != r {
		return false
	}
	// A truncation removes the runs after it first, so this one is the last. Readers do not see beyond their slice.
	c.runs, c.pending = append(c.runs, r), nil
	c.size.Add(r.Size)
	return true
}

func (c *Cache) isPending(r *run) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.pending == r
}

func (w *writer) writeFile(ctx context.Context, extents []*extent) (err error) {
	c := w.cache
	if w.base, w.data, w.mapping, err = c.store.Log.Map(w.run.From); err != nil {
		return errWithdrawn // the segment is gone, or the store reports its failure
	}
	defer w.mapping.Release()
	// MkdirAll would create a store again whose directory was deleted.
	if err := fsutil.Mkdir(c.paths.BacklogCache(), 0o750); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if w.file, err = fsutil.Create(w.run.path(c.paths)); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, w.file.Close()) }()
	queueKey := func(e *extent) key { return keyOf(e.queue.Topic(), e.queue.ID(), 0) }
	slices.SortFunc(extents, func(a, b *extent) int { return queueKey(a).compare(queueKey(b)) })
	for _, e := range extents {
		if err := w.addExtent(ctx, e, queueKey(e)); err != nil {
			return err
		}
	}
	w.endBlock()
	w.run.Directory = part{w.size(), int64(len(w.directory)), xxhash.Sum64(w.directory)}
	w.buffer = append(w.buffer, w.directory...)
	w.run.Size = w.size()
	return w.flush(ctx, len(w.buffer))
}

func (w *writer) size() int64 { return w.written + int64(len(w.buffer)) }

// addExtent adds the records of a queue. queue is the key of any of them.
func (w *writer) addExtent(ctx context.Context, e *extent, queue key) error {
	name := readahead.Name{Topic: e.queue.Topic(), QueueID: e.queue.ID()}
	from := w.run.From // rises, so that the keys stay sorted whatever the entries are
	for off, one := range entriesOf(e.queue, e.first, e.end, &w.entries) {
		isInRange := one.Real() && one.Offset >= from && one.Offset < w.run.To && one.End() <= w.base+int64(len(w.data))
		if !isInRange {
			continue
		}
		if !w.isResident(one) {
			w.lateAt = 0 // the kernel has begun to evict this range
			continue
		}
		if w.block.Size+int64(one.Size) > maxBlock {
			if err := w.endAndFlush(ctx); err != nil {
				return err
			}
		}
		if w.addRecord(one, name, off) {
			from = one.End()
			if w.block.Size == 0 {
				w.block.first, w.block.At = queue.at(one.Offset), w.size()-int64(one.Size)
			}
			w.block.last, w.block.Size = queue.at(one.Offset), w.block.Size+int64(one.Size)
		}
	}
	if w.block.Size >= minBlock {
		return w.endAndFlush(ctx)
	}
	return ctx.Err()
}

// isResident reports whether a record can be copied without a read. If the kernel does not report residency, the
// horizon says so.
func (w *writer) isResident(e consumequeue.Entry) bool {
	presence, _ := w.mapping.Lookup(e.Offset-w.base, int64(e.Size))
	if presence == pagecache.Unknown {
		presence = w.mapping.Query(e.Offset-w.base, int64(e.Size)).Presence
	}
	return presence != pagecache.OnDisk
}

// addRecord appends the record of an entry to the buffer, if it is the intact message at an offset of a queue.
func (w *writer) addRecord(e consumequeue.Entry, queue readahead.Name, off int64) (ok bool) {
	record, before := w.data[e.Offset-w.base:e.End()-w.base], len(w.buffer)
	// The check comes first, because the size in a corrupt entry must not decide how much memory is taken.
	err := mapfile.Guard(func() {
		if ok = readahead.IsIntact(record, e.Offset, queue, off); ok {
			w.buffer = append(w.buffer, record...)
		}
	})
	if err != nil {
		w.buffer = w.buffer[:before]
	}
	return ok && err == nil
}

// endBlock adds the last block to the directory.
func (w *writer) endBlock() {
	if w.block.Size > 0 {
		w.block.Sum = xxhash.Sum64(w.buffer[w.block.At-w.written:])
		w.directory, w.block = w.directory.with(w.block), entry{}
	}
}

// endAndFlush ends the last block, and writes the whole pages of a full buffer. The rest of a page would have to be
// read again for the next write.
func (w *writer) endAndFlush(ctx context.Context) error {
	w.endBlock()
	if len(w.buffer) < flushBytes {
		return nil
	}
	began := time.Now()
	err := w.flush(ctx, len(w.buffer)-len(w.buffer)%os.Getpagesize())
	if err == nil && w.cache.store.Dispatched() < w.lateAt {
		wake.Pause(ctx, pauseShare*time.Since(began))
	}
	return err
}

// flush writes the first n bytes of the buffer. Each piece goes to the disk in its turn, and leaves the page cache at
// once. Otherwise the kernel would write them later, all together, in front of the syncs of the log.
func (w *writer) flush(ctx context.Context, n int) error {
	c := w.cache
	err := c.store.Files.Disk().Transfer(ctx, iosched.Writes, int64(n), func(from, to int64) error {
		if !c.isPending(w.run) {
			return errWithdrawn
		}
		written, err := w.file.WriteAt(w.buffer[from:to], w.written+from)
		c.writtenBytes.Add(int64(written))
		c.credit -= int64(written)
		return errors.Join(err, mapfile.EvictRange(w.file, w.written+from, w.written+to))
	})
	w.buffer, w.written = w.buffer[:copy(w.buffer, w.buffer[n:])], w.written+int64(n)
	return err
}
