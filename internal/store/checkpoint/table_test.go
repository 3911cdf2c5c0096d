package checkpoint

import (
	"encoding/binary"
	"maps"
	"slices"
	"testing"

	"github.com/cespare/xxhash/v2"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
)

// FuzzQueueTable gives any rows a valid checksum. In an extended table, the last row of each queue must count.
func FuzzQueueTable(f *testing.F) {
	var rows []byte
	for i, end := range []int64{3, 4, removedEnd, 5, 6} {
		q := consumequeue.NewQueue("orders", int32(i%2), &consumequeue.Options{})
		rows = appendRow(rows, q, consumequeue.Bounds{Max: end})
		f.Add(slices.Clone(rows))
		f.Add(slices.Clone(rows[:len(rows)-1]))
	}
	f.Fuzz(func(t *testing.T, rows []byte) {
		plain := append(encodeHead(tableOfAll, 7), rows...)
		all, plainErr := decodeTable(binary.BigEndian.AppendUint64(plain, xxhash.Sum64(plain)))
		head := encodeHead(extendedOfAll, 7)
		hash := xxhash.Sum64(slices.Concat(rows, head))
		extended, err := decodeTable(binary.BigEndian.AppendUint64(append(head, rows...), hash))
		if (err == nil) != (plainErr == nil) {
			t.Fatalf("plain: %v; extended: %v", plainErr, err)
		}
		if err != nil {
			return
		}
		want := map[consumequeue.Named]int64{}
		for rest := all.rows; len(rest) > 0; rest = rest[rowSize(rest):] {
			row := decodeRow(rest)
			want[consumequeue.Named{Topic: string(row.topic), ID: row.id}] = row.bounds.Max
		}
		maps.DeleteFunc(want, func(_ consumequeue.Named, end int64) bool { return end <= 0 })
		if got := extended.Ends(); !maps.Equal(got, want) || extended.Dispatched != 7 || !extended.Complete {
			t.Fatalf("%v, want %v", got, want)
		}
	})
}
