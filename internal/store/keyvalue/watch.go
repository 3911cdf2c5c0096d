package keyvalue

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/topicwatch"
	"github.com/warmlog/warmlog/internal/store/record"
)

// EventKind is kv.EventKind.
type EventKind uint8

// Package kv describes these kinds.
const (
	KeySet EventKind = iota + 1
	KeyDeleted
	CaughtUp
)

// Event is kv.Event.
type Event struct {
	Kind EventKind
	Entry
}

// errStopped ends a watch whose caller has left its loop.
var errStopped = errors.New("the watcher needs no further event")

// watch is one call of [Tables.Watch].
type watch struct {
	all           Reader
	topic, prefix string
	yield         func(Event, error) bool
	cursor
	after Version // the caller has all changes up to it
	// dropped is the last drop before the watch. A cursor at offset 0 does not show a later one.
	dropped int64
	// passed is the physical offset of the event CaughtUp. Only a truncation can put a further record below it.
	passed int64
}

// Watch is kv.Table.Watch. It always waits for the values that a slave lacks, because their copies are no events.
func (all *Tables) Watch(ctx context.Context, topic, prefix string, after Version) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		w := watch{all: Reader{Tables: all}, topic: topic, prefix: prefix, yield: yield, after: after}
		err := w.run(ctx)
		if errors.Is(err, errStopped) {
			return
		}
		if errors.Is(err, ctx.Err()) && !errors.Is(err, ErrStale) { // a node without a master gets no changes
			if stale := all.Stale(context.WithoutCancel(ctx)); stale != nil {
				err = fmt.Errorf("%w: %w", stale, err)
			}
		}
		yield(Event{}, fmt.Errorf("watch table %q: %w", nameOf(topic), err))
	}
}

// run returns the error that ends the watch.
func (w *watch) run(ctx context.Context) (err error) {
	o, changes := &w.all.options, topicwatch.NewWatcher(nil)
	defer o.Watchers.Add(w.topic, changes)()
	defer context.AfterFunc(ctx, changes.MarkAll)()
	if w.after == Absent {
		err = w.emitState(ctx)
	} else {
		err = w.seek(ctx)
	}
	dispatched := o.Dispatcher.Offset()
	if err == nil {
		err = w.emitChanges(ctx)
	}
	if err == nil { // a version at the end of the log stays young for longer than that of the last change
		w.passed = dispatched
		err = w.emit(Event{CaughtUp, Entry{Version: max(w.after, Version(dispatched))}}, nil)
	}
	for err == nil {
		if o.ReadOnly { // such a store dispatches only while a caller asks
			err = o.Host.Await(ctx, func() bool { return o.Dispatcher.Offset() != dispatched })
			dispatched = o.Dispatcher.Offset()
		} else {
			changes.Next()
		}
		err = cmp.Or(err, w.emitChanges(ctx))
	}
	return err
}

// emit passes an event or the corruption of a record to the caller. It returns any other error.
func (w *watch) emit(e Event, err error) error {
	if isFatal(err) {
		return err
	}
	if !w.yield(e, err) {
		return errStopped
	}
	return nil
}

// emitState emits the present values, in the order of their versions. So the caller can go on after any of them.
func (w *watch) emitState(ctx context.Context) error {
	x, err := w.all.snapshot(ctx, w.topic)
	if err != nil {
		return err
	}
	w.cursor, w.after, w.dropped = x.cursor, Version(x.end), w.lastDrop()
	var keys []update
	for key, s := range x.withPrefix(w.prefix, "") {
		keys = append(keys, update{key: key, slot: s})
	}
	slices.SortFunc(keys, func(a, b update) int { return cmp.Compare(a.version, b.version) })
	for _, u := range keys {
		e, err := w.all.readLatest(ctx, w.topic, u.key, u.slot)
		if errors.Is(err, ErrNotFound) || e.Version > Version(x.end) { // its later change follows
			continue
		}
		if err := w.emit(Event{KeySet, e}, cmp.Or(ctx.Err(), err)); err != nil {
			return err
		}
	}
	if err := w.all.checkComplete(w.topic, x); err != nil {
		return w.emit(Event{}, err)
	}
	return nil
}

