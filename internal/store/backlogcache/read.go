package backlogcache

import (
	"context"
	"errors"
	"io/fs"
	"os"

	"github.com/cespare/xxhash/v2"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/files/readahead"
	"github.com/warmlog/warmlog/message"
)

// aheadBlocks is the number of its queue's next blocks that are read for a reader in the background.
const aheadBlocks = 4

var errChecksum = errors.New("checksum mismatch")

// Read implements [readahead.Sorted].
//
// After a block that several queues share, it reads no further one. The readers of 1,000 queues would otherwise be in
// several runs at once, and evict each block before its other queues have used it.
func (c *Cache) Read(
	ctx context.Context, name readahead.Name, spans []readahead.Span, need int,
) (_ *readahead.Buffer, n int) {
	if c == nil || c.size.Load() == 0 || !c.isStarted.Load() {
		return nil, 0
	}
	queue := keyOf(name.Topic, name.QueueID, 0)
	var out *readahead.Buffer
	var last entry
	for n < len(spans) {
		how := wait
		if n >= need || last.isShared() {
			how = peek
		}
		b, e := c.blockOf(ctx, name.Group, queue.at(spans[n].From), how)
		if b == nil {
			break
		}
		if out == nil {
			out = newBuffer(spans)
		}
		var found int
		out.Bytes, found = appendRecords(out.Bytes, b.buffer.Bytes, spans[n:])
		c.blocks.unpin(b)
		if found == 0 { // the record was not resident when the run was written
			break
		}
		n, last = n+found, e
	}
	if n == 0 {
		if out != nil {
			out.Release()
		}
		return nil, 0
	}
	c.hitBytes.Add(int64(len(out.Bytes)))
	end := queue.at(spans[n-1].From)
	if isSequential := len(spans) > 1 || end == last.last; isSequential && !last.isShared() {
		c.readAhead(name.Group, end)
	}
	return out, n
}

// newBuffer returns an empty buffer with room for the records of spans.
func newBuffer(spans []readahead.Span) *readahead.Buffer {
	var size int64
	for _, s := range spans {
		size += s.Size()
	}
	b := readahead.NewBuffer(size)
	b.Bytes = b.Bytes[:0]
	return b
}

// blockOf returns the pinned block whose keys include one, or nil.
func (c *Cache) blockOf(ctx context.Context, group string, k key, how access) (*block, entry) {
	for _, r := range c.from(k.physical()) {
		if r.From > k.physical() {
			break
		}
		if !r.serves(group) {
			continue
		}
		d := c.blocks.pin(ctx, group, r, r.Directory, how)
		if d == nil {
			continue
		}
		e, ok := directory(d.buffer.Bytes).find(k)
		c.blocks.unpin(d)
		if ok {
			return c.blocks.pin(ctx, group, r, e.part, how), e
		}
	}
	return nil, entry{}
}

// appendRecords appends the records of the leading spans that a block has, and returns their number.
func appendRecords(to, block []byte, spans []readahead.Span) (_ []byte, n int) {
	for len(block) > 0 && n < len(spans) {
		size, _ := framing.Size(block) // the writer has verified each record, and the reader the block
		record, view := block[:size], message.ViewOf(block[:size])
		if view.PhysicalOffset() == spans[n].From && int64(size) == spans[n].Size() {
			to, n = append(to, record...), n+1
		}
		block = block[size:]
	}
	return to, n
}

// readAhead begins to read the blocks with the records of a queue that follow a key. It waits for nothing. A directory
// that is not in memory is read in their place, so a later call gets further.
func (c *Cache) readAhead(group string, after key) {
	// Of the runs that follow, it examines a few. The queue may have no more records in the cache.
	const maxRunsAhead = 8
	blocks, runs := 0, 0
	for _, r := range c.from(after.physical()) {
		if !r.serves(group) {
			continue
		}
		if runs++; runs > maxRunsAhead {
			return
		}
		d := c.blocks.pin(context.Background(), group, r, r.Directory, peek)
		if d == nil {
			c.blocks.prefetch(group, r, r.Directory)
			return
		}
		hasRoom := true
		for e := range directory(d.buffer.Bytes).after(after) {
			blocks++
			if hasRoom = blocks <= aheadBlocks && c.blocks.prefetch(group, r, e.part); !hasRoom {
				break
			}
		}
		c.blocks.unpin(d)
		if !hasRoom {
			return
		}
	}
}

// readPart returns a verified part of a run, or nil. It deletes a run that is corrupt.
func (c *Cache) readPart(ctx context.Context, r *run, p part) *readahead.Buffer {
	buffer := readahead.NewBuffer(p.Size)
	err := c.readFile(ctx, r.path(c.paths), buffer.Bytes, p.At)
	if err == nil && xxhash.Sum64(buffer.Bytes) != p.Sum {
		err = errChecksum
	}
	if err == nil {
		return buffer
	}
	buffer.Release()
	if ctx.Err() != nil || mapfile.AtLimit(err) {
		return nil
	}
	if freed := c.remove(func(other *run) bool { return other == r }); freed > 0 && !errors.Is(err, fs.ErrNotExist) {
		c.logger.Warn("cannot read a file of the backlog cache; it is deleted, and its readers use the log",
			"file", r.path(c.paths), "offset", p.At, "error", err)
	}
	return nil
}

// readFile fills b from a file, in the turns of the scheduler and past the page cache. The file is open only during the
// call, so its deletion frees its space at once.
func (c *Cache) readFile(ctx context.Context, path string, b []byte, at int64) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	prober := c.store.Files.Prober()
	read := prober.DropBehind(f).ReadAt
	if direct, err := prober.OpenDirect(f); err == nil {
		defer direct.Close()
		read = func(b []byte, off int64) (int, error) { return prober.ReadDirect(f, direct, nil, b, off) }
	}
	_, err = c.store.Files.Disk().ReadAt(ctx, b, at, read)
	return err
}
