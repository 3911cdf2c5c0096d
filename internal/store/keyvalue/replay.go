package keyvalue

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/store/record"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// progress reports whether the index has all dispatched records, and the result of [index.isSettled]. An index with
// defects never counts as current, because a later mark may have cured them.
func (t *table) progress() (isCurrent, isSettled bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	x := t.index
	if x.queue == nil || x.firstDefect != math.MaxInt64 || t.isStale.Load() {
		return false, x.isSettled()
	}
	bounds, isKnown := x.queue.Known()
	return isKnown && bounds.Max == x.next && x.next > 0 && !x.generation.Ended(), x.isSettled()
}

// maxReloads limits how often a replay begins again, because retention or a truncation has overtaken it.
const maxReloads = 16

// catchUp applies the dispatched records that the index lacks. It returns errOutdated if the table has left the memory.
func (t *table) catchUp(ctx context.Context) error {
	if isCurrent, _ := t.progress(); isCurrent {
		return nil
	}
	t.reading.Lock()
	defer t.reading.Unlock()
	return t.catchUpLocked(ctx)
}

func (t *table) catchUpLocked(ctx context.Context) error {
	if t.isRemoved {
		return errOutdated
	}
	err := t.follow(ctx)
	for reloads := 0; errors.Is(err, errOutdated); reloads++ {
		if reloads == maxReloads {
			err = errors.New("its records have left the log during each replay")
			break
		}
		t.isStale.Store(false) // first: a repair can come during the replay
		if err = t.reload(ctx); err != nil {
			t.isStale.Store(true)
		}
	}
	if err != nil {
		return fmt.Errorf("read table %q: %w", nameOf(t.topic), err)
	}
	return nil
}

// follow continues the index. It returns errOutdated if the index has to be built again.
func (t *table) follow(ctx context.Context) error {
	x := t.index
	if t.isStale.Load() || x.queue != t.all.queueOf(t.topic) || x.generation.Ended() {
		return errOutdated
	}
	if x.queue == nil {
		return nil
	}
	if x.firstDefect != math.MaxInt64 {
		// Once the keep point has passed a defect, the log has all that the master knows of its keys.
		switch keepPoint, _, err := t.all.readMark(ctx, math.MaxInt64); {
		case err != nil:
			return err
		case keepPoint != work.Nothing && keepPoint > max(x.firstDefect, x.from):
			return errOutdated
		}
	}
	r := replay{table: t, cursor: x.cursor, end: max(x.end, x.from), apply: t.advance}
	r.onDefect = func(int64, int64) error { return errOutdated } // only a new index takes defects
	return r.run(ctx)
}

// reload builds the index again, from the newest keep point on.
func (t *table) reload(ctx context.Context) error {
	dispatched := t.all.options.Dispatcher.Offset()
	x, err := t.load(ctx, nil)
	if err == nil && x.hasCopiedHole() {
		// The copy of a hole can follow deletes that came after the hole itself, and that the index must remember.
		x, err = t.load(ctx, x.holes)
	}
	if err == nil {
		t.replace(x, max(dispatched, x.end))
	}
	return err
}

// load returns a new index, which begins with some holes.
func (t *table) load(ctx context.Context, holes map[tag]slot) (*index, error) {
	x, log := newIndex(), t.all.log
	if x.queue, x.holes = t.all.queueOf(t.topic), holes; x.queue == nil {
		return x, nil
	}
	x.generation = x.queue.History.Present()
	logMin := log.Min() // before the mark: retention follows that
	keepPoint, isTooLow, err := t.all.readMark(ctx, math.MaxInt64)
	if err != nil {
		return nil, err
	}
	if keepPoint != work.Nothing {
		x.from = keepPoint
	}
	low, _, err := x.queue.Bounds(ctx)
	if x.next = low; err == nil && x.from > logMin {
		x.next, err = x.queue.Boundary(x.from)
	}
	switch {
	case err != nil:
		return nil, err
	case log.Min() > max(logMin, x.from):
		return nil, errOutdated
	case low > 0 && x.from < logMin && !isTooLow:
		x.isIncomplete, x.firstDefect = true, logMin-1
		x.addHole(anyTag, slot{version: VersionAt(logMin - 1), physical: logMin - 1, state: lost})
	}
	// The log can have several changes for each key, and a hash table replaces a slot faster than the tree does.
	latest := unsorted{}
	r := replay{table: t, cursor: x.cursor, end: max(x.from, logMin), onDefect: x.addDefect}
	r.apply = func(updates []update, next int64) {
		for i := range updates {
			x.apply(latest, &updates[i])
		}
		x.noteChanges(updates, log)
		x.next = next
	}
	if err := r.run(ctx); err != nil {
		return nil, err
	}
	latest.loadInto(x.keys)
	return x, nil
}

// hasCopiedHole reports whether a hole is known from a copy.
func (x *index) hasCopiedHole() bool {
	for _, h := range x.holes {
		if h.physical > h.version.position() {
			return true
		}
	}
	return false
}

