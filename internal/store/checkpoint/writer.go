// Package checkpoint syncs the log, the queues and the index, and records the position up to which they are on disk.
// In an open store, it alone writes the state file, the queue tables and RocketMQ's checkpoint file.
//
// Invariant: the state file never names a position before everything below it is on disk. A checkpoint therefore syncs
// in this order: log, tombstones, queues, index, queue table, RocketMQ's checkpoint file, state file. The index has a
// position of its own, which checkpoints in the background move less often.
//
// Crash: after a kill or power cut between any two of these steps, the state file still names the previous position,
// whose queue table is intact, or it does not match RocketMQ's checkpoint file, and recovery reads more of the log. A
// truncation or start-over is marked in the state file before the first file changes, and the next Open completes it.
//
// tablefiles.go writes the queue table. For a large table it adds only the rows of the queues that have changed, which
// changes.go of package dispatch selects. layout's amendable.go has the format of these additions.
package checkpoint

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/base/iosched"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/files/reserve"
	"github.com/warmlog/warmlog/internal/store/dispatch"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/indexer"
)

// Options configure a writer.
type Options struct {
	Paths      layout.Store
	State      *StateFile
	Log        *commitlog.Log
	Reserve    *reserve.Reserve // may be nil
	Disk       *iosched.Disk    // may be nil
	Dispatcher *dispatch.Dispatcher
	Health     *health.Monitor
	Logger     *slog.Logger
	// Mode is the way in which appends reach the log in this run.
	Mode layout.Mode
	// Previous is the content of RocketMQ's checkpoint file.
	Previous layout.Checkpoint
}

// Writer writes the checkpoints of a store. Its methods may be called concurrently, except for Start.
type Writer struct {
	options  Options
	indexer  *indexer.Indexer
	appender *commitlog.Appender // nil before Start
	reserve  *reserve.Reserve    // nil: the log has none
	syncNow  chan struct{}
	late     lateSync

	offset atomic.Int64                      // the dispatched position in the state file; stored with mu held
	last   atomic.Pointer[layout.Checkpoint] // RocketMQ's checkpoint file; stored with mu held

	flushing sync.Mutex // see BetweenFlushes; a checkpoint locks it after mu

	// mu is held during a checkpoint, and by an Exclusive. It guards the following fields.
	mu       sync.Mutex
	tables   tableFiles
	unsynced []string // queue files and directories to sync
	syncAll  bool     // another engine may have left any queue or index file unsynced
	syncErr  error    // the failed sync after which there are no more checkpoints
}

// NewWriter returns a writer. Until Start, it writes only the checkpoints of SaveRecovered.
func NewWriter(o Options) *Writer {
	w := &Writer{options: o, indexer: o.Dispatcher.Indexer(), reserve: o.Reserve, syncNow: make(chan struct{}, 1)}
	w.tables.paths = o.Paths
	o.State.reserve = w.reserve
	w.last.Store(&w.options.Previous)
	return w
}

// Start passes the appender, which exists only after recovery.
func (w *Writer) Start(appender *commitlog.Appender) { w.appender = appender }

// Offset returns the physical offset starting at which the next Open reads the log.
func (w *Writer) Offset() int64 { return w.offset.Load() }

// Last returns the content of RocketMQ's checkpoint file.
func (w *Writer) Last() layout.Checkpoint { return *w.last.Load() }

// Mode returns Options.Mode.
func (w *Writer) Mode() layout.Mode { return w.options.Mode }

// KeepTable protects the queue table of the last checkpoint: the next one overwrites the other file.
func (w *Writer) KeepTable(t *Table) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.tables.next = 1 - t.number
}

// RestoreOffset sets Offset to the position of the last run's checkpoint, which recovery has found valid.
func (w *Writer) RestoreOffset(off int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.offset.Store(off)
}

// Save syncs all appended and dispatched data, and records the position. It updates the condition NoCheckpoint.
func (w *Writer) Save(ctx context.Context) error { return w.save(ctx, withIndex) }

// indexRule selects whether a checkpoint syncs the key index.
type indexRule uint8

const (
	withIndex  indexRule = iota
	indexIfDue           // see isIndexDue
)

// save is Save with a rule for the index. The wait for another holder of mu counts as a part of the checkpoint.
func (w *Writer) save(ctx context.Context, index indexRule) error {
	return w.options.Health.Backlog().Watch("a checkpoint", func() error { return w.saveAndReport(ctx, index) })
}

