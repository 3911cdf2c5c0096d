package offsets

import (
	"context"
	"sync"

	"github.com/warmlog/warmlog"
)

// flusher runs one flush at a time. The callers that arrive during a flush share the next one (group commit). It has a
// goroutine only while it has work, so that a caller can give up while the disk stalls.
type flusher struct {
	mu      sync.Mutex
	next    *flush // has not begun; nil: none is due; guarded by mu
	running bool   // guarded by mu
	closed  bool   // guarded by mu
	done    sync.WaitGroup
}

type flush struct {
	done chan struct{}
	err  error // set before done is closed
}

// SyncTable waits until the file has the earlier commits, and the messages below them are on disk.
func (t *Table) SyncTable(ctx context.Context) error {
	next := t.flushSoon()
	if next == nil {
		return warmlog.ErrClosed
	}
	select {
	case <-next.done:
		return next.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// flushSoon returns a flush that has not begun yet, or nil after Close.
func (t *Table) flushSoon() *flush {
	f := &t.flusher
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return nil
	}
	if f.next == nil {
		f.next = &flush{done: make(chan struct{})}
	}
	if !f.running {
		f.running = true
		f.done.Go(t.runFlushes)
	}
	return f.next
}

func (t *Table) runFlushes() {
	for next := t.flusher.take(); next != nil; next = t.flusher.take() {
		next.err = t.flushNow()
		close(next.done)
	}
}

// take returns the flush that is due. If there is none, it returns nil, and the goroutine must end.
func (f *flusher) take() *flush {
	f.mu.Lock()
	defer f.mu.Unlock()
	next := f.next
	f.next, f.running = nil, next != nil
	return next
}

// close waits for the flushes that are due, and refuses later ones.
func (f *flusher) close() {
	f.mu.Lock()
	f.closed = true
	f.mu.Unlock()
	f.done.Wait()
}

// flushNow syncs the log, saves the table, and confirms that to the nodes that have asked for it. The log goes first:
// otherwise a power cut could lose messages below a flushed offset.
func (t *Table) flushNow() error {
	requests := t.confirmations.received()
	_, visible := t.log.Bounds()
	if err := t.log.Flush(t.ctx, visible); err != nil {
		return err
	}
	if err := t.Save(); err != nil {
		return err
	}
	if t.confirmations.grant(requests) {
		t.Share()
	}
	return nil
}