// addDefect records that the record with a physical offset and a queue offset is corrupt.
func (x *index) addDefect(physical, off int64) error {
	if x.defects == nil {
		x.defects = map[int64]int64{}
	}
	x.defects[physical], x.firstDefect = off, min(x.firstDefect, physical)
	return nil
}

// A replay reads neighbouring records with one system call: up to maxSpan bytes, with gaps of up to maxGap.
const (
	maxEntries = 1024
	maxSpan    = 256 << 10
	maxGap     = 4 << 10
)

// replay reads the records of a table from a cursor to the end of its queue.
type replay struct {
	table *table
	cursor
	end int64 // physical offset below which the next record cannot lie
	// apply gets the updates of some records, and the queue offset after them.
	apply    func(updates []update, next int64)
	onDefect func(physical, off int64) error

	updates []update
	buf     []byte
}

// run returns errOutdated if records have left the queue.
func (r *replay) run(ctx context.Context) error {
	low, end, err := r.queue.Bounds(ctx)
	if err == nil && (r.next < low || r.next > end) {
		return errOutdated
	}
	var entries []byte
	for err == nil && r.next < end {
		if entries, err = r.queue.Read(r.next, min(end-r.next, maxEntries), entries[:0]); err == nil {
			err = r.readEntries(ctx, entries)
		}
		if r.generation.Ended() {
			return errOutdated
		}
		r.apply(r.updates, r.next)
		r.updates = r.updates[:0]
	}
	return err
}

// readEntries collects the updates of some encoded entries, and of one record at least.
func (r *replay) readEntries(ctx context.Context, entries []byte) error {
	for {
		count := r.readSpan(entries)
		if count == 0 {
			if err := r.readSingle(ctx); err != nil {
				return err
			}
			count = 1
		}
		if entries = entries[min(count*consumequeue.EntrySize, len(entries)):]; len(entries) == 0 {
			return ctx.Err()
		}
	}
}

// readSpan collects the updates of the leading entries whose records are close together and intact. It returns their
// number.
func (r *replay) readSpan(entries []byte) (count int) {
	var from, to int64
	for raw := range slices.Chunk(entries, consumequeue.EntrySize) {
		e := consumequeue.Decode(raw)
		if count == 0 {
			from, to = e.Offset, e.Offset
		}
		if !e.Real() || e.IsLost() || e.Offset < to || e.Offset > to+maxGap || e.End() > from+maxSpan {
			break
		}
		to, count = e.End(), count+1
	}
	if count == 0 {
		return 0
	}
	r.buf = slices.Grow(r.buf[:0], int(to-from))[:to-from]
	read, _ := r.table.all.log.ReadCold(r.buf, from) // readSingle gets the error
	for i := range count {
		e := consumequeue.Decode(entries[i*consumequeue.EntrySize:])
		if e.End() > from+int64(read) {
			return i
		}
		v, err := message.Decode(r.buf[e.Offset-from : e.End()-from])
		if err != nil || v.CheckAt(e.Offset) != nil || !v.Is(r.table.topic, 0, r.next) {
			return i
		}
		r.add(&v)
	}
	return count
}

// readSingle collects the update of the next record, whatever has happened to it.
func (r *replay) readSingle(ctx context.Context) error {
	reader := r.table.all.impatient.Reader(r.queue)
	v, err := reader.Read(ctx, r.next)
	switch {
	case err == nil:
		r.add(v)
		return nil
	case record.HasLeft(err):
		return errOutdated
	case !errors.Is(err, message.ErrCorrupt):
		return err
	}
	e, err := reader.Entry(r.next)
	if err != nil {
		return err
	}
	u := r.identify(e)
	if err := r.onDefect(u.physical, r.next); err != nil {
		return err
	}
	r.updates, r.next = append(r.updates, u), r.next+1
	return nil
}

// add collects the update of the next record, which is intact. Only another engine can have written one that is no
// change, and that has no effect.
func (r *replay) add(v *message.View) {
	if c, ok := parse(v.Body()); ok {
		r.updates = append(r.updates, c.updateAt(v.PhysicalOffset(), v))
	}
	r.next, r.end = r.next+1, record.End(v)
}

// identify returns the update for the next record, which is corrupt. It has the key if that matches the tag beside it.
func (r *replay) identify(e consumequeue.Entry) update {
	physical := r.end
	if e.Real() {
		physical = max(physical, e.Offset)
	}
	u := update{tag: tag(e.KnownTag()), slot: slot{version: VersionAt(physical), physical: physical, state: lost}}
	v, _, err := r.table.all.log.ReadRecord(physical, 0, nil)
	if err != nil || !v.Is(r.table.topic, 0, r.next) {
		return u
	}
	if c, ok := parse(v.Body()); ok && string(v.Tags()) == tagText(c.key) {
		u.key, u.size = string(c.key), v.Size()
	}
	return u
}
