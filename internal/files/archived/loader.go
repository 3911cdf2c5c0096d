package archived

import (
	"bytes"
	"context"
	"io"
	"sync"
)

const (
	// A request for blocks that no reader waits for begins only while fewer than aheadRequests run.
	maxRequests, aheadRequests = 48, 16
	// maxRange limits the bytes of a request. One connection to S3 is slower than several.
	maxRange = 4 << 20
)

// loader reads blocks into the cache. Like the scheduler of a disk, it runs few requests at a time, and each takes the
// waiting neighbours of its block along. So the readers of 1,000 queues share large requests, and no unwanted block is
// read (BenchmarkArchive).
type loader struct {
	client *Client

	mu            sync.Mutex
	waiting       map[slot]*wish
	urgent, ahead []*wish // in the order of their arrival; some are no longer waiting
	running       int
}

// wish is a block whose request has not begun.
type wish struct {
	root     *Root
	footer   *footer
	block    int64
	isUrgent bool
}

func (f *footer) slot(block int64) slot { return slot{f.key.Ref, block} }

// demand returns a block that a reader waits for. If that needs a request, it takes the blocks up to last along.
func (l *loader) demand(r *Root, f *footer, block, last int64) *entry[[]byte] {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.wishLocked(r, f, block)
	if w := l.waiting[f.slot(block)]; w != nil && !w.isUrgent {
		w.isUrgent, l.urgent = true, append(l.urgent, w)
		l.prefetchLocked(r, f, block+1, last)
	}
	return e
}

// prefetch requests the blocks from first to last.
func (l *loader) prefetch(r *Root, f *footer, first, last int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.prefetchLocked(r, f, first, last)
}

func (l *loader) prefetchLocked(r *Root, f *footer, first, last int64) {
	for i := first; i <= last; i++ {
		l.wishLocked(r, f, i)
	}
	l.startLocked()
}

func (l *loader) wishLocked(r *Root, f *footer, block int64) *entry[[]byte] {
	e, isNew := l.client.blocks.enter(f.slot(block))
	if isNew {
		w := &wish{root: r, footer: f, block: block}
		l.waiting[f.slot(block)], l.ahead = w, append(l.ahead, w)
	}
	return e
}

// startLocked begins as many requests as may run.
func (l *loader) startLocked() {
	for {
		line, limit := &l.urgent, maxRequests
		if len(l.urgent) == 0 {
			line, limit = &l.ahead, aheadRequests
		}
		if len(*line) == 0 {
			return
		}
		w := (*line)[0]
		isWaiting := l.waiting[w.footer.slot(w.block)] == w
		if isWaiting && l.running >= limit {
			return
		}
		if (*line)[0], *line = nil, (*line)[1:]; isWaiting {
			first, last := l.takeLocked(w)
			l.running++
			l.client.background(func() { l.load(w.root, w.footer, first, last) })
		}
	}
}

// takeLocked ends the wait of a wish and of its neighbours, and returns their blocks.
func (l *loader) takeLocked(w *wish) (first, last int64) {
	var size int64
	take := func(block int64) bool {
		if size >= maxRange || l.waiting[w.footer.slot(block)] == nil {
			return false
		}
		delete(l.waiting, w.footer.slot(block))
		size += w.footer.blocks[block].size
		return true
	}
	for last = w.block - 1; take(last + 1); {
		last++
	}
	for first = w.block; take(first - 1); {
		first--
	}
	return first, last
}

func (l *loader) load(r *Root, f *footer, first, last int64) {
	c := l.client
	c.readBlocks(c.ctx, r, f, first, last, func(i int64, plain []byte, err error) {
		c.blocks.complete(f.slot(i), plain, int64(cap(plain)), err)
	})
	l.mu.Lock()
	defer l.mu.Unlock()
	l.running--
	l.startLocked()
}

// buffers has those of readBlock.
var buffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// readBlocks passes the blocks from first to last to each as they arrive, or their errors. After corruption it makes a
// second request, whose answers count if the bucket still has the root.
func (c *Client) readBlocks(
	ctx context.Context, r *Root, f *footer, first, last int64, each func(int64, []byte, error),
) {
	buffer := buffers.Get().(*bytes.Buffer)
	defer buffers.Put(buffer)
	attempt := func(isFinal bool) error {
		from, to := f.blocks[first].offset, f.blocks[last].offset+f.blocks[last].size
		return c.getOnce(ctx, f.key, from, to-from, func(body io.Reader) error {
			for ; first <= last; first++ {
				plain, err := c.readBlock(body, f, first, buffer)
				if counts := isFinal && isCorrupt(err); err != nil && !counts {
					return err
				}
				each(first, plain, err)
			}
			return nil
		})
	}
	err := c.retry(ctx, briefly, func() error { return attempt(false) })
	if isCorrupt(err) {
		if err = c.Probe(ctx, r); err == nil {
			err = c.retry(ctx, briefly, func() error { return attempt(true) })
		}
	}
	for ; first <= last; first++ {
		each(first, nil, err)
	}
}
