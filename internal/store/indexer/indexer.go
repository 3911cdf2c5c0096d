package indexer

import (
	"context"
	"fmt"
	"math"
	"sync"

	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/keyindex"
	"github.com/warmlog/warmlog/internal/store/rewinds"
	"github.com/warmlog/warmlog/internal/store/segments"
	"github.com/warmlog/warmlog/message"
)

// Options configure an indexer.
type Options struct {
	Dir     string // of the index files
	Records segments.Reader
	Rewinds *rewinds.List
	// Files is the cache of the log, with the disk scheduler.
	Files    *mapfile.Cache
	Entries  int  // of a new index file; 0: as in the newest one, or the default
	Disabled bool // no keys are added
	// MaxEntries is keyindex.WriterOptions.MaxEntries.
	MaxEntries int
	// Health receives the condition IndexLagging.
	Health *health.Monitor
	// MayGrow is keyindex.WriterOptions.MayGrow.
	MayGrow func(bytes int64) error
}

// Indexer adds the records of a log to the key index. After recovery its methods may be called concurrently.
//
// A read-only store never calls Open. Its indexer has no keys, and only remembers the ranges that searches have read.
type Indexer struct {
	options Options
	records segments.Reader
	// failed is set if the files could not be opened for writing. They may have keys of records that the log has lost.
	failed bool
	// due wakes WriteLoop.
	due chan struct{}
	// keyless has the ranges without keys, except for the one before the collected keys.
	keyless KeylessSet

	fileMu sync.Mutex       // guards writer; held during waits for the disk, so dispatch never takes it
	writer *keyindex.Writer // nil before Open

	mu   sync.Mutex // guards the following fields
	keys keyindex.Buffer
	// behind is the physical offset of the first record that was not added, or notBehind.
	behind int64
	// end is the physical offset after the last dispatched record.
	end int64
	// synced is the physical offset below which all keys are on disk, or unknown after an error.
	synced int64
	// recorded describes the files for the next checkpoint.
	recorded layout.Derived
	// dirty is for TakeDirty.
	dirty dirtyFiles
}

const (
	notBehind = -1
	unknown   = -1
)

// New returns an indexer that has not touched the files.
func New(o Options) *Indexer {
	return &Indexer{options: o, records: o.Records, behind: notBehind, due: make(chan struct{}, 1)}
}

// Collector receives records in physical order. It is valid during a call of [Indexer.Collect].
type Collector struct{ x *Indexer }

// Add collects the keys of a record. It never waits for a write.
func (c Collector) Add(v *message.View) { c.x.addLocked(v) }

// Collect calls step, which adds some records. All of them share one acquisition of the lock, so searches wait for it.
func (x *Indexer) Collect(step func(Collector) error) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	defer x.wakeLocked()
	return step(Collector{x})
}

// Replay adds a record during recovery, when no other goroutine uses the indexer. It writes the keys itself, and never
// fails: the next Sync adds missing keys.
func (x *Indexer) Replay(v *message.View) error {
	x.addLocked(v)
	if x.isDueLocked() {
		x.writeDue()
	}
	return nil
}

// holdFiles calls f with fileMu held.
func (x *Indexer) holdFiles(f func() error) error {
	x.fileMu.Lock()
	defer x.fileMu.Unlock()
	return f()
}

// holdAll calls f with both locks held.
func (x *Indexer) holdAll(f func() error) error {
	return x.holdFiles(func() error {
		x.mu.Lock()
		defer x.mu.Unlock()
		return f()
	})
}

// addRange adds the records between two physical offsets to the writer, which has the buffer. It returns the offset up
// to which it has added them. It calls before with the offset of each record, and stops at its error. The caller holds
// fileMu.
func (x *Indexer) addRange(ctx context.Context, from, to int64, before func(int64) error) (reached int64, err error) {
	reached = from
	err = x.records.Read(ctx, from, to, func(v *message.View, pos int64) error {
		reached = pos
		if err := before(pos); err != nil {
			return err
		}
		x.bridge(x.writer.Buffer(), v)
		return x.writer.Add(v)
	}, nil)
	return reached, err
}

