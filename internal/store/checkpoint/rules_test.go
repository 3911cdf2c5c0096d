package checkpoint

import (
	"encoding/binary"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/dispatch"
	"github.com/warmlog/warmlog/internal/store/indexer"
	"github.com/warmlog/warmlog/internal/store/segments"
	"github.com/warmlog/warmlog/message"
)

func TestCheckpointIsDueByBytesOrTime(t *testing.T) {
	for name, row := range map[string]struct {
		behind      int64
		since, took time.Duration
		want        bool
	}{
		"nothing new":                 {behind: 0, since: time.Hour},
		"few bytes":                   {behind: 1, since: 9 * time.Second},
		"few bytes for long":          {behind: 1, since: 10 * time.Second, want: true},
		"many bytes":                  {behind: 32 << 20, since: 4 * time.Second, took: time.Second, want: true},
		"many bytes, slow checkpoint": {behind: 32 << 20, since: 3 * time.Second, took: time.Second},
		"too many bytes":              {behind: 256 << 20, took: time.Hour, want: true},
	} {
		if got := isDue(row.behind, row.since, row.took); got != row.want {
			t.Errorf("%s: due is %v", name, got)
		}
	}
}

func TestIndexIsDueByItsShareOrByBytes(t *testing.T) {
	const synced, table = 1 << 30, 20_000_000
	for name, row := range map[string]struct {
		behind, cost int64
		due, overdue bool
	}{
		"no keys":                   {behind: 1, due: true},
		"no keys in many bytes":     {behind: 1 << 30, due: true},
		"few keys":                  {behind: 1 << 20, cost: 8 << 10, due: true},
		"many keys":                 {behind: 200 << 20, cost: table},
		"many keys in many bytes":   {behind: 12 * table, cost: table, due: true},
		"large table":               {behind: 256<<20 - 1, cost: 5 * table},
		"large table, at the limit": {behind: 256 << 20, cost: 5 * table, due: true, overdue: true},
	} {
		at, backlog := synced+row.behind, indexer.Backlog{Synced: synced, Cost: row.cost}
		due, overdue := isIndexDue(at, backlog), isIndexOverdue(at, backlog)
		if due != row.due || overdue != row.overdue {
			t.Errorf("%s: due is %v, overdue is %v", name, due, overdue)
		}
	}
}

func TestCheckpointOfRocketMQFollowsTheLastRecord(t *testing.T) {
	at := func(offset, storeTime int64) layout.Checkpoint {
		return layout.Checkpoint{
			PhysicTime: storeTime, LogicsTime: storeTime, IndexTime: 7, LogicsOffset: offset, ConfirmOffset: offset,
		}
	}
	previous := at(500, 1000)
	previous.MasterFlushed = 1
	for name, row := range map[string]struct {
		position dispatch.Position
		want     layout.Checkpoint
	}{
		"new record": {
			dispatch.Position{Offset: 900, Last: segments.LastRecord{Offset: 800, StoreTime: 2000}}, at(800, 2000),
		},
		"no record in this run": {dispatch.Position{Offset: 600}, at(500, 1000)},
		"all records truncated": {dispatch.Position{Offset: 500}, at(0, 0)},
	} {
		if got := advanceCheckpoint(previous, row.position, 7); got != row.want {
			t.Errorf("%s: %+v, want %+v", name, got, row.want)
		}
	}
}

func TestDamagedTableIsRefused(t *testing.T) {
	var queues consumequeue.Table
	queues.Ensure("orders", 1, func() *consumequeue.Queue {
		return consumequeue.NewQueue("orders", 1, &consumequeue.Options{})
	}).SetBounds(consumequeue.Bounds{Min: 2, Max: 5, LogMin: 4096})
	b := encodeTable(8192, &queues, false)
	table, err := decodeTable(b)
	if err != nil || table.Complete || decodeRow(table.rows).bounds.LogMin != 4096 {
		t.Fatalf("the intact table: %+v, %v", table, err)
	}
	for i := range b {
		flipped := slices.Clone(b)
		flipped[i] ^= 1
		if _, err := decodeTable(flipped); !errors.Is(err, message.ErrCorrupt) {
			t.Errorf("byte %d changed: %v", i, err)
		}
		if _, err := decodeTable(b[:i]); !errors.Is(err, message.ErrCorrupt) {
			t.Errorf("the first %d bytes: %v", i, err)
		}
	}
	for n := tableHeadSize + 1; n < len(b)-tableHashSize; n++ {
		sealed := binary.BigEndian.AppendUint64(slices.Clone(b[:n]), xxhash.Sum64(b[:n]))
		if _, err := decodeTable(sealed); err == nil {
			t.Errorf("a row that ends at byte %d is accepted", n)
		}
	}
}
