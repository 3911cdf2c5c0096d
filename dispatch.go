package warmlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/health"
	"github.com/warmlog/warmlog/internal/mapfile"
	"github.com/warmlog/warmlog/message"
)

// dispatcher builds queue and index entries from the records of the log, in physical order. The records come
// from appends, from a leader, from recovery, or from another process.
type dispatcher struct {
	store *Store
	// pos is the physical offset below which all records are dispatched. Stored with mu held.
	pos atomic.Int64
	// newest is the store time of the last record, last its physical offset. Stored with mu held.
	newest, last atomic.Int64
	// rewind is the last truncation or deletion: see lastRewind.
	rewind atomic.Pointer[rewind]

	// mu is held while records are dispatched. It guards the following fields.
	mu sync.Mutex
	// foreign is set if another store may have numbered the records.
	foreign atomic.Bool
	// passed is the physical offset below which another process deleted records before they were dispatched
	// here.
	passed  int64
	ended   bool // the store is closed
	all     bool // recovery reads the whole log
	batch   batch
	doubts  map[*consumequeue.Queue]doubt
	gaps    []gap
	view    message.View
	places  []message.Place // of the current record
	targets []*consumequeue.Queue

	listMu sync.Mutex // guards the following fields
	// dirty are the queues to flush.
	dirty []*consumequeue.Queue
	// deletions beyond the dispatched position, in its order.
	deletions []pendingDeletion

	// stalled is the error that delays dispatch, or nil.
	stalled atomic.Pointer[error]
}

// pendingDeletion is the deletion of queues once all records below a position are dispatched.
type pendingDeletion struct {
	pos    int64
	queues []*consumequeue.Queue
}

// batch collects entries by queue. Without it, a log with many busy queues would cost an allocation for each
// record.
type batch struct {
	of    []queueBatch // one for each queue with entries
	count int          // entries in total
}

// queueBatch has consecutive entries of one queue.
type queueBatch struct {
	queue   *consumequeue.Queue
	end     int64 // offset after the last entry
	entries []byte
}

func (b *queueBatch) add(e consumequeue.Entry) {
	b.entries = e.AppendTo(b.entries)
	b.end++
}

// maxBatch bounds the entries in a batch: consumers see them only after its end.
const maxBatch = 4096

// A batch reuses its buffers: the first largeBuffers of any size, and the others up to maxPooledEntries bytes.
const (
	largeBuffers     = 16
	maxPooledEntries = 4 << 10
)

// doubt is a record whose queue offset does not continue its queue. The offset has no checksum, so the next
// record of the queue decides whether it is right.
type doubt struct {
	off   int64
	entry consumequeue.Entry
}

// gap is an offset that the records of a queue skipped.
type gap struct {
	queue *consumequeue.Queue
	off   int64
}

func newDispatcher(s *Store) *dispatcher {
	return &dispatcher{store: s, doubts: map[*consumequeue.Queue]doubt{}}
}

// stallRetry is the interval of attempts after dispatch has reached the limit of open files.
const stallRetry = 50 * time.Millisecond

// run dispatches new records until ctx ends.
func (d *dispatcher) run(ctx context.Context) {
	for ctx.Err() == nil {
		for d.step() {
		}
		if d.stalled.Load() != nil {
			select {
			case <-time.After(stallRetry):
				continue
			case <-ctx.Done():
				return
			}
		}
		if d.store.appender.Wait(ctx, d.behind) != nil {
			return
		}
	}
}

// behind reports whether the visible log has records to dispatch.
func (d *dispatcher) behind() bool {
	if d.store.health.DispatchFailure() != nil {
		return false
	}
	pos, deletion := d.nextDeletion()
	return deletion && pos <= d.pos.Load() || d.pos.Load() < d.store.log.Max()
}

// until dispatches records until reached returns true. It fails if dispatch has failed or the store is
// closed.
func (d *dispatcher) until(ctx context.Context, reached func() bool) error {
	s, done := d.store, false
	if err := s.appender.Wait(ctx, func() bool {
		for done = reached(); !done && d.step(); done = reached() {
		}
		done = done || reached() // another goroutine may have taken the last step
		return done || s.health.DispatchFailure() != nil || s.closed.Load()
	}); err != nil || done {
		return err
	}
	return cmp.Or(s.health.DispatchFailure(), ErrClosed)
}