func (w *Writer) saveAndReport(ctx context.Context, index indexRule) error {
	defer w.options.Dispatcher.ForgetDeleted() // the checkpoint has removed their files
	w.mu.Lock()
	defer w.mu.Unlock()
	err := mapfile.Explained(w.saveLocked(ctx, index))
	cause := err
	if ctx.Err() != nil {
		cause = nil
	}
	w.options.Health.Update(health.NoCheckpoint, string(w.options.Paths), cause)
	return err
}

// saveLocked is Save without the condition. The caller holds mu.
func (w *Writer) saveLocked(ctx context.Context, index indexRule) error {
	if w.syncErr != nil {
		return fmt.Errorf("no checkpoint since a sync failed: %w", w.syncErr)
	}
	if err := w.options.Health.Displaced(); err != nil {
		return err
	}
	c, err := w.capture(ctx)
	if err != nil {
		return err
	}
	if err = w.appender.Commit(ctx, c.Offset); err == nil {
		c.durable = w.appender.Durable()
		c.mode = w.options.Mode
		c.index = index
		err = w.writeLocked(ctx, c)
	}
	if err != nil {
		w.tables.forget()
	}
	return err
}

// SaveRecovered writes a checkpoint during recovery. The caller has synced the log up to durable, and has dispatched
// no more than that. adopting is the new [layout.State.Adopting].
func (w *Writer) SaveRecovered(ctx context.Context, durable int64, adopting bool) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	defer w.tables.forget() // recovery also changes queues that have nothing to flush
	c, err := w.capture(ctx)
	if err != nil {
		return err
	}
	c.durable = durable
	c.mode = w.options.State.Last().Mode // of the last run, which wrote the rest of the log
	c.adopting = adopting
	err = w.writeLocked(ctx, c)
	if fsutil.NoSpace(err) && w.syncErr == nil { // the store must open, so that space can be freed
		w.options.Logger.Warn("recovery continues without a checkpoint", "error", err)
		return nil
	}
	return err
}

// content is the content of a checkpoint.
type content struct {
	dispatch.Position
	table    tableUpdate // the bounds of the queues at the position
	entries  int64       // in memory, of the records below the position
	durable  int64
	mode     layout.Mode
	adopting bool
	index    indexRule
}

// capture returns the dispatched position with its queue table.
func (w *Writer) capture(ctx context.Context) (content, error) {
	var c content
	d := w.options.Dispatcher
	w.tables.check()
	err := d.Pause(ctx, func(at dispatch.Position) {
		c.Position = at
		c.entries = w.options.Health.Backlog().Entries()
		c.table = w.tables.capture(d, at.Offset)
	})
	return c, err
}

// writeLocked syncs queues and index up to a position, and records it. The log is on disk already. The caller holds mu.
func (w *Writer) writeLocked(ctx context.Context, c content) error {
	d, paths := w.options.Dispatcher, w.options.Paths
	if err := d.Tombstones().Save(); err != nil {
		return err
	}
	// Each failed checkpoint leaves its paths in the list, and the next one adds the same again.
	slices.Sort(w.unsynced)
	w.unsynced = slices.Compact(w.unsynced)
	if err := w.flushQueuesLocked(&c); err != nil {
		return err
	}
	if err := w.writeBack(ctx, c.Offset, w.unsynced); err != nil {
		w.syncErr = err
		return err
	}
	// The indexer has these files open, so its next sync reports an error, too.
	_ = w.writeBack(ctx, c.Offset, w.indexer.TakeDirty(fsutil.SyncsAll(w.unsynced)))
	if err := w.syncQueuesLocked(); err != nil {
		return err
	}
	index, err := w.syncIndex(ctx, c.Offset, c.index)
	if err != nil {
		return err
	}
	next := advanceCheckpoint(w.Last(), c.Position, w.indexer.FilledTime())
	if err := w.reserve.Spend(func() error { return w.tables.write(c.table) }); err != nil {
		return err
	}
	w.reserve.MeasureFiles()
	if err := w.reserve.Spend(func() error { return layout.WriteCheckpoint(paths.Checkpoint(), next) }); err != nil {
		return err
	}
	w.last.Store(&next)
	err = w.options.State.record(w.indexer.Derived(), func(st *layout.State) {
		st.Durable = c.durable
		st.Dispatched = c.Offset
		st.Indexed = index.Indexed
		st.Keyless = index.Keyless
		st.Checkpoint = next.Digest()
		st.Fall = d.TimeFall()
		st.Adopting = c.adopting
		st.Mode = c.mode
	})
	if err != nil {
		return err
	}
	w.offset.Store(c.Offset)
	if err := w.reserve.Spend(func() error { return w.tables.duplicate(c.table) }); err != nil {
		w.options.Logger.Warn("cannot copy the queue table; the next checkpoint writes all of it", "error", err)
	}
	d.SaveSums() // last, and without the reserve: no recovery depends on them
	return nil
}