// seek moves the cursor to the first change after the version of the caller.
func (w *watch) seek(ctx context.Context) (err error) {
	// The version can be from another node. A slave may first have to copy a drop, or delete segments, before it.
	host := w.all.options.Host
	for host.IsCopying() && w.all.log.Max() < int64(w.after) && err == nil {
		wake.Pause(ctx, copyPoll)
		err = cmp.Or(ctx.Err(), host.Refresh(ctx))
	}
	if err == nil {
		_, _, err = w.all.current(ctx, w.topic)
	}
	if err != nil {
		return err
	}
	if host.HasLost(int64(w.after)) { // the watch would skip the next changes
		return fmt.Errorf("version %d lies beyond the log: %w", w.after, ErrTooOld)
	}
	if w.queue = w.all.queueOf(w.topic); w.queue != nil {
		w.generation = w.queue.History.Present()
		if _, _, err = w.queue.Bounds(ctx); err == nil {
			w.next, err = w.queue.Boundary(int64(w.after))
		}
	}
	if w.dropped = w.lastDrop(); int64(w.after) < w.dropped {
		return fmt.Errorf("version %d: %w", w.after, ErrTooOld)
	}
	return cmp.Or(err, w.checkGap(ctx)) // after the drop, which is forgotten when it leaves the log
}

// checkGap returns [ErrTooOld] if a change that the watcher lacks may have left the log.
func (w *watch) checkGap(ctx context.Context) error {
	logMin := w.all.log.Min()
	if int64(w.after) >= logMin {
		return nil
	}
	s, err := w.all.summaryAt(ctx, logMin)
	if err == nil && s.lastBelow(idOf(w.topic), logMin) > w.after {
		return fmt.Errorf("version %d: %w", w.after, ErrTooOld)
	}
	return err
}

// lastDrop returns the physical offset of the last confirmed drop of the table, or 0.
func (w *watch) lastDrop() int64 { return w.all.options.Dispatcher.Tombstones().Below(w.topic, 0) }

// emitChanges emits the changes up to the end of the visible log.
func (w *watch) emitChanges(ctx context.Context) error {
	if err := cmp.Or(ctx.Err(), w.all.options.Host.Refresh(ctx)); err != nil {
		return err
	}
	end, err := w.findEnd(ctx)
	if w.next == 0 && w.lastDrop() > w.dropped {
		return errTakenBack
	}
	if err != nil || w.next >= end {
		return err
	}
	return w.emitUpTo(ctx, end)
}

// findEnd returns the end of the queue, or [ErrTooOld] if that does not continue at the cursor.
func (w *watch) findEnd(ctx context.Context) (end int64, _ error) {
	if w.next == 0 || w.generation.Ended() {
		q := w.all.queueOf(w.topic)
		if q == nil && w.next == 0 {
			return 0, nil
		}
		if q == nil || w.next > 0 && q != w.queue {
			return 0, errTakenBack
		}
		present := q.History.Present() // first: a generation can end at any time
		if w.generation.Rewind(w.next) < w.next {
			return 0, errTakenBack
		}
		w.queue, w.generation = q, present
	}
	low, end, err := w.queue.Bounds(ctx)
	if err == nil && w.next < low { // the records that have left may all be copies
		w.next, err = low, w.checkGap(ctx)
	}
	return end, err
}

var errTakenBack = fmt.Errorf("the table was dropped, or has lost changes in a fail-over: %w", ErrTooOld)

// emitUpTo emits the changes below a queue offset.
func (w *watch) emitUpTo(ctx context.Context, end int64) error {
	for r := w.all.options.Records.Stream(w.queue, end); w.next < end; w.next++ {
		v, err := r.Read(ctx, w.next)
		switch {
		case w.generation.Ended(): // the offsets from here on may be those of other records
			return w.emitChanges(ctx)
		case record.HasLeft(err):
			if low, _, err := w.queue.Bounds(ctx); err == nil && w.next < low {
				return w.emitChanges(ctx)
			}
			return ErrTooOld
		case err != nil:
			err = w.emit(Event{}, err)
		case v.PhysicalOffset() < w.passed:
			return errTakenBack
		default:
			c, ok := parse(v.Body())
			version := VersionAt(v.PhysicalOffset())
			if ok && !c.kind.isCopy() && version > w.after && bytes.HasPrefix(c.key, []byte(w.prefix)) {
				err = w.emit(eventOf(&c, version), nil)
			}
			w.after = max(w.after, version)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func eventOf(c *change, version Version) Event {
	if c.kind == kindDelete {
		return Event{KeyDeleted, Entry{Key: string(c.key), Version: version}}
	}
	return Event{KeySet, Entry{string(c.key), bytes.Clone(c.value), version}}
}
