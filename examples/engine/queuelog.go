package main

import (
	"context"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/consumequeue"
)

// queueLog is the [consumequeue.Log] of a commit log. With it, a queue checks its entries and rebuilds wrong ones.
type queueLog struct{ log *commitlog.Log }

func (l queueLog) Min() int64 { return l.log.Min() }

// Dispatched is the end of the log, because each append adds its entry before anything else uses the queue.
func (l queueLog) Dispatched() int64 { return l.log.Max() }

func (l queueLog) Holds(topic string, id int32, off int64, e consumequeue.Entry) bool {
	record, _, err := l.log.ReadRecord(e.Offset, e.Size, nil)
	return err == nil && record.Is(topic, id, off)
}

func (l queueLog) Scan(
	_ context.Context, topic string, id int32, from, to int64, found func(off int64, e consumequeue.Entry) error,
) error {
	scan := l.log.Scan(from, to, true)
	defer scan.Close()
	for scan.Next() {
		if record := scan.View(); string(record.Topic()) == topic && record.QueueID() == id {
			if err := found(record.QueueOffset(), consumequeue.EntryOf(record, scan.Pos())); err != nil {
				return err
			}
		}
	}
	return scan.Err()
}