// catchUp dispatches all visible records. It ignores errors, because reads can continue.
func (d *dispatcher) catchUp() {
	_ = d.store.appender.Publish() // asynchronous appends
	for to := d.store.log.Max(); d.pos.Load() < to && d.step(); {
	}
}

// step dispatches some records, and reports whether there may be more.
func (d *dispatcher) step() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ended || d.store.health.DispatchFailure() != nil {
		return false
	}
	from := max(d.pos.Load(), d.store.log.Min()) // a log without segments can begin anywhere
	to := d.store.log.Max()
	if pos, ok := d.nextDeletion(); ok && pos <= from {
		d.deleteQueues()
		return true
	} else if ok {
		to = min(to, pos)
	}
	if from >= to {
		return false
	}
	d.store.w.index.mu.Lock()
	end, err := d.read(from, to)
	d.store.w.index.mu.Unlock()
	d.flush()
	d.pos.Store(end)
	if mapfile.AtLimit(err) { // temporary: step is called again
		err = mapfile.Explained(err)
		d.stalled.Store(&err)
		d.store.health.Update(health.DispatchWaits, "", err)
		return false
	}
	if d.stalled.Swap(nil) != nil {
		d.store.health.Update(health.DispatchWaits, "", nil)
		d.store.appender.Wake()
	}
	if err != nil && !errors.Is(err, ErrClosed) { // after ErrClosed the next Open dispatches the rest
		d.store.health.Fail(fmt.Errorf("dispatch at %d: %w", end, err))
	}
	d.rebuildGaps(context.Background())
	return err == nil
}

// read collects entries from the records of one segment, between two physical offsets. It returns the offset
// after the last record.
func (d *dispatcher) read(from, to int64) (int64, error) {
	base, data, held, err := d.store.log.Map(from)
	if err != nil {
		return from, err
	}
	defer held.Release()
	pos := from
	fault := mapfile.Guard(func() {
		pos, err = d.walk(data[:min(int64(len(data)), to-base)], base, pos)
	})
	return pos, errors.Join(fault, err)
}

// walk collects entries from the bytes of a segment. base is the physical offset of data, pos that of the
// first record. It returns the offset after the last record.
func (d *dispatcher) walk(data []byte, base, pos int64) (int64, error) {
	for pos < base+int64(len(data)) && d.batch.count < maxBatch {
		rest := data[pos-base:]
		if _, magic := message.Size(rest); magic == message.MagicBlank {
			return base + d.store.log.SegmentSize(), nil
		}
		var err error
		if d.view, err = message.Decode(rest); err != nil {
			return pos, d.store.log.Corruption(pos, err)
		}
		if err := d.record(&d.view, pos); err != nil {
			return pos, err
		}
		d.store.w.index.addLocked(&d.view)
		pos += int64(d.view.Size())
	}
	return pos, nil
}

// record collects the entries of one record. After an error it has collected none.
func (d *dispatcher) record(v *message.View, pos int64) error {
	if !d.foreign.Load() {
		if v.Queued() {
			q, err := d.queue(v.Topic(), v.QueueID(), v.QueueOffset())
			if err != nil {
				return err
			}
			d.add(q, v.QueueOffset(), d.store.entryOf(v, pos))
		}
	} else {
		d.places, d.targets = d.store.places(d.places[:0], v, pos), d.targets[:0]
		for _, p := range d.places {
			q, err := d.queue(p.Topic, p.QueueID, p.Offset)
			if err != nil {
				return err
			}
			d.targets = append(d.targets, q)
		}
		for i, p := range d.places {
			d.add(d.targets[i], p.Offset, d.store.entryOf(v, pos))
		}
	}
	stored := v.StoreTimestamp()
	if before := d.newest.Load(); stored < before {
		d.store.timeFell(before, stored, pos)
	}
	d.newest.Store(stored)
	d.last.Store(pos)
	return nil
}

