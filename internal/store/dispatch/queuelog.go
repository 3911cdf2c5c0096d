package dispatch

import (
	"context"
	"log/slog"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
)

// queueLog implements [consumequeue.Log].
type queueLog struct{ d *Dispatcher }

func (l queueLog) Min() int64        { return l.d.log.Min() }
func (l queueLog) Dispatched() int64 { return l.d.offset.Load() }

func (l queueLog) Holds(topic string, id int32, off int64, e consumequeue.Entry) bool {
	v, _, err := l.d.log.ReadRecord(e.Offset, e.Size, nil)
	return err == nil && v.Is(topic, id, off) && !l.d.tombstones.IsDeleted([]byte(topic), id, e.Offset)
}

func (l queueLog) Scan(
	ctx context.Context, topic string, id int32, from, to int64, found func(int64, consumequeue.Entry) error,
) error {
	d := l.d
	from = max(from, d.log.Min())
	if from >= to {
		return nil
	}
	d.options.Corrupt.Lines.Log(d.options.Logger, slog.LevelInfo, "reading the log for a queue",
		"topic", topic, "queue", id, "from", from, "to", to)
	name := []byte(topic)
	unlessDeleted := func(off int64, e consumequeue.Entry) error {
		if d.tombstones.IsDeleted(name, id, e.Offset) {
			return nil
		}
		return found(off, e)
	}
	return d.scans.Scan(ctx, consumequeue.Named{Topic: topic, ID: id}, from, to, unlessDeleted)
}

// SweepScans releases the findings of scans for queues, if none has used them for some minutes.
func (d *Dispatcher) SweepScans() { d.scans.Sweep() }
