package indexer

import (
	"context"
	"errors"
	"fmt"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/keyindex"
)

// errLate ends the reading of skipped keys early.
var errLate = errors.New("the rest of the keys must wait")

// Synced is the result of Sync.
type Synced struct {
	// Indexed is the physical offset below which all keys are on disk. After an error it is only an upper bound.
	Indexed int64
	// Keyless is set if the index has no file, because no record has a key.
	Keyless bool
}

// Pace keeps a Sync from delaying other work. Its functions may be nil.
type Pace struct {
	// IsLate reports whether Sync should leave the rest of the skipped keys to its next call.
	IsLate func() bool
	// WriteBack writes files in the background before they are synced.
	WriteBack func(paths []string) error
}

// Sync adds the keys of all records below a physical offset, and syncs the index. It reads skipped keys from the log.
func (x *Indexer) Sync(ctx context.Context, below int64, pace Pace) (Synced, error) {
	indexed, unsynced, err := x.flush(ctx, below, pace.IsLate)
	var names []string
	if err == nil {
		names, err = fsutil.List(x.options.Dir)
	}
	if err == nil && pace.WriteBack != nil {
		err = pace.WriteBack(unsynced)
	}
	if err == nil {
		err = fsutil.SyncEach(unsynced) // nearly all data, without a lock: WriteLoop can still empty the buffer
	}
	if err == nil {
		err = x.holdFiles(func() error {
			err := x.writer.Sync()
			if err == nil {
				x.recordSpan()
			}
			return err
		})
	}
	x.setSynced(indexed, err)
	if err != nil {
		return Synced{Indexed: indexed}, fmt.Errorf("index: %w", err)
	}
	return Synced{Indexed: indexed, Keyless: len(names) == 0}, nil
}

// setSynced records the result of a sync.
func (x *Indexer) setSynced(below int64, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.synced = below
	if err != nil {
		x.synced = unknown
	}
}

// Backlog describes the keys that are not on disk. The zero value means that Sync should not be put off: it
// has nothing to write, or must repair the index.
type Backlog struct {
	// Synced is the physical offset below which all keys are on disk.
	Synced int64
	// Cost is the result of [keyindex.Writer.SyncCost], in bytes.
	Cost int64
}

// Backlog returns the keys that wait for Sync.
func (x *Indexer) Backlog() Backlog {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.synced == unknown || x.behind != notBehind {
		return Backlog{}
	}
	return Backlog{Synced: x.synced, Cost: x.writer.SyncCost(x.keys.Len())}
}

// Derived describes the queue and index files for a checkpoint.
func (x *Indexer) Derived() layout.Derived {
	x.mu.Lock()
	defer x.mu.Unlock()
	recorded := x.recorded
	if recorded != (layout.Derived{}) { // zero means that the files are unknown
		recorded.Keyless = x.largestKeylessLocked()
	}
	return recorded
}

// SetQueueFileSize replaces Start.QueueFileSize.
func (x *Indexer) SetQueueFileSize(size int64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.recorded != (layout.Derived{}) {
		x.recorded.QueueFileSize = size
	}
}

// recordSpan records where the keys of the files begin and end. The caller holds fileMu.
func (x *Indexer) recordSpan() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.recorded.FirstKey, x.recorded.LastKey = x.writer.Span()
}

// flush writes the collected keys, and those that were skipped below a physical offset. It returns that offset, or a
// lower one if isLate has stopped it or the index is switched off, and the paths of the files that need a sync.
func (x *Indexer) flush(
	ctx context.Context, below int64, isLate func() bool,
) (indexed int64, unsynced []string, err error) {
	x.fileMu.Lock()
	defer x.fileMu.Unlock()
	err = x.writeKeys()
	x.mu.Lock()
	behind := x.behind
	x.dirty = dirtyFiles{} // the caller syncs them
	x.mu.Unlock()
	switch {
	case x.options.Disabled:
		below = min(below, behind)
	case err == nil && behind != notBehind:
		below, err = x.catchUp(ctx, below, isLate)
	}
	return below, x.writer.Unsynced(), err
}

// catchUp reads the skipped records from the log, at least up to a physical offset, and writes their keys. It returns
// that offset, or a lower one if isLate has stopped it. During the read, dispatch collects the keys of later records in
// a new buffer. The caller holds fileMu.
func (x *Indexer) catchUp(ctx context.Context, below int64, isLate func() bool) (indexed int64, err error) {
	x.mu.Lock()
	from, to := max(x.behind, x.records.Log.Min()), max(below, x.end, x.behind)
	x.writer.PutBuffer(x.keys)
	x.keys, x.behind = keyindex.NewBuffer(to), notBehind
	x.mu.Unlock()

	reached, err := x.addRange(ctx, from, to, func(int64) error {
		if isLate != nil && isLate() {
			return errLate
		}
		return nil
	})
	late := errors.Is(err, errLate)
	if late {
		below = min(below, reached)
	}
	if err == nil || late {
		err = x.writer.Flush()
	}
	rest := x.writer.TakeBuffer()
	x.addKeyless(rest.Keyless())
	x.mu.Lock()
	defer x.mu.Unlock()
	if err != nil || late { // the later keys must not be written before the missing ones
		x.keys, x.behind = rest, reached
	}
	if err == nil { // the checkpoint reports an error as IndexBehind
		x.reportLagLocked()
	}
	return below, err
}