// queue returns the queue of a record. Its bounds are known.
func (d *dispatcher) queue(topic []byte, id int32, off int64) (*consumequeue.Queue, error) {
	q := d.store.queueOf(topic, id)
	if q == nil {
		q = d.store.ensureQueue(string(topic), id)
	}
	if d.all && off >= 0 {
		if _, known := q.Known(); !known { // avoids reading its files
			q.Begin(off)
		}
	}
	if _, _, err := q.Bounds(context.Background()); err != nil {
		return nil, fmt.Errorf("%s/%d: %w", topic, id, err)
	}
	return q, nil
}

// add collects the entry of a message.
func (d *dispatcher) add(q *consumequeue.Queue, off int64, e consumequeue.Entry) {
	i := int(q.Batch) - 1
	if i < 0 {
		if i = len(d.batch.of); i < cap(d.batch.of) {
			d.batch.of = d.batch.of[:i+1] // reuses the buffer
		} else {
			d.batch.of = append(d.batch.of, queueBatch{})
		}
		q.Batch = int32(i + 1)
		_, end, _ := q.Bounds(context.Background())
		d.batch.of[i].queue, d.batch.of[i].end = q, end
	}
	b := &d.batch.of[i]
	if off != b.end || len(d.doubts) > 0 {
		d.misplaced(b, off, e)
	} else {
		b.add(e)
	}
	d.batch.count++
}

// misplaced handles a record whose offset does not continue its queue. The offset is accepted if the next
// record or the queue's file confirms it, or if nothing is known about the queue. Otherwise the message
// counts as lost, and the queue continues after it.
func (d *dispatcher) misplaced(b *queueBatch, off int64, e consumequeue.Entry) {
	last, doubted := d.doubts[b.queue]
	delete(d.doubts, b.queue)
	switch {
	case off == b.end && doubted && off == last.off+1 && d.dropFirst(b): // two records outvote the first
		b.add(last.entry)
	case off == b.end: // the doubtful record was not a message of this queue
	case doubted && off == last.off+1 && d.jump(b, last.off, last.entry):
		b.add(last.entry)
	case doubted && off == b.end+1: // the offset of the previous record is corrupt
		b.add(last.entry.Lost())
	case !doubted && off != noOffset && (d.unknown(b) || b.queue.FileEntry(off) == e) && d.jump(b, off, e):
	case doubted:
		b.add(last.entry.Lost())
		if off != b.end {
			b.add(e.Lost())
			return
		}
	default:
		d.doubts[b.queue] = doubt{off, e}
		return
	}
	b.add(e)
}

// dropFirst removes the only message of a queue, whose offset is unconfirmed. It returns false if the queue
// has more.
func (d *dispatcher) dropFirst(b *queueBatch) bool {
	d.flushQueue(b)
	low, end, _ := b.queue.Bounds(context.Background())
	if low != end-1 {
		return false
	}
	b.queue.Rewind(low)
	b.end = low
	return true
}

// unknown reports whether a queue may have older messages that were never dispatched here. The queues of a
// leader's own log begin at 0.
func (d *dispatcher) unknown(b *queueBatch) bool {
	s := d.store
	low, end, _ := b.queue.Bounds(context.Background())
	return low == b.end && low == end && !(s.stateKnown && s.Role() == getmessage.Master) || b.queue.LastEnd() < d.passed
}

// jump continues a queue at another offset. It returns false if the log has no space for the skipped
// messages.
func (d *dispatcher) jump(b *queueBatch, off int64, e consumequeue.Entry) bool {
	s, q := d.store, b.queue
	d.flushQueue(b)
	low, end, _ := q.Bounds(context.Background())
	switch {
	case low == end && s.queuesKnown.Load():
		q.Begin(off)
	case off < end:
		q.Rewind(off)
		d.addRewind(noTruncation, []*consumequeue.Queue{q})
		s.waiters.Wake(q.Topic(), q.ID(), getmessage.Deleted)
	case end == 0:
		q.Skip(off)
	default:
		if off-end > (e.Offset-q.LastEnd())/message.MinSize {
			return false
		}
		q.Skip(off)
		d.gaps = append(d.gaps, gap{q, off - 1})
	}
	b.end = off
	return true
}

