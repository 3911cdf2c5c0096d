package statelog

import (
	"context"
	"errors"
	"iter"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/store/record"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// Records are records of one queue, in their order. A view is valid until the next iteration. They continue after an
// error that [IsGap], and end with any other one. Records that expire meanwhile are left out, and a truncation or
// deletion ends them early.
type Records = iter.Seq2[*message.View, error]

// IsGap reports whether an error of [Records] stands for a corrupt record that was not repaired in time.
func IsGap(err error) bool { return errors.Is(err, message.ErrCorrupt) }

// find returns a queue of the states, or nil.
func (l *Log) find(queue int32) *consumequeue.Queue {
	return l.options.Dispatcher.Queues().Get(work.JournalTopic, queue)
}

// OffsetAt returns the queue offset of the first confirmed record at or above a physical offset, or the end.
func (l *Log) OffsetAt(ctx context.Context, queue int32, physical int64) (int64, error) {
	q := l.find(queue)
	if q == nil {
		return 0, nil
	}
	low, end, err := q.Bounds(ctx)
	switch {
	case err != nil || low == end || physical <= l.options.Records.Log.Min():
		return low, err
	case physical >= q.LastEnd() && q.LastEnd() > l.options.Records.Log.Min(): // saves the search after a snapshot
		return end, nil
	}
	return q.Boundary(physical)
}

// Confirmed returns the records of a queue from a queue offset on, up to the high watermark.
func (l *Log) Confirmed(ctx context.Context, queue int32, from int64) Records {
	return func(yield func(*message.View, error) bool) {
		q := l.find(queue)
		if q == nil {
			return
		}
		each := func(_ int64, v *message.View, gap error) bool { return yield(v, gap) }
		if err := l.read(ctx, q, from, each); err != nil {
			yield(nil, err)
		}
	}
}

// Written is [Log.Confirmed] up to the end of the log. A new master needs the hidden records, too: they precede all
// that it appends. Corrupt ones among them are left out without an error.
func (l *Log) Written(ctx context.Context, queue int32, from int64) Records {
	return func(yield func(*message.View, error) bool) {
		d := l.options.Dispatcher
		hiddenFrom, next := d.Offset(), from // first, so that no record passes the high watermark unseen
		for v, err := range l.Confirmed(ctx, queue, from) {
			if err == nil {
				next = v.QueueOffset() + 1
			}
			if !yield(v, err) || err != nil && !IsGap(err) {
				return
			}
		}
		if l.options.ReadOnly {
			return
		}
		hiddenFrom = max(hiddenFrom, d.Tombstones().Written().Below(work.JournalTopic, queue))
		for v, err := range d.Hidden(ctx, hiddenFrom) {
			if err != nil {
				yield(nil, err)
				return
			}
			isOwn := v.QueueID() == queue && string(v.Topic()) == work.JournalTopic
			if isOwn && v.QueueOffset() >= next && !yield(v, nil) {
				return
			}
		}
	}
}

// minStream is the number of records from which on it pays to read ahead.
const minStream = 16

// read passes the dispatched records of a queue from a queue offset on to each, until that returns false. A record
// comes with its queue offset, and is nil for a gap.
func (l *Log) read(
	ctx context.Context, q *consumequeue.Queue, from int64, each func(off int64, _ *message.View, gap error) bool,
) error {
	began, source := q.History.Present(), l.options.Records
	low, end, err := q.Bounds(ctx)
	if err != nil {
		return err
	}
	from = max(from, low)
	r := source.Reader(q)
	if end-from >= minStream && source.ReadAhead != nil {
		r = source.Stream(q, end)
	}
	for off := from; off < end; off++ {
		v, err := r.Read(ctx, off)
		switch {
		case off >= began.Rewind(end):
			return nil
		case record.HasLeft(err):
		case err != nil && !IsGap(err):
			return err
		case !each(off, v, err):
			return nil
		}
	}
	return nil
}
