package checkpoint

import "github.com/warmlog/warmlog/consumequeue"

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
