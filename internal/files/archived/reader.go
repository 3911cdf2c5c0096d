package archived

import (
	"context"
	"iter"
	"maps"
	"sort"
	"sync"
	"time"

	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/message"
)

const (
	// The blocks that readers have not reached yet take this part of their cache. With more, the finished blocks would
	// push them out. Client.widen can double it for small queues.
	aheadShare = 3
	// A reader gets aheadGrowth times as many bytes ahead as it has read, in up to aheadObjects objects.
	aheadGrowth, aheadObjects = 8, 32
	// maxCursors limits the table, whose names come from clients.
	maxCursors = 1 << 17
)

// cursor is how far a reader has come in a queue.
type cursor struct {
	first, next int64 // queue offsets of its last run
	physical    int64 // where the object of that run begins
	writer      ID    // of the root with that object
	ahead       int64 // the queue offset up to which blocks were requested
	near        int64 // the queue offset up to which the readers of other queues may request its blocks
	bytes       int64 // that it has read in sequence
	used        time.Time
}

// cursors are the recent readers. With them a sequential reader waits for no request (BenchmarkArchive).
type cursors struct {
	mu  sync.Mutex
	all map[remote.Name]cursor
}

func (c *cursors) get(reader remote.Name) cursor {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.all[reader]
}

// set remembers a reader, unless it has reached the end of its queue.
func (c *cursors) set(reader remote.Name, at cursor, end int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if delete(c.all, reader); at.next < end && len(c.all) < maxCursors {
		c.all[reader] = at
	}
}

// share returns the bytes that one reader may request ahead.
func (c *cursors) share(budget int64) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return budget / aheadShare / int64(max(len(c.all), 1))
}

func (c *cursors) forgetIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.all, func(_ remote.Name, at cursor) bool { return time.Since(at.used) > idleTime })
}

// Read returns the messages of a queue from an offset on, or else its next ones. It reads ahead for a reader that
// continues its last run.
func (c *Client) Read(ctx context.Context, r *Root, reader remote.Name, offset int64) (Run, error) {
	name, at := Name{Topic: reader.Topic, ID: reader.QueueID}, c.cursors.get(reader)
	// After a fail-over with a loss, the root of another writer can have the same queue offsets earlier in the log. A
	// search from the old place would skip them.
	if offset < at.first || offset > max(at.next, at.ahead) || at.writer != r.Writer {
		at = cursor{writer: r.Writer}
	}
	run, err := c.find(ctx, r, name, Target{Offset: offset, Physical: at.physical}, true)
	if err != nil || run.Records == nil {
		return run, err
	}
	size := int64(len(run.Records))
	window := min(aheadGrowth*at.bytes, c.cursors.share(c.blocks.budget))
	count := window / max(size/(run.Next-run.First), 1)
	if from := max(at.ahead, run.Next); from-run.Next < count/2 { // few large requests instead of many small ones
		at.ahead = c.readAhead(r, reader, Target{Offset: run.Next, Physical: run.in.From}, from, run.Next+count)
	}
	if run.Next > at.next { // else the caller has taken only a part of its last run
		at.bytes += size
	}
	at.near = run.Next + 2*count
	at.first, at.next, at.physical, at.used = run.First, run.Next, run.in.From, time.Now()
	c.cursors.set(reader, at, r.Queues[name].Next)
	return run, nil
}

// readAhead requests the messages between two offsets for a reader that has reached a target. It waits for nothing, and
// returns the offset up to which it has come.
func (c *Client) readAhead(r *Root, reader remote.Name, reached Target, from, to int64) int64 {
	impatient, cancel := context.WithCancel(c.ctx)
	cancel() // a missing page is requested, and serves the next call
	name, objects := Name{Topic: reader.Topic, ID: reader.QueueID}, 0
	for at, err := range c.spans(impatient, r, name, reached) {
		if objects++; err != nil || at.lost != nil || at.first >= to || objects > aheadObjects {
			break
		}
		if at.next <= from {
			continue
		}
		first, next, e := from, at.next, c.footer(r, at.Object)
		if isLarge := at.next-at.first > to-reached.Offset; isLarge { // else one request takes all of it
			next = min(next, to)
		}
		c.background(func() {
			if f, err := e.await(c.ctx, c); err == nil { // else the reader gets the error itself
				pieces := f.pieces[name]
				i := sort.Search(len(pieces), func(i int) bool { return pieces[i].next > first })
				if n := sort.Search(len(pieces), func(i int) bool { return pieces[i].first >= next }); i < n {
					low, high := pieces[i].block, pieces[n-1].block
					if n-i == len(pieces) && !c.blocks.has(f.slot(low)) {
						low, high = c.widen(f, reader, low, -1), c.widen(f, reader, high, +1)
					}
					c.loader.prefetch(r, f, low, high)
				}
			}
		})
		from = next
	}
	return from
}

// widen moves one end of a reader's blocks in a direction, over the small queues that its group will soon read there,
// too. Their readers come in any order, and would make a request each.
func (c *Client) widen(f *footer, reader remote.Name, block int64, step int32) int64 {
	for {
		reader.QueueID += step
		at, pieces := c.cursors.get(reader), f.pieces[Name{Topic: reader.Topic, ID: reader.QueueID}]
		isNear := len(pieces) == 1 && at.next <= pieces[0].first && pieces[0].first < at.near
		if !isNear || c.blocks.has(f.slot(pieces[0].block)) {
			return block
		}
		block = pieces[0].block
	}
}

// Messages yields the messages of a queue from a target on. It continues after the corruption of an object, and ends
// with any other error.
func (c *Client) Messages(ctx context.Context, r *Root, name Name, t Target) iter.Seq2[*message.View, error] {
	return func(yield func(*message.View, error) bool) {
		var run Run
		var err error
		for run.Next, err = c.Seek(ctx, r, name, t); err == nil && run.Next < r.Queues[name].Next; {
			run, err = c.Read(ctx, r, remote.Name{Topic: name.Topic, QueueID: name.ID}, run.Next)
			if err == nil && run.Corrupt != nil && !yield(nil, run.Corrupt) {
				return
			}
			var v message.View
			for rest := run.Records; len(rest) > 0 && err == nil; rest = rest[len(v.Raw()):] {
				if v, err = message.Decode(rest); err == nil && !yield(&v, nil) {
					return
				}
			}
		}
		if err != nil {
			yield(nil, err)
		}
	}
}
