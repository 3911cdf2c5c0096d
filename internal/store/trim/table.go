// Package trim hides the oldest messages of single queues: those that were trimmed, or that exceed the age of their
// topic.
//
// Both are one rule. A queue has a trim point, a physical offset below which readers get none of its messages. A master
// raises it by appending a trim record to work.TrimQueue. So a [Point] is synced, replicated, truncated and copied with
// the log. It lies below its record, which can therefore be deleted with its segment. Physical offsets are not used
// again after a deletion, so a point never hides the next generation of its queue.
//
// Queues, index and checkpoints know nothing of trim points, and describe all records of the log. Package view applies
// them for all readers.
//
// Invariant: a [Table] has the points of all dispatched trim records that are intact or repaired, and of no others.
//
// Crash: the table is derived from the log at its first use. The file warmlog/floors only shortens that.
package trim

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/dispatch"
	"github.com/warmlog/warmlog/internal/store/record"
	"github.com/warmlog/warmlog/message"
)

// Options configure a table.
type Options struct {
	Paths      layout.Store
	Records    *record.Source
	Dispatcher *dispatch.Dispatcher
	Logger     *slog.Logger
	ReadOnly   bool // another process may repair the log
}

// Table has the points of a store. Each read first applies the trim records that were dispatched since the last one. In
// a store without any, that costs one atomic load. Its methods may be called concurrently.
type Table struct {
	options  Options
	log      *commitlog.Log
	applied  atomic.Pointer[applied] // nil before the first use; stored with readMu held
	renewals atomic.Int64            // calls of Renew

	// readMu is held while trim records are read. It guards the following fields, and is locked before mu.
	readMu  sync.Mutex
	last    recordID // the last record that was applied
	unsaved int      // records and points that were applied since the file was read or written
	skipped skipped

	mu     sync.RWMutex
	points map[consumequeue.Named]*point // guarded by mu
}

// applied is how far the trim records are applied. It is immutable.
type applied struct {
	queue      *consumequeue.Queue
	generation *generation.Generation
	next       int64 // queue offset
	renewals   int64
}

// skipped are the records that could not be applied. Their messages are shown again until they are repaired.
type skipped struct {
	offsets []int64 // in the queue of trims
	end     int64   // a physical offset after all of them, or 0
}

// point is the trim point of one queue.
type point struct {
	physical int64
	record   int64                        // physical offset of its trim record, or of a later one
	queue    atomic.Pointer[trimmedQueue] // the last one that was found for it, or nil
}

// NewTable returns a table. It reads nothing before its first use.
func NewTable(o Options) *Table { return &Table{options: o, log: o.Records.Log} }

// Renew makes the next read try the skipped records again, because they may be repaired. It takes no lock: a reader
// that holds one may be waiting for that repair.
func (t *Table) Renew() { t.renewals.Add(1) }

// IsUsed reports whether the store has ever had a trim record.
func (t *Table) IsUsed() bool {
	q := t.options.Dispatcher.TrimQueue()
	return q != nil && q.Exists()
}

// Below returns the trim point of a queue as a physical offset, or 0.
func (t *Table) Below(ctx context.Context, topic string, id int32) (int64, error) {
	p, err := t.pointOf(ctx, topic, id)
	if p == nil {
		return 0, err
	}
	return p.physical, nil
}

