package warmlog

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/fsutil"
)

// Names of conditions.
const (
	// DiskWarning: a file system is fuller than Retention.WarnAbove.
	DiskWarning = "disk-warning"
	// DiskCleaning: the log's file system is fuller than Retention.DeleteAbove. The oldest segments are being
	// deleted.
	DiskCleaning = "disk-cleaning"
	// DiskFull: a file system is fuller than Retention.RefuseAbove. Appends are refused.
	DiskFull = "disk-full"
	// NoSpace: the last append found no disk space. Later appends are still tried.
	NoSpace = "no-space"
	// KeptUnread: a segment exceeds a limit but has unread messages: see Retention.KeepUnread.
	KeptUnread = "kept-unread"
	// KeptJournal: a segment exceeds a limit but has waiting messages or the state of groups: see [JournalTopic].
	KeptJournal = "kept-journal"
	// ClockDoubtful: no segment expires by age, because the clock may be wrong: see Retention.MaxAge.
	ClockDoubtful = "clock-doubtful"
	// RetentionFailed: a file system could not be measured, or a file could not be deleted.
	RetentionFailed = "retention-failed"
	// NoCheckpoint: the last checkpoint failed and will be repeated. The next Open has more to read.
	NoCheckpoint = "no-checkpoint"
	// IndexBehind: the key index cannot be written. Searches read the log instead.
	IndexBehind = "index-behind"
	// DispatchWaits: new messages do not reach their queues, because the process has no files or mappings
	// left: see [ErrLimit].
	DispatchWaits = "dispatch-waits"
	// AppendFailed: appends fail until the store is reopened: see [ErrFailed].
	AppendFailed = "append-failed"
	// DispatchFailed: new messages do not reach their queues, and appends fail, until the store is reopened.
	DispatchFailed = "dispatch-failed"
)

// Condition is a reason why the store works with restrictions, or soon may. The latest measurement or attempt
// sets or clears it.
type Condition struct {
	Name    string    // one of the constants above
	Path    string    // the directory concerned; empty: the whole store
	Since   time.Time // by the store's clock; zero: unknown
	Refuses bool      // appends fail while it lasts
	Err     error     // the cause; for a file system with its use and the limit
}

// harmless reports whether the store still works without restrictions.
func (c *Condition) harmless() bool { return c.Name == DiskWarning || c.Name == DiskCleaning }

// conditions are the conditions of a writable store.
type conditions struct {
	// refuses is the error with which appends fail, or nil.
	refuses atomic.Pointer[error]

	mu  sync.Mutex
	all []Condition // in order of appearance; guarded by mu
}

// condition sets or clears a condition.
func (s *Store) condition(on bool, c Condition) {
	all := &s.w.conditions
	all.mu.Lock()
	i := slices.IndexFunc(all.all, func(o Condition) bool { return o.Name == c.Name && o.Path == c.Path })
	switch {
	case on && i < 0:
		c.Since = s.options.Clock()
		all.all = append(all.all, c)
	case on:
		c.Since = all.all[i].Since
		all.all[i] = c
	case i >= 0:
		all.all = slices.Delete(all.all, i, i+1)
	}
	var refuses *error
	if first := slices.IndexFunc(all.all, func(o Condition) bool { return o.Refuses }); first >= 0 {
		err := all.all[first].Err
		refuses = &err
	}
	all.refuses.Store(refuses)
	all.mu.Unlock()
	switch { // without the lock: the handler may call Stats
	case on && i < 0:
		level := slog.LevelError
		if c.harmless() {
			level = slog.LevelWarn
		}
		s.options.Logger.Log(context.Background(), level, "condition began", "name", c.Name, "path", c.Path, "error", c.Err)
	case !on && i >= 0:
		s.options.Logger.Info("condition ended", "name", c.Name, "path", c.Path)
	}
}

// has reports whether a condition is set.
func (s *Store) has(name, path string) bool {
	all := &s.w.conditions
	all.mu.Lock()
	defer all.mu.Unlock()
	return slices.ContainsFunc(all.all, func(o Condition) bool { return o.Name == name && o.Path == path })
}

// conditions returns the current conditions.
func (s *Store) conditions() (all []Condition) {
	w := s.w
	if w == nil {
		return nil
	}
	if err := s.appender.Failed(); err != nil {
		all = append(all, Condition{Name: AppendFailed, Refuses: true, Err: err})
	}
	if err := w.failure(); err != nil {
		all = append(all, Condition{Name: DispatchFailed, Refuses: true, Err: err})
	}
	w.conditions.mu.Lock()
	defer w.conditions.mu.Unlock()
	return append(all, w.conditions.all...)
}

