package commitlog

import (
	"github.com/warmlog/warmlog/internal/base/prefetch"
	"github.com/warmlog/warmlog/internal/files/mapfile"
)

// Publish writes the buffered records in Written mode, which makes them visible. In Flushed mode it does nothing.
func (a *Appender) Publish() error {
	if a.o.Flushed || !a.buffering.Load() {
		return nil
	}
	return a.writeBuffered()
}

// Write writes the buffered records in Flushed mode, so that they survive a crash of the process. It wakes no caller of
// [Appender.Wait]: a follower would sync these records alone, and the next ones would wait for that sync. The next
// Commit wakes them.
func (a *Appender) Write() error { return a.writeChunks() }

// writeBuffered writes all buffered records, and wakes the goroutines that wait for them or for those of Write.
func (a *Appender) writeBuffered() error {
	visible := a.log.Max()
	if err := a.writeChunks(); err != nil {
		return err
	}
	a.notify(visible) // a follower may receive the records before they are on disk here
	return nil
}

// writeChunks writes all buffered records to their segments. It does not block appends.
func (a *Appender) writeChunks() error {
	a.writing.Lock()
	defer a.writing.Unlock()
	// A failed write has dropped its chunks. No later one may move the written offset past them.
	if err := a.Failed(); err != nil {
		return err
	}
	a.mu.Lock()
	end, chunks := a.mu.pos, a.mu.chunks
	a.mu.chunks = nil
	a.mu.Unlock()
	if len(chunks) == 0 {
		return nil
	}
	for _, c := range chunks {
		if err := a.prepared.write(c.seg, c.pos, *c.data); err != nil {
			return a.fail(err)
		}
		*c.data = (*c.data)[:0]
		chunkBuffers.Put(c.data)
	}
	a.setWritten(end)
	a.raiseWatermark() // some of the records may lie below the limit
	a.mu.Lock()
	a.buffering.Store(len(a.mu.chunks) > 0)
	a.mu.Unlock()
	return nil
}

// storeLocked copies bytes into the mapping at the end of the log. If that faults in a file of the right size, it
// writes them by system call. On a full disk, ext4 refuses a store unless the page's whole folio has space, but a write
// needs space for its own bytes only. Any other fault reaches the caller as a panic.
func (a *Appender) storeLocked(seg *segmentWriter, b []byte) {
	stored := false
	defer func() {
		if !stored && seg.hasFullSize() && a.prepared.write(seg, a.mu.pos, b) == nil {
			_ = mapfile.FaultError(recover()) // it panics again unless this was a fault
		}
	}()
	rest := seg.mapped.Bytes()[a.mu.pos-seg.Base:]
	copy(rest, b)
	stored = true
	// Another processor has written the zeros. Without a prefetch, a later copy waits for them half of its time.
	if ahead := 2 * len(b); ahead+maxPrefetch <= len(rest) {
		prefetch.Bytes(rest[ahead:][:min(len(b), maxPrefetch)])
	}
}

// maxPrefetch is the part of a record, in bytes, after which the processor prefetches by itself.
const maxPrefetch = 2 << 10