// flushQueuesLocked writes the queue entries in memory to their files. The caller holds mu.
func (w *Writer) flushQueuesLocked(c *content) error {
	w.flushing.Lock()
	defer w.flushing.Unlock()
	err := w.reserve.SpendOnQueues(func() (err error) {
		w.unsynced, err = w.options.Dispatcher.FlushQueues(c.Offset, w.unsynced)
		return err
	})
	if err != nil {
		return err
	}
	w.options.Health.Backlog().Remove(c.entries)
	w.reserve.Flushed(c.Offset)
	w.reserve.Adjust() // until then the entries take their space twice, and can exceed a limit of disk use
	return nil
}

// BetweenFlushes calls a function while no queue entries take their space both in the reserve and in their files.
func (w *Writer) BetweenFlushes(measure func()) {
	w.flushing.Lock()
	defer w.flushing.Unlock()
	measure()
}

// advanceCheckpoint returns RocketMQ's checkpoint for a dispatched position.
func advanceCheckpoint(c layout.Checkpoint, at dispatch.Position, indexTime int64) layout.Checkpoint {
	c.IndexTime = indexTime
	c.MasterFlushed = 0
	// If this run has dispatched no record, the previous values hold, unless the log was truncated below them.
	if at.Last.StoreTime > 0 || c.LogicsOffset >= at.Offset {
		c.PhysicTime = at.Last.StoreTime
		c.LogicsTime = at.Last.StoreTime
		c.LogicsOffset = at.Last.Offset
		c.ConfirmOffset = at.Last.Offset
	}
	return c
}

// syncIndex syncs the index, and updates the condition IndexBehind. It fails only if ctx ends. Checkpoints and
// retention continue without the index, because searches can read the log instead.
func (w *Writer) syncIndex(ctx context.Context, below int64, rule indexRule) (indexer.Synced, error) {
	before := w.options.State.Last()
	if backlog := w.indexer.Backlog(); rule == indexIfDue && !isIndexDue(below, backlog) {
		return indexer.Synced{Indexed: min(before.Indexed, backlog.Synced), Keyless: before.Keyless}, nil
	}
	pace := indexer.Pace{WriteBack: func(paths []string) error { return w.writeBack(ctx, below, paths) }}
	if rule == indexIfDue { // new queue entries stay in memory until the next checkpoint, so that must not wait
		due := w.options.Dispatcher.Offset() + maxCheckpointBytes
		pace.IsLate = func() bool { return w.options.Dispatcher.Offset() >= due }
	}
	index, err := w.indexer.Sync(ctx, below, pace)
	if ctx.Err() != nil {
		return index, ctx.Err()
	}
	w.options.Health.Update(health.IndexBehind, w.options.Paths.Index(), err)
	if err != nil {
		index = indexer.Synced{Indexed: min(before.Indexed, index.Indexed), Keyless: before.Keyless}
	}
	return index, nil
}

// syncQueuesLocked syncs the flushed queue files, and files that another engine may have left unsynced. The caller
// holds mu.
func (w *Writer) syncQueuesLocked() error {
	paths := w.options.Paths
	if w.syncAll {
		all, err := listTrees(paths.ConsumeQueue(), paths.Index()) // the appender syncs the segments
		if err != nil {
			return err
		}
		w.unsynced = append(w.unsynced, all...)
		w.syncAll = false
	}
	if err := fsutil.Sync(w.unsynced, paths.Parts()); err != nil {
		// After a failed sync, a later success proves nothing, because the kernel reports the failure only once. At the
		// limit of open files, nothing was synced, and the next checkpoint tries again.
		if !mapfile.AtLimit(err) {
			w.syncErr = err
		}
		return err
	}
	w.unsynced = w.unsynced[:0]
	return nil
}

// listTrees returns the paths of directories and of everything below them. It ignores missing ones.
func listTrees(dirs ...string) ([]string, error) {
	var paths []string
	collect := func(path string, _ fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		paths = append(paths, path)
		return err
	}
	for _, dir := range dirs {
		if err := filepath.WalkDir(dir, collect); err != nil {
			return nil, err
		}
	}
	return paths, nil
}
