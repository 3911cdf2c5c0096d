package dispatch

import (
	"context"
	"fmt"
	"runtime"
	"sync"

	"github.com/warmlog/warmlog/internal/fsutil"
	"github.com/warmlog/warmlog/internal/keyindex"
	"github.com/warmlog/warmlog/internal/segments"
	"github.com/warmlog/warmlog/message"
)

// indexer adds records to the key index. If that fails, dispatch continues, and the next checkpoint tries again.
type indexer struct {
	dir      string
	records  segments.Reader
	disabled bool // Options.NoIndex
	// progress is IndexStart.Progress until Start, and then nil.
	progress func(done, total int64)

	mu     sync.Mutex // guards the following fields
	writer *keyindex.Writer
	// behind is the physical offset of the first record that was not added, or notBehind.
	behind int64
	// end is the physical offset after the last dispatched record.
	end int64
	// synced is the physical offset below which all keys are on disk, or unknown after an error.
	synced int64
}

const (
	notBehind = -1
	unknown   = -1
)

// IndexStart describes the index that recovery has found. Offsets are physical.
type IndexStart struct {
	// Indexed is the offset below which the files contain the keys of all records.
	Indexed int64
	// RemoveFrom is the offset starting at which entries are removed, or math.MaxInt64.
	RemoveFrom int64
	// Lost is called before a corrupt file is removed, with the offset starting at which keys are then missing. The
	// caller records it, so that an Open after a kill does not take the index for complete. A truncation calls it, too.
	Lost func(from int64) error
	// Progress receives the bytes of the log whose missing keys were added.
	Progress func(done, total int64)
	// Note receives a line for the operator.
	Note func(line string)
}

// OpenIndex opens the index for writing, and adds the keys that it lacks of the records before the replay.
func (r Replay) OpenIndex(ctx context.Context, start IndexStart) error {
	d := r.d
	x := &indexer{
		dir: d.options.Paths.Index(), records: d.records, disabled: d.options.NoIndex,
		behind: notBehind, progress: start.Progress,
	}
	lost := func(from int64) error {
		from = max(from, d.log.Min())
		if x.behind == notBehind || x.behind > from {
			x.behind = from
		}
		return start.Lost(from)
	}
	options := keyindex.WriterOptions{
		Layout: keyindex.LayoutOf(d.options.IndexEntries), Lost: lost, MayGrow: d.options.IndexMayGrow,
	}
	writer, err := keyindex.OpenWriter(x.dir, start.RemoveFrom, options)
	if err != nil {
		return err
	}
	x.writer = writer
	d.index = x
	indexed := start.Indexed
	if x.behind != notBehind {
		indexed = min(indexed, x.behind)
	}
	x.synced = indexed
	if x.disabled {
		x.behind = indexed
		return nil
	}
	x.behind = notBehind
	err = x.addRangeLocked(ctx, indexed, d.offset.Load())
	if fsutil.NoSpace(err) {
		start.Note(fmt.Sprintf("index: no space for the keys of records from %d on: %v", indexed, err))
		x.behind = indexed
		return nil
	}
	return err
}

// hold calls f with mu held. f may call the methods whose names end with Locked.
func (x *indexer) hold(f func() error) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	return f()
}

// addRangeLocked adds the records between two physical offsets to the index. The caller holds mu.
func (x *indexer) addRangeLocked(ctx context.Context, from, to int64) error {
	return x.records.Read(ctx, from, to, func(v *message.View, pos int64) error {
		if x.progress != nil {
			x.progress(pos-from, to-from)
		}
		return x.writer.Add(v)
	}, nil)
}

// addLocked adds a record to the index. The caller holds mu.
func (x *indexer) addLocked(v *message.View) {
	x.end = v.PhysicalOffset() + int64(v.Size())
	if x.behind == notBehind && x.writer.Add(v) != nil {
		x.behind = v.PhysicalOffset() // the next checkpoint reports the error
	}
}

// truncateLocked removes the keys of the records starting at a physical offset. The caller holds mu.
func (x *indexer) truncateLocked(off int64) error {
	x.behind = min(x.behind, off)
	x.end = min(x.end, off)
	x.synced = unknown // it may remove a corrupt file with earlier keys
	return x.writer.Truncate(off)
}