// Health returns nil if the store works without restrictions. Otherwise it returns the reasons: appends fail,
// new messages do not reach their queues or the disk, or retention cannot delete. Warnings are in
// Stats.Conditions only.
//
// Some restrictions do not affect producers, such as a segment that is kept for a slow consumer. Condition.Refuses is set
// if appends fail.
func (s *Store) Health() error {
	if s.closed.Load() {
		return ErrClosed
	}
	var errs []error
	for _, c := range s.conditions() {
		if !c.harmless() {
			errs = append(errs, c.Err)
		}
	}
	return errors.Join(errs...)
}

// disk is a file system with a part of the store.
type disk struct {
	dir string // the first part of the store on it
	fsutil.Usage
}

// percent returns the used part, rounded up.
func (d *disk) percent() int {
	if d.All <= 0 {
		return 0
	}
	return int((d.Used*100 + d.All - 1) / d.All)
}

// Disk returns the used and total bytes of the log's file system. Space that is reserved for root does not
// count, as in RocketMQ.
func (s *Store) Disk() (used, all int64, err error) {
	d, err := fsutil.DiskUsage(s.paths.CommitLog())
	return d.Used, d.All, err
}

// relief is the distance in percent between setting and clearing a condition. Without it, the condition would
// change with every message.
const relief = 2

// endsAt returns the percentage at which the condition of a limit ends.
func endsAt(limit int) int { return limit - min(relief, limit/10) }

// over reports whether a percentage exceeds a limit. was is the previous result.
func over(was bool, percent, limit int) bool {
	if was {
		limit = endsAt(limit)
	}
	return percent > limit
}

// disks measures the file systems of the store, the log's first. Deleted files that are still open count as
// free.
func (s *Store) disks() (all []disk, err error) {
	for _, dir := range s.paths.Parts() {
		u, err := fsutil.DiskUsage(dir)
		if errors.Is(err, fs.ErrNotExist) {
			continue // does not exist yet
		}
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(all, func(d disk) bool { return d.Device == u.Device }) {
			continue
		}
		if dir == s.paths.CommitLog() {
			u.Used = max(0, u.Used-s.log.Unlinked())
		}
		all = append(all, disk{dir, u})
	}
	return all, nil
}

// measure updates the conditions that depend on disk space. It never waits for a deletion. It returns by how
// many bytes the log exceeds Retention.DeleteAbove.
func (s *Store) measure() (excess int64, err error) {
	w := s.w
	w.measureMu.Lock()
	defer w.measureMu.Unlock()
	r := s.retention.Load()
	var disks []disk
	if r.WarnAbove > 0 || r.RefuseAbove > 0 || r.DeleteAbove > 0 || len(s.conditions()) > 0 { // those of former limits must end
		if disks, err = s.disks(); err != nil {
			return 0, err
		}
	}
	for i := range disks {
		d := &disks[i]
		s.level(d, DiskWarning, r.WarnAbove)
		s.level(d, DiskFull, r.RefuseAbove)
		if d.dir == s.paths.CommitLog() && s.level(d, DiskCleaning, r.DeleteAbove) {
			excess = max(1, d.Used-d.All/100*int64(endsAt(r.DeleteAbove)))
		}
	}
	if n := w.noSpace.Load(); n > 0 && s.appender.Room(n) == nil {
		s.spaceFound()
	}
	return excess, nil
}

// level updates the condition of a limit, and reports whether it is set.
func (s *Store) level(d *disk, name string, limit int) bool {
	on := limit > 0 && over(s.has(name, d.dir), d.percent(), limit)
	err := fmt.Errorf("%s: file system use %d %% (%d of %d bytes), limit %d %%", d.dir, d.percent(), d.Used, d.All, limit)
	if name == DiskFull {
		err = fmt.Errorf("%w: %w", ErrNoSpace, err)
	}
	s.condition(on, Condition{Name: name, Path: d.dir, Refuses: name == DiskFull, Err: err})
	return on
}

// noteRoom updates the condition NoSpace after an append of n bytes, and returns the error of the append.
func (s *Store) noteRoom(n int64, err error) error {
	switch lacked := s.w.noSpace.Load(); {
	case errors.Is(err, ErrNoSpace):
		s.w.noSpace.Store(n)
		s.condition(true, Condition{Name: NoSpace, Path: s.paths.CommitLog(), Err: err})
	case err == nil && lacked > 0 && n >= lacked:
		s.spaceFound()
	}
	return err
}

