package statelog

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/corrupt"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/store/record"
	"github.com/warmlog/warmlog/message"
)

// Reader applies the records of one queue to a state. It reads nothing before its first use. After [Reader.Follow], its
// methods may be called concurrently.
type Reader struct {
	log     *Log
	queue   int32
	state   State
	warning string
	lines   corrupt.LogLimit

	at        atomic.Pointer[position] // nil while the state must be restored; stored with mu held
	hasNotice atomic.Bool              // stored with noticeMu held
	isSaved   atomic.Bool              // the last Save has succeeded

	noticeMu sync.Mutex // locked after mu, and held without another lock
	notice   notice

	// truncating is held for writing from before Undoer.Undo to the end of the truncation. It is locked before mu.
	truncating sync.RWMutex

	// mu is held while records are applied. It guards the following fields.
	mu     sync.Mutex
	newest Mark // of the last record that was applied
	// The records that could not be applied lie between the mark beforeSkipped and the physical offset skippedEnd.
	gaps          []int64 // the queue offsets of some corrupt ones
	skippedEnd    int64
	beforeSkipped Mark
}

// position is how far the records are applied. It is immutable.
type position struct {
	queue      *consumequeue.Queue // nil while the store has no such queue
	generation *generation.Generation
	next       int64 // queue offset
	hasHidden  bool  // the state also has later records, which were not confirmed
}

// notice is what has happened to the log since the last read.
type notice struct {
	isRewound                bool
	repairedFrom, repairedTo int64 // physical offsets; both 0: none
	isRetryDue               bool
}

func (r *Reader) notify(change func(*notice)) {
	r.noticeMu.Lock()
	defer r.noticeMu.Unlock()
	change(&r.notice)
	r.hasNotice.Store(true)
}

// Rewind makes the next read restore the state. It does not wait for a read under way.
func (r *Reader) Rewind() { r.notify(func(n *notice) { n.isRewound = true }) }

func (r *Reader) noteRepair(from, to int64) {
	r.notify(func(n *notice) {
		if n.repairedTo == 0 {
			n.repairedFrom = from
		}
		n.repairedFrom, n.repairedTo = min(n.repairedFrom, from), max(n.repairedTo, to)
	})
}

// IsCurrent reports whether [Reader.CatchUp] has nothing to do. It takes no lock, and allocates nothing.
func (r *Reader) IsCurrent() bool {
	at := r.at.Load()
	switch {
	case at == nil || r.hasNotice.Load():
		return false
	case at.next == 0 && at.queue != r.log.find(r.queue): // a queue without records can enter and leave the table
		return false
	case at.queue == nil:
		return true
	}
	known, ok := at.queue.Known()
	return ok && known.Max == at.next && !at.generation.Ended()
}

// CatchUp applies the confirmed records that the state lacks. It can wait for the repair of one.
func (r *Reader) CatchUp(ctx context.Context) error {
	if r.IsCurrent() {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.catchUpLocked(ctx)
}

// TryCatchUp is CatchUp for a caller that may hold locks of the store. It reports whether the state is current. It does
// not wait for a truncation, which holds up the reader of an [Undoer] and needs those locks.
func (r *Reader) TryCatchUp(ctx context.Context) bool {
	if r.IsCurrent() {
		return true
	}
	if !r.truncating.TryRLock() {
		return false
	}
	defer r.truncating.RUnlock()
	return r.CatchUp(ctx) == nil
}

// CatchUpWritten is CatchUp with the hidden records: see [Log.Written]. They come again once they are confirmed.
func (r *Reader) CatchUpWritten(ctx context.Context) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.catchUpLocked(ctx); err != nil {
		return err
	}
	at := *r.at.Load()
	defer r.at.Store(&at)
	for v, err := range r.log.Written(ctx, r.queue, at.next) {
		if err == nil {
			at.hasHidden, err = true, r.state.Apply(v)
		}
		if err != nil && !isSkipped(err) {
			return err
		}
	}
	return nil
}

func (r *Reader) catchUpLocked(ctx context.Context) error {
	for {
		at, err := r.resumeLocked(ctx)
		if err != nil {
			return err
		}
		err = r.readLocked(ctx, &at)
		hasEnded := at.generation.Ended()
		if state, ok := r.state.(Settler); ok && err == nil && !hasEnded {
			state.Settle(ctx, r.skippedEnd)
		}
		r.at.Store(&at)
		if err != nil || !hasEnded {
			return err
		}
	}
}

// resumeLocked returns where the records continue. It restores the state if applied ones no longer count, or if a
// skipped one was repaired.
func (r *Reader) resumeLocked(ctx context.Context) (at position, err error) {
	if at.queue = r.log.find(r.queue); at.queue != nil {
		at.generation = at.queue.History.Present()
	}
	r.noticeMu.Lock()
	n := r.notice
	if r.notice = (notice{}); n != (notice{}) { // callers of IsCurrent must wait for the outcome
		defer r.keepOnFailure(n, &err)
	}
	r.noticeMu.Unlock()

	repaired, isRepaired, err := r.findRepairedLocked(ctx, n)
	if err != nil {
		return at, err
	}
	if last := r.at.Load(); last != nil && !n.isRewound && !isRepaired && last.continuesIn(at.queue) {
		at.next, at.hasHidden = last.next, last.hasHidden
		return at, nil
	}
	r.at.Store(nil) // readers wait for mu
	r.newest, r.gaps, r.skippedEnd = Mark{End: r.state.Restore(ctx)}, nil, 0
	if err := r.applyCarriedLocked(ctx); err != nil {
		return at, err
	}
	if at.next, err = r.log.OffsetAt(ctx, r.queue, r.newest.End); isRepaired && repaired < at.next {
		at.next, r.newest = repaired, Mark{}
	}
	return at, err
}

