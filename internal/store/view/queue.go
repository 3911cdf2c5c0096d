package view

import (
	"context"
	"fmt"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/store/record"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/message"
)

// Queue is one queue as its readers see it. It is a comparable handle, and each method answers for the moment of its
// call. Offsets are queue offsets, unless they are called physical.
type Queue struct {
	raw *consumequeue.Queue
	all *Queues
}

// Topic returns the topic of the queue.
func (q Queue) Topic() string { return q.raw.Topic() }

// ID returns the id of the queue within its topic.
func (q Queue) ID() int32 { return q.raw.ID() }

// String returns topic and id, as errors name a queue.
func (q Queue) String() string { return fmt.Sprintf("%s/%d", q.Topic(), q.ID()) }

// Generation returns the present generation. A reader takes it before the offsets that must belong to it.
func (q Queue) Generation() *generation.Generation { return q.raw.History.Present() }

// Bounds returns the offset of the first message in this log, and the offset after the last one.
func (q Queue) Bounds(ctx context.Context) (low, end int64, err error) {
	shown, err := q.ForPulls(ctx)
	if err != nil {
		return 0, 0, err
	}
	return shown.Bounds(ctx)
}

// KnownEnd returns the end of the queue if that needs no read, and else 0. It takes no lock.
func (q Queue) KnownEnd() (end int64, ok bool) {
	known, ok := q.raw.Known()
	return known.Max, ok
}

// End returns the offset after the last message. Unlike Bounds it reads no file if the end is known.
func (q Queue) End(ctx context.Context) (int64, error) {
	if end, ok := q.KnownEnd(); ok {
		return end, nil
	}
	_, end, err := q.raw.Bounds(ctx)
	return end, err
}

// NextOffset returns the offset that a master gives the next message, or at most 0 if that is not known. It lies beyond
// the end while messages are hidden.
func (q Queue) NextOffset() int64 { return q.all.options.NextOffset(q.raw) }

// OffsetAt returns the offset of the first message at or above a physical offset, or the end. Wrong entries do not
// mislead it.
func (q Queue) OffsetAt(ctx context.Context, physical int64) (int64, error) {
	low, _, err := q.Bounds(ctx)
	if err != nil || physical <= 0 {
		return low, err
	}
	off, err := q.raw.Boundary(physical)
	return max(low, off), err
}

// NumberAt returns the offset that the numbering of the queue had reached at a physical offset. Unlike OffsetAt it
// ignores later trims, so all nodes with that part of the log agree on it.
func (q Queue) NumberAt(physical int64) (int64, error) { return q.raw.Boundary(physical) }

// ForPulls returns the queue for [getmessage.Reader]. It allocates only after a trim. After an error the result lacks
// the trim point.
func (q Queue) ForPulls(ctx context.Context) (getmessage.Queue, error) {
	o := &q.all.options
	if o.Counts != nil && o.Counts.MaxMessages(ctx, q.Topic()) > 0 {
		return o.Trims.ApplyCount(q.raw, o.Counts), nil
	}
	return o.Trims.Apply(ctx, q.raw)
}

// Recorded returns the queue in [Queues.Recorded].
func (q Queue) Recorded() Queue { return Queue{q.raw, q.all.recorded} }

// Entries is [consumequeue.Queue.Read].
func (q Queue) Entries(off, n int64, buf []byte) ([]byte, error) { return q.raw.Read(off, n, buf) }

// Quarantine is [consumequeue.Queue.Quarantine], for a pull whose mapping has faulted.
func (q Queue) Quarantine(corruption *message.CorruptionError) bool {
	return q.raw.Quarantine(corruption)
}

// Reader returns a reader of single messages. The caller takes their offsets from Bounds.
func (q Queue) Reader() *record.Reader { return q.all.options.Records.Reader(q.raw) }

// TrimPoint returns the physical offset below which the queue is trimmed, or 0.
func (q Queue) TrimPoint(ctx context.Context) (int64, error) {
	return q.all.options.Trims.Below(ctx, q.Topic(), q.ID())
}

// HasTrimmedBelow reports whether a node may still have messages below an offset that is not above the first one. They
// are then hidden by a trim record, which may not be on disk yet.
func (q Queue) HasTrimmedBelow(ctx context.Context, off int64) (bool, error) {
	if o := &q.all.options; off > 0 && o.Trims.IsUsed() && o.Sources.MayHaveOlder() {
		return true, nil
	}
	stored, _, err := q.raw.Bounds(ctx)
	return stored < off, err
}

// PointAt returns the trim point that makes the queue begin at an offset, which does not lie beyond its end. It asks no
// other node. ok is false if none can have a message below the offset, or if the queue was deleted in the meantime.
func (q Queue) PointAt(ctx context.Context, off int64) (p trim.Point, ok bool, err error) {
	began := q.Generation()
	low, _, err := q.Bounds(ctx)
	if err == nil && off > low {
		p, ok, err = q.pointInLog(ctx, off)
	}
	if err == nil && !ok { // retention may just have deleted the record
		p, ok, err = q.pointBelowLog(ctx, off)
	}
	return p, ok && began.Rewind(off) >= off, err
}

// pointInLog is PointAt for an offset above the first message of this log. ok is false if that is no longer so.
func (q Queue) pointInLog(ctx context.Context, off int64) (p trim.Point, ok bool, err error) {
	p = trim.Point{Topic: q.Topic(), QueueID: q.ID()}
	began, dispatched := q.Generation(), q.all.options.Dispatcher.Offset()
	last, err := q.Reader().Read(ctx, off-1)
	switch {
	case record.HasLeft(err):
		return p, false, nil
	case err == nil:
		p.Physical = record.End(last)
	case record.IsAbsent(err):
		p.Physical, err = q.pointAfterCorrupt(off, dispatched)
	}
	if began.Rewind(off) < off {
		return p, false, nil
	}
	return p, err == nil, err
}

// pointAfterCorrupt is PointAt if the last message to remove is corrupt, so that its entry may be inexact. dispatched
// is a physical offset below which the queue is complete.
func (q Queue) pointAfterCorrupt(off, dispatched int64) (int64, error) {
	physical := dispatched
	if end, _ := q.KnownEnd(); off < end {
		next, err := q.Reader().Entry(off)
		if err != nil {
			return 0, err
		}
		physical = next.Offset
	}
	first, err := q.raw.Boundary(physical)
	if isExact := first == off && physical <= q.all.log.Max(); err == nil && !isExact {
		err = fmt.Errorf("trim below a later offset: %w", q.raw.Corruption(off-1, consumequeue.ErrEntry))
	}
	return physical, err
}