// spaceFound clears the condition NoSpace.
func (s *Store) spaceFound() {
	s.w.noSpace.Store(0)
	s.condition(false, Condition{Name: NoSpace, Path: s.paths.CommitLog()})
}

// measureInterval is the longest time between measurements of the file systems.
const measureInterval = time.Second

// keepMeasured measures the file systems until ctx ends. It is separate from retention, because deleting a
// large file can take long.
func (s *Store) keepMeasured(ctx context.Context) {
	for {
		excess, err := s.measure()
		s.condition(err != nil, Condition{Name: RetentionFailed, Path: string(s.paths), Err: err})
		if excess > 0 {
			s.w.wakeRetention()
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(min(measureInterval, s.Retention().Interval)):
		}
	}
}

// Stats are figures of a store. Offsets are physical, in bytes, and ordered:
//
//	Min ≤ Checkpointed ≤ Dispatched ≤ Visible ≤ Written, Durable ≤ Written
type Stats struct {
	Min     int64 // beginning of the log
	Written int64 // end of the log
	Visible int64 // high watermark: consumers see the log up to here
	// Dispatched is the offset up to which queues and index are complete.
	Dispatched int64
	// OnDisk is nil in a read-only store, which cannot know what the writer has synced.
	OnDisk *OnDisk

	Segments int
	Queues   int // with a directory or a message
	// OpenFiles is the number of segments and queue files that are mapped.
	OpenFiles     int
	UnlinkedBytes int64 // of deleted segments that readers hold
	// Conditions are the current restrictions and warnings.
	Conditions []Condition
	// Cold has the memory and the work of readers of old messages.
	Cold ColdStats
}

// OnDisk has the offsets up to which the store is on disk.
type OnDisk struct {
	Durable int64 // the log survives a power cut up to here
	// Checkpointed is the offset from which the next Open reads the log.
	Checkpointed int64
}

// Stats returns the current figures. A read-only store first looks for new records of the writer.
func (s *Store) Stats() Stats {
	if s.readOnly {
		_ = s.refresh(context.Background()) // Replica.Ends reports the error
	}
	st := Stats{Conditions: s.conditions(), Segments: len(s.log.Segments()), OpenFiles: s.cache.Open(), UnlinkedBytes: s.log.Unlinked()}
	st.Cold = s.coldStats()
	for q := range s.queues.Each {
		if q.Exists() {
			st.Queues++
		}
	}
	if !s.readOnly {
		// The higher offsets are read later, so that the order holds.
		st.OnDisk = &OnDisk{Checkpointed: s.w.checkpointed.Load()}
		st.Dispatched = s.dispatch.pos.Load()
		st.Visible, st.OnDisk.Durable = s.log.Max(), s.appender.Durable()
		st.Written = s.appender.End()
		st.Min = min(s.log.Min(), st.OnDisk.Checkpointed)
	} else {
		end := s.log.Max()
		st.Dispatched, st.Visible, st.Written = end, end, end
		st.Min = min(s.log.Min(), end)
	}
	return st
}

// Observer counts the work of a store, as package metrics does. Its methods are called concurrently and with locks held:
// they must not block, or call the store.
type Observer interface {
	Dispatched(messages int)                // new messages have reached their queues
	Pulled(*getmessage.Batch)               // Get has succeeded; the batch is valid during the call
	ColdRead(bytes int, took time.Duration) // a pull or its read-ahead has read the log by system call
	Synced(took time.Duration)              // a segment was synced
}

// Observe adds an observer for as long as the store is open. A store without one counts nothing.
func (s *Store) Observe(o Observer) {
	for o != nil {
		if next := s.observers.Load(); s.observers.CompareAndSwap(next, &observer{o, next}) {
			return
		}
	}
}

// observers is a linked list that is read without a lock.
type observers struct{ atomic.Pointer[observer] }

type observer struct {
	Observer
	next *observer
}

func (list *observers) coldRead(bytes int, took time.Duration) {
	for o := list.Load(); o != nil; o = o.next {
		o.ColdRead(bytes, took)
	}
}

func (list *observers) synced(took time.Duration) {
	for o := list.Load(); o != nil; o = o.next {
		o.Synced(took)
	}
}