// SyncedIndex is the result of SyncIndex.
type SyncedIndex struct {
	// Indexed is the physical offset below which all keys are on disk. After an error it is only an upper bound.
	Indexed int64
	// Keyless is set if the index has no file, because no record has a key.
	Keyless bool
}

// SyncIndex adds the keys of all records below a physical offset, and syncs the index.
func (d *Dispatcher) SyncIndex(ctx context.Context, below int64) (SyncedIndex, error) {
	indexed, err := d.index.flush(ctx, below)
	// Most of the data is synced without the lock, which dispatch needs. It is in the last two files.
	var names []string
	if err == nil {
		names, err = fsutil.List(d.index.dir)
	}
	if err == nil {
		err = fsutil.SyncEach(names[max(0, len(names)-2):])
	}
	if err == nil {
		err = d.index.hold(d.index.writer.Sync)
	}
	d.index.setSynced(indexed, err)
	if err != nil {
		return SyncedIndex{Indexed: indexed}, fmt.Errorf("index: %w", err)
	}
	return SyncedIndex{Indexed: indexed, Keyless: len(names) == 0}, nil
}

// setSynced records the result of a sync.
func (x *indexer) setSynced(below int64, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.synced = below
	if err != nil {
		x.synced = unknown
	}
}

// IndexBacklog describes the keys that are not on disk. The zero value means that SyncIndex should not be put off: it
// has nothing to write, or must repair the index.
type IndexBacklog struct {
	// Synced is the physical offset below which all keys are on disk.
	Synced int64
	// Cost is the result of [keyindex.Writer.SyncCost], in bytes.
	Cost int64
}

// IndexBacklog returns the keys that wait for SyncIndex.
func (d *Dispatcher) IndexBacklog() IndexBacklog {
	x := d.index
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.synced == unknown || x.behind != notBehind {
		return IndexBacklog{}
	}
	return IndexBacklog{Synced: x.synced, Cost: x.writer.SyncCost()}
}

// BufferedKeys returns the keys of dispatched records that are not in the index files yet. A read-only store has none.
func (d *Dispatcher) BufferedKeys() keyindex.Buffered {
	x := d.index
	if x == nil {
		return keyindex.Buffered{}
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.writer.Buffered()
}

// flush writes the buffered keys, and adds those that were skipped below a physical offset. It returns that
// offset, or a lower one if the index is switched off.
func (x *indexer) flush(ctx context.Context, below int64) (indexed int64, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	err = x.writer.Flush()
	if x.disabled {
		return min(below, x.behind), err
	}
	if err != nil || x.behind == notBehind || x.behind >= below {
		return below, err
	}
	for x.behind = max(x.behind, x.records.Log.Min()); ; {
		size := x.records.Log.SegmentSize()
		end := x.behind - x.behind%size + size
		if end >= below {
			break
		}
		if err := x.addRangeLocked(ctx, x.behind, end); err != nil {
			return below, err
		}
		x.behind = end
		x.mu.Unlock() // dispatch continues after each segment
		runtime.Gosched()
		x.mu.Lock()
	}
	// Dispatch may have passed the offset by now, and has skipped those records, too.
	if err := x.addRangeLocked(ctx, max(x.behind, x.records.Log.Min()), max(below, x.end)); err != nil {
		return below, err
	}
	x.behind = notBehind
	return below, nil
}

// IndexFilledTime returns [keyindex.Writer.FilledTime], which needs no lock.
func (d *Dispatcher) IndexFilledTime() int64 { return d.index.writer.FilledTime() }

// ExpireIndex deletes the index files whose records are no longer in the log.
func (d *Dispatcher) ExpireIndex() error {
	return d.index.hold(func() error { return d.index.writer.DeleteBelow(d.log.Min()) })
}

// CloseIndex syncs and closes the index, if it is open for writing.
func (d *Dispatcher) CloseIndex() error {
	if d.index == nil {
		return nil
	}
	return d.index.hold(d.index.writer.Close)
}