// resolveDoubts decides about doubtful records at the end of their queues. A record keeps its offset if the
// log may have the skipped messages. The others stay in doubt, or count as lost if numbers is set: this store
// then assigns the next offsets, and must not use one twice.
func (d *dispatcher) resolveDoubts(ctx context.Context, numbers bool) error {
	for q, last := range d.doubts {
		_, end, _ := q.Bounds(ctx)
		before, err := d.candidates(ctx, q, last.entry.Offset)
		if err != nil {
			return err
		}
		switch {
		case last.off > end && last.off-end <= before:
			q.Skip(last.off)
			q.Append(last.entry.AppendTo(nil))
			d.gaps = append(d.gaps, gap{q, last.off - 1})
		case numbers:
			q.Append(last.entry.Lost().AppendTo(nil))
		default:
			continue
		}
		delete(d.doubts, q)
	}
	return nil
}

// candidates counts the records between the last message of a queue and a physical offset that may belong to
// the queue: they have its name, or a corrupt one, or are unreadable.
func (d *dispatcher) candidates(ctx context.Context, q *consumequeue.Queue, to int64) (n int64, err error) {
	s := d.store
	err = s.records.Read(ctx, max(q.LastEnd(), s.log.Min()), to, func(v *message.View, pos int64) error {
		for p := range v.Places() {
			if !s.deleted.covers(p.Topic, p.QueueID, pos) && (string(p.Topic) == q.Topic() && p.QueueID == q.ID() || s.alone(p)) {
				n++
				break
			}
		}
		return nil
	}, func(_ *message.CorruptionError, from, to int64) error {
		n += (to - from) / message.MinSize
		return nil
	})
	return n, err
}

// alone reports whether a queue has at most this message, at an offset above 0. Its topic may then be
// corrupt.
func (s *Store) alone(p message.Place) bool {
	q := s.queueOf(p.Topic, p.QueueID)
	if q == nil {
		return true
	}
	known, _ := q.Known()
	return p.Offset > 0 && known.Max-known.Min <= 1
}

// rebuildGaps searches the log for skipped messages.
func (d *dispatcher) rebuildGaps(ctx context.Context) {
	for _, g := range d.gaps {
		_ = g.queue.Rebuild(ctx, g.off, false) // the first reader of the gap tries again
	}
	d.gaps = d.gaps[:0]
}

// flush appends the collected entries to their queues.
func (d *dispatcher) flush() {
	for i := range d.batch.of {
		b := &d.batch.of[i]
		d.flushQueue(b)
		b.queue.Batch = 0
		b.queue = nil
		if i >= largeBuffers && cap(b.entries) > maxPooledEntries {
			b.entries = nil
		}
	}
	for o := d.store.observers.Load(); o != nil; o = o.next {
		o.Dispatched(d.batch.count)
	}
	d.batch.of, d.batch.count = d.batch.of[:0], 0
}

func (d *dispatcher) flushQueue(b *queueBatch) {
	if len(b.entries) == 0 {
		return
	}
	b.queue.Append(b.entries)
	d.store.waiters.Visible(b.queue.Topic(), b.queue.ID(), b.end-int64(len(b.entries)/consumequeue.EntrySize), b.entries)
	b.entries = b.entries[:0]
}

// deleteAt deletes queues once the log is dispatched up to a position.
func (d *dispatcher) deleteAt(pos int64, queues []*consumequeue.Queue) {
	d.listMu.Lock()
	i, _ := slices.BinarySearchFunc(d.deletions, pos+1, func(p pendingDeletion, pos int64) int { return cmp.Compare(p.pos, pos) })
	d.deletions = slices.Insert(d.deletions, i, pendingDeletion{pos, queues})
	d.listMu.Unlock()
	if !d.store.readOnly {
		d.store.appender.Wake()
	}
}

// untilDeleted waits for all deletions up to a position.
func (d *dispatcher) untilDeleted(ctx context.Context, pos int64) error {
	return d.until(ctx, func() bool {
		next, ok := d.nextDeletion()
		return !ok || next > pos
	})
}

