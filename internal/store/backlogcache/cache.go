package backlogcache

import (
	"context"
	"log/slog"
	"math"
	"os"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/retention"
)

// Store is what the cache needs of an open store.
type Store struct {
	Log   *commitlog.Log
	Files *mapfile.Cache // for its prober and its scheduler
	// Dispatched returns the physical offset up to which the queues have the log.
	Dispatched func() int64
	// Threshold returns the bytes at the end of the log that are expected to be resident.
	Threshold func() int64
	// MinHorizon replaces the constant minHorizon unless it is 0. Only tests set it.
	MinHorizon int64
	// Positions is [retention.Manager.Positions].
	Positions func(ctx context.Context, meanwhile func()) (_ []retention.Position, took time.Duration, _ error)
	// Limits returns the limits of the disk, and the interval of their checks.
	Limits func() health.DiskLimits
	// Failure returns an error once the store must not change its directory any more.
	Failure func() error
}

// Cache is the backlog cache of a writable store. Its methods may be called concurrently, except for Start and Close.
// A nil Cache has no records.
type Cache struct {
	paths    layout.Store
	maxBytes int64
	logger   *slog.Logger
	store    Store // see Start
	opened   int64 // the end of the log at Start
	blocks   blocks
	// isStarted is set by Start. The recovery reads records before that, when the runs are not checked yet.
	isStarted atomic.Bool

	size, hitBytes, writtenBytes atomic.Int64
	due                          chan struct{} // see Notify
	wakeAt                       atomic.Int64  // the end of the log at which Notify wakes the loop

	// working is held during a step of the loop, and guards the next fields.
	working     wake.Mutex
	activity    map[string]activity // by group
	cursors     cursors
	credit      int64     // bytes that may be written
	reviewed    time.Time // by removePassed
	listed      time.Time // by removeMissing
	pausedUntil time.Time // see idleShare
	warned      time.Time
	evicted     eviction

	// removing is held while files are deleted, so that their space is free when any caller returns.
	removing sync.Mutex

	mu      sync.Mutex
	runs    []*run // by From; its elements are never replaced
	next    int64  // physical offset of the next range to examine
	pending *run   // is being written, or nil. If it is removed from here, it is not added to runs.
}

// Open returns the cache of a store, with the runs that its last Close has left. The caller holds the store's lock, and
// has changed no file yet. maxBytes limits the runs unless it is 0. If it is negative, Open deletes them and returns
// nil.
func Open(paths layout.Store, maxBytes int64, logger *slog.Logger) *Cache {
	if maxBytes < 0 {
		_ = os.RemoveAll(paths.BacklogCache()) // what stays is never read
		return nil
	}
	if maxBytes == 0 {
		maxBytes = math.MaxInt64
	}
	c := &Cache{paths: paths, maxBytes: maxBytes, logger: logger, due: make(chan struct{}, 1)}
	c.blocks.init(c.readPart)
	c.runs = takeManifest(paths)
	c.size.Store(sizeOf(c.runs))
	return c
}

// Start completes the cache after the recovery of its store. end is the end of the log, with its hidden records.
func (c *Cache) Start(s Store, end int64) {
	if c == nil {
		return
	}
	c.store = s
	c.Forget(end, math.MaxInt64)
	c.Forget(0, s.Log.Min())
	c.next = max(s.Log.Min(), end-c.maxHorizon())
	if len(c.runs) > 0 {
		c.next = max(c.next, c.runs[len(c.runs)-1].To)
	}
	c.opened = end
	c.isStarted.Store(true)
}

// Close waits for the reads in the background. If isClean is set, the next Open finds the runs. The caller has ended
// the loop and all writes of the store, and still holds its lock.
func (c *Cache) Close(isClean bool) {
	if c == nil {
		return
	}
	c.blocks.close()
	c.working.Lock()
	defer c.working.Unlock()
	if runs := c.list(); len(runs) == 0 || !isClean || saveManifest(c.paths, runs) != nil {
		c.Drop()
	}
}

// Stats are the figures of a cache. The counts begin at Open.
type Stats struct {
	Bytes        int64 // on disk
	HitBytes     int64 // of the records that readers have received
	WrittenBytes int64
	Memory       int64 // bytes: see SetMemory
}

// Stats returns the current figures.
func (c *Cache) Stats() Stats {
	if c == nil {
		return Stats{}
	}
	return Stats{
		Bytes: c.size.Load(), HitBytes: c.hitBytes.Load(), WrittenBytes: c.writtenBytes.Load(),
		Memory: c.blocks.memory(),
	}
}

// Bytes returns the disk space that [Cache.Drop] would free.
func (c *Cache) Bytes() int64 { return c.size.Load() }

// Drop deletes all runs, and returns the bytes that this has freed.
func (c *Cache) Drop() (freed int64) { return c.remove(func(*run) bool { return true }) }

// Forget deletes the runs of a part of the log that has changed or is gone. The offsets are physical. If to is
// math.MaxInt64, the log ends at from, and the cache examines its new records.
func (c *Cache) Forget(from, to int64) {
	if c == nil {
		return
	}
	if to == math.MaxInt64 { // first, so that no run of a planned range begins afterwards
		c.mu.Lock()
		c.next = min(c.next, from)
		c.mu.Unlock()
		c.wakeAt.Store(0)
	}
	c.remove(func(r *run) bool { return r.From < to && from < r.To })
}

// remove deletes some runs, and returns their size. It empties one that is being written, which its writer deletes.
func (c *Cache) remove(selects func(*run) bool) (freed int64) {
	if c == nil {
		return 0
	}
	c.removing.Lock()
	defer c.removing.Unlock()
	var gone []*run
	c.mu.Lock()
	for _, r := range c.runs {
		if selects(r) {
			gone = append(gone, r)
		}
	}
	if len(gone) > 0 {
		c.runs = slices.DeleteFunc(slices.Clone(c.runs), selects)
	}
	freed = sizeOf(gone)
	c.size.Add(-freed)
	var withdrawn *run
	if c.pending != nil && selects(c.pending) {
		withdrawn, c.pending = c.pending, nil
	}
	c.mu.Unlock()
	if withdrawn != nil { // its writer has the file open, and would keep the space until its next turn
		if info, err := os.Stat(withdrawn.path(c.paths)); err == nil && os.Truncate(withdrawn.path(c.paths), 0) == nil {
			freed += info.Size()
		}
	}
	for _, r := range gone {
		_ = os.Remove(r.path(c.paths)) // it is not read again, and the next Open deletes it
	}
	return freed
}

// list returns the runs. The caller must not change the slice.
func (c *Cache) list() []*run {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.runs
}

// from returns the runs that end after a physical offset.
func (c *Cache) from(physical int64) []*run {
	all := c.list()
	return all[sort.Search(len(all), func(i int) bool { return all[i].To > physical }):]
}

func sizeOf(runs []*run) (bytes int64) {
	for _, r := range runs {
		bytes += r.Size
	}
	return bytes
}