// keepOnFailure ends the handling of a notice. After an error the next read gets it again.
func (r *Reader) keepOnFailure(n notice, err *error) {
	if *err != nil && n.repairedTo > 0 {
		r.noteRepair(n.repairedFrom, n.repairedTo)
	}
	r.noticeMu.Lock()
	defer r.noticeMu.Unlock()
	if *err != nil {
		r.notice.isRewound = r.notice.isRewound || n.isRewound
		r.notice.isRetryDue = r.notice.isRetryDue || n.isRetryDue
	}
	r.hasNotice.Store(r.notice != notice{})
}

// continuesIn reports whether a queue, which may be nil, still has the records up to the position.
func (p *position) continuesIn(q *consumequeue.Queue) bool {
	if p.hasHidden && p.generation.Ended() {
		return false
	}
	return p.next == 0 || p.queue == q && p.generation.Rewind(p.next) == p.next
}

// findRepairedLocked returns the queue offset of the first record that a notice shows to be repaired.
func (r *Reader) findRepairedLocked(ctx context.Context, n notice) (off int64, ok bool, err error) {
	if q := r.log.find(r.queue); n.isRetryDue && q != nil {
		for _, off := range r.gaps {
			if _, err := r.log.options.Records.Reader(q).Read(ctx, off); err == nil {
				return off, true, nil
			}
		}
		r.retryLater()
	}
	if n.repairedTo == 0 {
		return 0, false, nil
	}
	first, fromErr := r.log.OffsetAt(ctx, r.queue, n.repairedFrom)
	end, toErr := r.log.OffsetAt(ctx, r.queue, n.repairedTo)
	return first, first < end, errors.Join(fromErr, toErr)
}

// readLocked applies the records from a position on, and advances it.
func (r *Reader) readLocked(ctx context.Context, at *position) (err error) {
	if at.queue == nil {
		return nil
	}
	_, end, err := at.queue.Bounds(ctx)
	if err != nil {
		return err
	}
	failed := r.log.read(ctx, at.queue, at.next, func(off int64, v *message.View, gap error) bool {
		if err = gap; err == nil {
			err = r.state.Apply(v)
		}
		switch {
		case err == nil:
			r.newest = Mark{record.End(v), IDOf(v)}
		case isSkipped(err):
			r.skipLocked(off, err)
			err = nil
		default:
			return false
		}
		at.next = off + 1
		return true
	})
	if err == nil && failed == nil && !at.generation.Ended() {
		at.next = max(at.next, end) // the last records may have expired
	}
	return errors.Join(err, failed)
}

// isSkipped reports whether the error of a record is due to its bytes.
func isSkipped(err error) bool { return IsGap(err) || errors.Is(err, ErrMalformed) }

// maxRetried limits the corrupt records that a read-only store tries again.
const maxRetried = 64

func (r *Reader) skipLocked(off int64, cause error) {
	o := &r.log.options
	if r.skippedEnd <= o.Records.Log.Min() {
		r.gaps, r.beforeSkipped = nil, r.newest
	}
	r.skippedEnd = o.Records.Log.Max()
	r.lines.Log(o.Logger, slog.LevelWarn, r.warning, "offset", off, "error", cause)
	if IsGap(cause) && len(r.gaps) < maxRetried {
		if r.gaps = append(r.gaps, off); len(r.gaps) == 1 {
			r.retryLater()
		}
	}
}

// retryInterval is the time after which a read-only store tries the skipped records again.
const retryInterval = time.Second

// retryLater stands in for [Log.Repaired] in a read-only store, which does not learn of the repairs of its writer.
func (r *Reader) retryLater() {
	if r.log.options.ReadOnly && len(r.gaps) > 0 {
		time.AfterFunc(retryInterval, func() { r.notify(func(n *notice) { n.isRetryDue = true }) })
	}
}

// Mark returns how far a snapshot of the present state has the records.
func (r *Reader) Mark() Mark {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.markLocked()
}

// markLocked ends before a skipped record, which the next Open has to read again: it may be repaired by then.
func (r *Reader) markLocked() Mark {
	if r.skippedEnd > r.log.options.Records.Log.Min() {
		return r.beforeSkipped
	}
	return r.newest
}

// Has reports whether the log has a confirmed record in the queue. [State.Restore] may call it.
func (r *Reader) Has(ctx context.Context, id RecordID) bool {
	q := r.log.find(r.queue)
	if q == nil {
		return false
	}
	if low, end, err := q.Bounds(ctx); err != nil || id.Offset < low || id.Offset >= end {
		return false
	}
	v, err := r.log.options.Records.Reader(q).Read(ctx, id.Offset)
	return err == nil && IDOf(v) == id
}

// Save applies the confirmed records, and saves the snapshot if the state needs that.
func (r *Reader) Save(ctx context.Context) (err error) {
	defer func() { r.isSaved.Store(err == nil) }()
	prepare := r.CatchUp
	if state, ok := r.state.(Preparer); ok {
		prepare = state.Prepare
	}
	if err := prepare(ctx); err != nil {
		return err
	}
	r.mu.Lock()
	save, end := r.state.Snapshot(r.markLocked()), r.newest.End
	r.mu.Unlock()
	if save == nil {
		return nil
	}
	if err := r.log.options.Flush(ctx, end); err != nil {
		return err
	}
	return save(ctx)
}
