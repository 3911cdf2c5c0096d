package dispatch

import (
	"context"
	"fmt"
	"math"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/store/tombstone"
	"github.com/warmlog/warmlog/message"
)

// batch collects entries by queue. Without it, a log with many busy queues would cost an allocation for each record.
type batch struct {
	queues []queueBatch // one for each queue with entries
	count  int          // entries in total
	// observed is the number of flushed entries that count for the observer, which has not been told of them yet.
	observed int

	hasDeletion bool // it must be executed before further records are collected
}

// maxBatch bounds the entries in a batch: consumers see them only after its end.
const maxBatch = 4096

// A batch reuses its buffers: the first largeBuffers of any size, and the others up to maxPooledEntries bytes.
const (
	largeBuffers     = 16
	maxPooledEntries = 4 << 10
)

func (b *batch) isFull() bool { return b.count >= maxBatch || b.hasDeletion }

// queueBatch contains consecutive entries of one queue.
type queueBatch struct {
	queue   *consumequeue.Queue
	end     int64 // queue offset after the last entry
	entries []byte
}

func (b *queueBatch) add(e consumequeue.Entry) {
	b.entries = e.AppendTo(b.entries)
	b.end++
}

// collectRecord collects the entries of one record. After an error it has collected none.
func (d *Dispatcher) collectRecord(v *message.View, pos int64) error {
	if d.foreign.Load() || pos < d.inherited {
		if err := d.collectForeign(v, pos); err != nil {
			return err
		}
	} else if v.Queued() {
		q, err := d.prepareQueue(v.Topic(), v.QueueID(), v.QueueOffset())
		if err != nil {
			return err
		}
		d.collectEntry(q, v.QueueOffset(), d.entryOf(v, pos))
	}
	if tombstone.IsRecord(v) {
		d.collectDeletion(v)
	}
	stored := v.StoreTimestamp()
	if before := d.lastTime.Load(); stored != before { // an atomic store takes as long as a lookup of the queue
		if stored < before {
			d.recordTimeFall(before, stored, pos)
		}
		d.lastTime.Store(stored)
	}
	d.lastOffset = pos
	return nil
}

// collectForeign collects the entries of a record that another store may have numbered. It can be in several queues.
func (d *Dispatcher) collectForeign(v *message.View, pos int64) error {
	d.places = d.appendPlaces(d.places[:0], v, pos)
	d.targets = d.targets[:0]
	for _, p := range d.places {
		q, err := d.prepareQueue(p.Topic, p.QueueID, p.Offset)
		if err != nil {
			return err
		}
		d.targets = append(d.targets, q)
	}
	for i, p := range d.places {
		d.collectEntry(d.targets[i], p.Offset, d.entryOf(v, pos))
	}
	return nil
}

// prepareQueue returns the queue of a record, with a known end.
func (d *Dispatcher) prepareQueue(topic []byte, id int32, off int64) (*consumequeue.Queue, error) {
	if n := len(d.batch.queues); n > 0 { // the records of an append often have one queue
		if q := d.batch.queues[n-1].queue; q.ID() == id && q.Topic() == string(topic) {
			return q, nil
		}
	}
	q := d.findQueue(topic, id)
	if q == nil {
		q = d.EnsureQueue(string(topic), id)
	}
	// Dispatch needs only the end. After retention, Bounds would search the files for the new beginning.
	if _, known := q.Known(); known {
		return q, nil
	}
	if d.wholeLog && off >= 0 { // avoids reading its files
		q.Begin(off)
	}
	if _, _, err := q.Bounds(context.Background()); err != nil {
		return nil, fmt.Errorf("%s/%d: %w", topic, id, err)
	}
	return q, nil
}

// collectEntry adds the entry of a message to the batch.
func (d *Dispatcher) collectEntry(q *consumequeue.Queue, off int64, e consumequeue.Entry) {
	i := int(q.Batch) - 1
	if i < 0 {
		i = len(d.batch.queues)
		if i < cap(d.batch.queues) {
			d.batch.queues = d.batch.queues[:i+1] // reuses the buffer
		} else {
			d.batch.queues = append(d.batch.queues, queueBatch{})
		}
		q.Batch = int32(i + 1)
		known, _ := q.Known()
		d.batch.queues[i].queue = q
		d.batch.queues[i].end = known.Max
	}
	b := &d.batch.queues[i]
	if off != b.end || len(d.unconfirmed) > 0 {
		d.placeEntry(b, off, e)
	} else {
		b.add(e)
	}
	d.batch.count++
}

// flushBatch appends the collected entries to their queues.
//
// Trims come first, and then the changes of topics. Otherwise a reader could apply a limit to messages that follow its
// removal, and skip some. Or it could miss both that limit and the trim that has taken its place.
func (d *Dispatcher) flushBatch() {
	for _, q := range [...]*consumequeue.Queue{d.TrimQueue(), d.TopicQueue()} {
		if q != nil && q.Batch > 0 {
			d.flushEntries(&d.batch.queues[q.Batch-1])
		}
	}
	for i := range d.batch.queues {
		b := &d.batch.queues[i]
		d.flushEntries(b)
		b.queue.Batch = 0
		b.queue = nil
		if i >= largeBuffers && cap(b.entries) > maxPooledEntries {
			b.entries = nil
		}
	}
	d.options.Health.Backlog().Add(int64(d.batch.count))
	if o := d.observer.Load(); o != nil {
		o.Dispatched(d.batch.observed)
	}
	d.batch.queues = d.batch.queues[:0]
	d.batch.count, d.batch.observed, d.batch.hasDeletion = 0, 0, false
}

// flushEntries appends the collected entries of one queue, and wakes its waiters.
func (d *Dispatcher) flushEntries(b *queueBatch) {
	if len(b.entries) == 0 {
		return
	}
	b.queue.Append(b.entries)
	count := len(b.entries) / consumequeue.EntrySize
	d.options.Waiters.Visible(b.queue.Topic(), b.queue.ID(), b.end-int64(count), b.entries)
	if o := d.observer.Load(); o != nil && o.Counts(b.queue.Topic()) {
		d.batch.observed += count
	}
	b.entries = b.entries[:0]
}

// entryOf returns the queue entry of a record.
func (d *Dispatcher) entryOf(v *message.View, pos int64) consumequeue.Entry {
	e := consumequeue.EntryOf(v, pos)
	if levels := d.options.DelayLevels; len(levels) > 0 {
		if due, ok := v.Due(levels); ok {
			e.TagCode = due
		}
	}
	return e
}

const (
	// maxQueueOffset is the highest accepted queue offset. Files are named after the byte offset of an entry.
	maxQueueOffset = 1 << 58
	// noOffset is an impossible queue offset.
	noOffset = math.MinInt64
)

// appendPlaces appends the queues of a record to a slice. An iterator would allocate for each record.
func (d *Dispatcher) appendPlaces(to []message.Place, v *message.View, pos int64) []message.Place {
	// RocketMQ dispatches a record to additional queues only if it is configured to. They count if they exist, or if
	// queue files have to be rebuilt.
	mayCreate := !d.anyQueueFile || !d.options.ReadOnly
	additional := false
	for p := range v.Places() {
		counts := !additional || d.findQueue(p.Topic, p.QueueID) != nil || mayCreate && message.IsLight(string(p.Topic))
		if counts && consumequeue.Valid(p.Topic, p.QueueID) && !d.tombstones.IsDeleted(p.Topic, p.QueueID, pos) {
			if p.Offset < 0 || p.Offset > maxQueueOffset {
				p.Offset = noOffset // the record counts as a message
			}
			to = append(to, p)
		}
		additional = true
	}
	return to
}
