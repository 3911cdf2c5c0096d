package dispatch

import (
	"context"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/store/indexer"
	"github.com/warmlog/warmlog/internal/store/segments"
	"github.com/warmlog/warmlog/message"
)

// openBatch is a batch of the log of which a step has collected some records, but not the last one.
type openBatch struct {
	isOpen bool
	start  int64               // physical offset of its first record
	before segments.LastRecord // the record before that
}

// trackBatch updates the open batch for a record. It is called before the record is collected.
func (d *Dispatcher) trackBatch(v *message.View, pos int64) (continues bool) {
	continues = v.BatchContinues()
	if continues && !d.open.isOpen {
		before := segments.LastRecord{Offset: d.lastOffset, StoreTime: d.lastTime.Load()}
		d.open = openBatch{isOpen: true, start: pos, before: before}
	}
	return continues
}

// forgetOpenBatch removes the collected entries of the open batch after an error, and returns its beginning. The next
// step collects all of it again.
func (d *Dispatcher) forgetOpenBatch() int64 {
	start := d.open.start
	for i := range d.batch.queues {
		b := &d.batch.queues[i]
		for len(b.entries) > 0 {
			last := len(b.entries) - consumequeue.EntrySize
			if consumequeue.Decode(b.entries[last:]).Offset < start {
				break
			}
			b.entries = b.entries[:last]
			b.end--
			d.batch.count--
		}
	}
	for q, waiting := range d.unconfirmed {
		if waiting.entry.Offset >= start {
			delete(d.unconfirmed, q)
		}
	}
	d.setLastRecord(d.open.before)
	return start
}

// TruncateHidden is Truncate for records that were never visible, and so are in no queue.
func (d *Dispatcher) TruncateHidden(ctx context.Context, off int64, cutLog func() error) error {
	return d.whileStopped(func(index indexer.Exclusive) error {
		if err := d.appender.Truncate(ctx, off, cutLog); err != nil {
			return err
		}
		d.options.Truncated(off)
		d.tombstones.Abandon(off)
		d.limitPending(off)
		return index.Truncate(off) // another engine may have indexed them
	})
}
