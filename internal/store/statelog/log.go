package statelog

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/dispatch"
	"github.com/warmlog/warmlog/internal/store/record"
)

// Options configure a log.
type Options struct {
	Paths      layout.Store
	Records    *record.Source
	Dispatcher *dispatch.Dispatcher
	// Flush waits until the log is on disk up to a physical offset.
	Flush    func(ctx context.Context, to int64) error
	Logger   *slog.Logger
	ReadOnly bool // another process may write and repair the log
}

// Log is the commit log of a store as its states see it. Its methods may be called concurrently. None of them
// dispatches: a caller that must see the last append does that first.
type Log struct {
	options Options

	mu      sync.Mutex
	readers []*Reader // guarded by mu

	held atomic.Pointer[chan struct{}] // see Hold; nil: never
}

// New returns a log without states.
func New(o Options) *Log { return &Log{options: o} }

// Follow connects a new reader with a state whose records are in a queue of work.JournalTopic. Another goroutine can
// call the state before Follow returns, so the owner holds the reader from the start. skipped is the warning for a
// record that cannot be applied, with its consequence.
func (r *Reader) Follow(l *Log, queue int32, state State, skipped string) {
	r.log, r.queue, r.state, r.warning = l, queue, state, skipped
	l.mu.Lock()
	defer l.mu.Unlock()
	l.readers = append(l.readers, r)
}

// Close ends the calls of the state by the log.
func (r *Reader) Close() {
	l := r.log
	l.mu.Lock()
	defer l.mu.Unlock()
	l.readers = slices.DeleteFunc(l.readers, func(other *Reader) bool { return other == r })
}

func (l *Log) all() []*Reader {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.readers)
}

// Save saves the snapshots of all states, so that the oldest segment can be deleted. It returns the first error.
func (l *Log) Save(ctx context.Context) (err error) {
	for _, r := range l.all() {
		err = cmp.Or(err, r.Save(ctx))
	}
	return err
}

// IsSaved reports whether the state in a queue is open, and has been saved by its last attempt.
func (l *Log) IsSaved(queue int32) bool {
	return slices.ContainsFunc(l.all(), func(r *Reader) bool { return r.queue == queue && r.isSaved.Load() })
}

// Share is called before another node copies the log without some records of a queue. It reports whether a state has
// applied them, so that the other node gets them as a document.
func (l *Log) Share(ctx context.Context, queue int32) (isShared bool, err error) {
	for _, r := range l.all() {
		if r.queue != queue {
			continue
		}
		if err := r.Save(ctx); err != nil && !fsutil.NoSpace(err) { // the records are applied before the write
			return false, err
		}
		if state, ok := r.state.(Sharer); ok {
			state.Share()
		}
		isShared = true
	}
	return isShared, nil
}

// UpdateDocument replaces the document of the state in a queue by the present state. Unlike [Log.Share] it saves
// nothing.
func (l *Log) UpdateDocument(queue int32) {
	for _, r := range l.all() {
		if state, ok := r.state.(Sharer); ok && r.queue == queue {
			state.Share()
		}
	}
}

// Repaired is called after corrupt bytes between two physical offsets were repaired. It does not wait for the readers,
// which may be waiting for that repair.
func (l *Log) Repaired(from, to int64) {
	for _, r := range l.all() {
		r.noteRepair(from, to)
	}
}

// StartedOver is called after the whole log was deleted.
func (l *Log) StartedOver() {
	for _, queue := range carriedQueues {
		_ = layout.Remove(l.carriedFile(queue).Path) // the new log rarely continues its records
	}
	for _, r := range l.all() {
		r.Rewind()
	}
}

// Hold makes truncations wait until release is called. It is for an owner that starts replication before it can add an
// [Undoer], and may be called once.
func (l *Log) Hold() (release func()) {
	released := make(chan struct{})
	l.held.Store(&released)
	return sync.OnceFunc(func() { close(released) })
}

// Truncate calls a function that truncates the log at a physical offset. Each [Undoer] first takes back its records
// from there on, and applies none until the function has returned.
func (l *Log) Truncate(ctx context.Context, off int64, truncate func() error) error {
	if released := l.held.Load(); released != nil {
		select {
		case <-*released:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	for _, r := range l.all() {
		state, ok := r.state.(Undoer)
		if !ok {
			continue
		}
		r.truncating.Lock()
		defer r.truncating.Unlock()
		r.mu.Lock()
		defer r.mu.Unlock()
		r.Rewind() // also if the records stay
		if err := state.Undo(ctx, off); err != nil {
			return err
		}
	}
	return truncate()
}
