package checkpoint

import (
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/store/dispatch"
)

// Ends returns the offset after the last message of each queue that has had one since its last deletion.
func (t *Table) Ends() map[consumequeue.Named]int64 {
	ends := map[consumequeue.Named]int64{}
	for rest := t.rows; len(rest) > 0; rest = rest[rowSize(rest):] {
		if row := decodeRow(rest); row.bounds.Max > 0 {
			ends[consumequeue.Named{Topic: string(row.topic), ID: row.id}] = row.bounds.Max
		}
	}
	return ends
}

// Saved returns the table for a replay that begins before its position.
func (t *Table) Saved() *dispatch.SavedQueues {
	bounds := func(yield func(consumequeue.Named, consumequeue.Bounds) bool) {
		for rest := t.rows; len(rest) > 0; rest = rest[rowSize(rest):] {
			if row := decodeRow(rest); !yield(consumequeue.Named{Topic: string(row.topic), ID: row.id}, row.bounds) {
				return
			}
		}
	}
	return &dispatch.SavedQueues{Dispatched: t.Dispatched, Complete: t.Complete, Bounds: bounds}
}