// nextDeletion returns the position of the first pending deletion.
func (d *dispatcher) nextDeletion() (pos int64, ok bool) {
	d.listMu.Lock()
	defer d.listMu.Unlock()
	if len(d.deletions) == 0 {
		return 0, false
	}
	return d.deletions[0].pos, true
}

// deleteQueues executes the first pending deletion. d.mu is held. The deletion stays in the list until it is
// complete.
func (d *dispatcher) deleteQueues() {
	d.listMu.Lock()
	queues := d.deletions[0].queues
	d.listMu.Unlock()
	for _, q := range queues {
		delete(d.doubts, q)
		q.Clear()
	}
	d.addRewind(noTruncation, queues)
	for _, q := range queues {
		d.store.waiters.Wake(q.Topic(), q.ID(), getmessage.Deleted)
	}
	d.listMu.Lock()
	d.deletions = d.deletions[1:] // later ones have higher positions
	d.listMu.Unlock()
}

// back moves the dispatched position back after a truncation. d.mu is held.
func (d *dispatcher) back(off int64) {
	d.store.readAhead.Reset()
	clear(d.doubts)
	d.pos.Store(min(d.pos.Load(), off))
	d.addRewind(off, d.store.queues.All())
	d.limitDeletions(off)
}

// limitDeletions moves the pending deletions above a physical offset back to it.
func (d *dispatcher) limitDeletions(off int64) {
	if !d.store.readOnly {
		defer d.store.appender.Wake() // the dispatcher, and callers of FollowLog
	}
	d.listMu.Lock()
	defer d.listMu.Unlock()
	for i := range d.deletions {
		d.deletions[i].pos = min(d.deletions[i].pos, off)
	}
}

// markDirty adds a queue to those that the next checkpoint flushes.
func (d *dispatcher) markDirty(q *consumequeue.Queue) {
	d.listMu.Lock()
	defer d.listMu.Unlock()
	d.dirty = append(d.dirty, q)
}

// takeDirty returns the queues to flush, and empties the list.
func (d *dispatcher) takeDirty() []*consumequeue.Queue {
	d.listMu.Lock()
	defer d.listMu.Unlock()
	dirty := d.dirty
	d.dirty = nil
	return dirty
}

// entryOf returns the queue entry of a record.
func (s *Store) entryOf(v *message.View, pos int64) consumequeue.Entry {
	e := consumequeue.EntryOf(v, pos)
	if levels := s.options.DelayLevels; len(levels) > 0 {
		if due, ok := v.Due(levels); ok {
			e.TagCode = due
		}
	}
	return e
}

// places appends the queues of a record to a slice. An iterator would allocate for each record.
func (s *Store) places(to []message.Place, v *message.View, pos int64) []message.Place {
	// RocketMQ dispatches a record to additional queues only if it is configured to. They count if they
	// exist, or if queue files have to be rebuilt.
	missing := !s.anyFile || s.w != nil
	further := false
	for p := range v.Places() {
		known := !further || s.queues.Get(string(p.Topic), p.QueueID) != nil || missing && message.IsLight(string(p.Topic))
		if known && consumequeue.Valid(p.Topic, p.QueueID) && !s.deleted.covers(p.Topic, p.QueueID, pos) {
			if p.Offset < 0 || p.Offset > maxQueueOffset {
				p.Offset = noOffset // the record counts as a message
			}
			to = append(to, p)
		}
		further = true
	}
	return to
}

// maxQueueOffset is the highest accepted queue offset. Files are named after the byte offset of an entry.
const maxQueueOffset = 1 << 58

// noOffset is an impossible queue offset.
const noOffset = math.MinInt64

// queueOf returns the queue of a record, or nil.
func (s *Store) queueOf(topic []byte, id int32) *consumequeue.Queue {
	// Get does not keep the string.
	return s.queues.Get(unsafe.String(unsafe.SliceData(topic), len(topic)), id)
}

// ensureQueue returns a queue. It adds one if necessary.
func (s *Store) ensureQueue(topic string, id int32) *consumequeue.Queue {
	return s.queues.Ensure(topic, id, func() *consumequeue.Queue { return consumequeue.NewQueue(topic, id, &s.queueOptions) })
}
