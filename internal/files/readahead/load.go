package readahead

import (
	"context"
	"time"

	"github.com/warmlog/warmlog/internal/base/aio"
	"github.com/warmlog/warmlog/internal/base/iosched"
	"github.com/warmlog/warmlog/internal/files/mapfile"
)

// batch is a list of extents of one segment that are submitted together. It grows while it waits for its turn.
type batch struct {
	key     batchKey
	extents []*extent
	bytes   int64
	queued  time.Duration
	crowded bool // see minCrowd
}

// With at least minCrowd busy streams, a batch yields its processor to them while the disk works. That makes a replay
// of 1,000 queues a seventh faster. With few streams on busy processors, the yield would leave the disk idle.
const minCrowd = 32

type batchKey struct {
	group string
	base  int64 // of the segment
	large bool
}

// load reads an extent in the background. After a failure, the reader that needs it reads again and gets the error. The
// caller holds mu.
func (c *Cache) load(seg segment, e *extent, group string) {
	e.frame.pin()
	size := e.to - e.from
	key := batchKey{group, seg.base, size >= largeRead}
	maxBytes := c.disk.costs.batchBytes(c.streams.busy)
	if b := c.batches[key]; b != nil && len(b.extents) < aio.MaxReads && b.bytes+size <= maxBytes {
		b.extents = append(b.extents, e)
		b.bytes += size
		return
	}
	b := &batch{key: key, extents: []*extent{e}, bytes: size, queued: c.disk.now()}
	turns := c.disk.lineFor(size)
	if seg.direct && aio.Available() {
		c.batches[key] = b
		if !key.large {
			turns = &c.disk.batched
		}
	}
	c.loads.Add(1)
	turns.Start(group, func() { c.run(b) })
}

// run reads a batch, and wakes the readers of its extents.
func (c *Cache) run(b *batch) {
	defer c.loads.Done()
	c.mu.Lock()
	if c.batches[b.key] == b {
		delete(c.batches, b.key)
	}
	closed := c.closed
	b.crowded = c.streams.busy >= minCrowd
	c.mu.Unlock()

	var reads [aio.MaxReads]aio.Read
	if !closed {
		c.disk.readBatch(b, reads[:len(b.extents)])
	}

	c.mu.Lock()
	for i, e := range b.extents {
		e.loaded = reads[i].Done
		e.frame.unpin()
	}
	c.unmapRetired()
	c.mu.Unlock()
	for _, e := range b.extents {
		close(e.done)
	}
}

// readBatch fills the extents of a batch, and sets Done in the read of each one that is complete. Only these reads are
// measured: the others do not keep the disk busy.
func (d *disk) readBatch(b *batch, reads []aio.Read) {
	for _, e := range b.extents {
		e.touch()
	}
	d.costs.begin(d.now())
	if len(reads) > 1 {
		d.readTogether(b, reads)
	}
	for i, e := range b.extents {
		if reads[i].Done {
			d.count(len(e.bytes), b.queued)
			continue
		}
		n, _ := d.read(e.bytes, e.from, b.queued)
		reads[i].Done = n == len(e.bytes)
	}
	d.costs.end(d.now(), int64(len(reads)), b.bytes)
}

// readTogether submits the extents that the log still contains with one system call.
func (d *disk) readTogether(b *batch, reads []aio.Read) {
	base, data, mapping, err := d.log.Map(b.key.base)
	if err != nil {
		return
	}
	defer mapping.Release()
	for i, e := range b.extents {
		if e.file == mapping && e.to <= base+int64(len(data)) {
			reads[i] = aio.Read{Offset: e.from - base, Bytes: e.bytes}
		}
	}
	file, ok := mapping.(*mapfile.File)
	switch {
	case !ok:
	case !d.turns.IsPacing():
		mapfile.ReadBatch(file, reads, b.crowded)
	case !b.key.large: // Log.ReadCold splits large reads into turns
		d.readInTurns(file, reads)
	}
}

// readInTurns submits as many small reads at a time as a turn at the disk admits.
func (d *disk) readInTurns(file *mapfile.File, reads []aio.Read) {
	cost := func(r aio.Read) int64 { return max(int64(len(r.Bytes)), iosched.MinCost) }
	total, submitted := int64(0), int64(0)
	for _, r := range reads {
		total += cost(r)
	}
	_ = d.turns.Transfer(context.Background(), iosched.Reads, total, func(_, to int64) error {
		n := 0
		for ; submitted < to; n++ {
			submitted += cost(reads[n])
		}
		mapfile.ReadBatch(file, reads[:n], false)
		reads = reads[n:]
		return nil
	})
}