// addLocked collects the keys of a record. The caller holds mu.
func (x *Indexer) addLocked(v *message.View) {
	x.end = v.PhysicalOffset() + int64(v.Size())
	if x.behind != notBehind {
		return
	}
	x.bridge(&x.keys, v)
	if !x.keys.Add(v) {
		x.behind = v.PhysicalOffset()
		x.reportLagLocked()
	}
}

// reportLagLocked sets the condition IndexLagging if keys are skipped, and clears it otherwise. The caller holds mu.
func (x *Indexer) reportLagLocked() {
	var cause error
	if x.behind != notBehind {
		cause = fmt.Errorf("%s: the index lacks the keys from physical offset %d on; searches read the log",
			x.options.Dir, x.behind)
	}
	x.options.Health.Update(health.IndexLagging, x.options.Dir, cause)
}

// isDueLocked reports whether writeDue has work. The caller holds mu.
func (x *Indexer) isDueLocked() bool { return x.behind == notBehind && x.keys.IsDue() }

// wakeLocked wakes WriteLoop if enough keys are collected. The caller holds mu.
func (x *Indexer) wakeLocked() {
	if x.isDueLocked() {
		select {
		case x.due <- struct{}{}:
		default:
		}
	}
}

// WriteLoop writes the collected keys to the index files whenever there are enough, until ctx ends.
func (x *Indexer) WriteLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-x.due:
			x.writeDue()
		}
	}
}

// writeDue writes the collected keys if there are enough. After an error no more are collected, until a checkpoint has
// reported it or has caught up.
func (x *Indexer) writeDue() {
	x.fileMu.Lock()
	defer x.fileMu.Unlock()
	x.mu.Lock()
	due := x.isDueLocked()
	x.mu.Unlock()
	if !due {
		return
	}
	err := x.writeKeys()
	x.mu.Lock()
	defer x.mu.Unlock()
	x.dirty.set(x.writer.Unsynced())
	if err != nil && x.behind == notBehind {
		x.behind = x.end
	}
}

// writeKeys writes the collected keys. Searches find them in the buffer until they are in the files. The caller holds
// fileMu.
func (x *Indexer) writeKeys() error {
	x.mu.Lock()
	keys := x.keys.Peek()
	x.mu.Unlock()
	n, err := x.writer.Write(keys)
	x.mu.Lock()
	defer x.mu.Unlock()
	x.keys.Drop(n)
	return err
}

// Buffered returns the keys of dispatched records that are not in the index files yet. A read-only store has none.
func (x *Indexer) Buffered() keyindex.Buffered {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.keys.Lend()
}

// IsFailed reports whether Open could not bring the index files into line with the log.
func (x *Indexer) IsFailed() bool { return x.failed }

// Suspect makes the next Open rebuild the index from a physical offset on.
func (x *Indexer) Suspect(from int64) {
	if from == math.MaxInt64 { // as after nearly each search
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.recorded.CorruptFrom = min(x.recorded.CorruptFrom, from)
}

// FilledTime returns [keyindex.Writer.FilledTime], which needs no lock.
func (x *Indexer) FilledTime() int64 { return x.writer.FilledTime() }

// Expire deletes the index files whose records are no longer in the log: see [keyindex.Writer.DeleteBelow].
func (x *Indexer) Expire() error {
	x.keyless.limit(x.records.Log.Min(), math.MaxInt64)
	return x.holdFiles(func() error { return x.writer.DeleteBelow(x.records.Log.Min()) })
}

// Close syncs and closes the index, if it is open for writing.
func (x *Indexer) Close() error {
	if x.writer == nil {
		return nil
	}
	return x.holdAll(func() error {
		x.writer.PutBuffer(x.keys)
		x.keys = keyindex.Buffer{}
		return x.writer.Close()
	})
}