// pointOf returns the point of a queue, or nil.
func (t *Table) pointOf(ctx context.Context, topic string, id int32) (*point, error) {
	if t.options.Dispatcher.TrimQueue() == nil {
		return nil, nil
	}
	if err := t.CatchUp(ctx); err != nil {
		return nil, fmt.Errorf("read the trim records: %w", err)
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.points[consumequeue.Named{Topic: topic, ID: id}], nil
}

// CatchUp applies the dispatched trim records, as each read does first. It can wait for the repair of one.
func (t *Table) CatchUp(ctx context.Context) error {
	q := t.options.Dispatcher.TrimQueue()
	if q == nil || generation.Of(q) == nil { // the second: it is being added, and has no record yet
		return nil
	}
	if known, ok := q.Known(); ok {
		if at := t.applied.Load(); at != nil && *at == (applied{q, generation.Of(q), known.Max, t.renewals.Load()}) {
			return nil
		}
	}
	t.readMu.Lock()
	defer t.readMu.Unlock()
	for {
		began := applied{queue: q, generation: generation.Of(q), renewals: t.renewals.Load()}
		if err := t.readLocked(ctx, began); err != nil || !began.generation.Ended() {
			return err
		}
	}
}

// readLocked applies the new records of the queue of trims. It begins again if an applied one was truncated or deleted.
// at has no offset yet.
func (t *Table) readLocked(ctx context.Context, at applied) error {
	q := at.queue
	low, end, err := q.Bounds(ctx)
	if err != nil {
		return err
	}
	last, r := t.applied.Load(), t.options.Records.Reader(q)
	continues := last != nil && last.queue == q && last.generation.Rewind(min(last.next, end)) == last.next
	if continues && last.renewals != at.renewals {
		if err := t.retryLocked(ctx, r); err != nil {
			return err
		}
	}
	if continues {
		at.next = last.next
	} else {
		t.applied.Store(nil) // readers wait for readMu
		at.next = t.restartLocked(ctx, q, low, end)
	}
	defer t.applied.Store(&at)
	for at.next = max(at.next, low); at.next < end; at.next++ {
		if err := t.applyLocked(ctx, r, at.next); err != nil {
			return err
		}
	}
	return nil
}

// applyLocked raises the points in the next trim record, which has a queue offset, or skips it.
func (t *Table) applyLocked(ctx context.Context, r *record.Reader, off int64) error {
	id, err := t.raiseLocked(ctx, r, off)
	switch {
	case err == nil:
		t.last = id
	case record.HasLeft(err):
	case isUnusable(err):
		if len(t.skipped.offsets) == 0 {
			t.retryLater()
		}
		t.skipped = skipped{append(t.skipped.offsets, off), t.log.Max()}
		t.options.Logger.Warn("trim record skipped; its messages are shown again", "offset", off, "error", err)
	default:
		return err
	}
	return nil
}

// retryLocked applies the skipped records that were repaired. Points only rise, so the order does not matter.
func (t *Table) retryLocked(ctx context.Context, r *record.Reader) error {
	var rest skipped
	for _, off := range t.skipped.offsets {
		switch _, err := t.raiseLocked(ctx, r, off); {
		case err == nil, record.HasLeft(err):
		case isUnusable(err):
			rest = skipped{append(rest.offsets, off), t.skipped.end}
		default:
			return err
		}
	}
	if t.skipped = rest; len(rest.offsets) > 0 {
		t.retryLater()
	}
	return nil
}

// retryInterval is the time after which a read-only store tries the skipped records again.
const retryInterval = time.Second

// retryLater stands in for the repairer in a read-only store, which does not learn of the repairs of its writer.
func (t *Table) retryLater() {
	if t.options.ReadOnly {
		time.AfterFunc(retryInterval, t.Renew)
	}
}

// isUnusable reports whether an error of raiseLocked is due to the bytes of the record.
func isUnusable(err error) bool {
	return errors.Is(err, message.ErrCorrupt) || errors.Is(err, errMalformed)
}

// raiseLocked raises the points in the trim record at a queue offset.
func (t *Table) raiseLocked(ctx context.Context, r *record.Reader, off int64) (recordID, error) {
	v, err := r.Read(ctx, off)
	if err != nil {
		return recordID{}, err
	}
	points, err := decode(v.Body(), v.PhysicalOffset())
	t.raise(points, v.PhysicalOffset())
	t.unsaved += len(points)
	return idOf(v), err
}

// raise applies the points of the record at a physical offset.
func (t *Table) raise(points []Point, record int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range points {
		name := consumequeue.Named{Topic: p.Topic, ID: p.QueueID}
		if old := t.points[name]; old == nil || old.physical < p.Physical {
			t.points[name] = &point{physical: p.Physical, record: record}
		}
	}
}

// Forget drops the points whose records have expired. Retention calls it after it has deleted segments. Until then a
// point below the log still hides the messages of a slave that has not copied its record yet.
func (t *Table) Forget() {
	logMin := t.log.Min()
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.points, func(_ consumequeue.Named, p *point) bool { return p.record < logMin })
}
