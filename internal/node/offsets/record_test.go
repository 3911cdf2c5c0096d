package offsets

import (
	"errors"
	"fmt"
	"math"
	"net/netip"
	"reflect"
	"testing"

	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/message"
)

// stored returns a record as the log has it at a physical offset.
func stored(m *message.Message, physical int64) *message.View {
	m.BornHost = netip.MustParseAddrPort("127.0.0.1:1")
	data := message.AppendRecord(nil, m, m.BornHost, false)
	message.Stamp(data, 0, physical, 1, false)
	return new(message.ViewOf(data))
}

func TestRecordsHaveAllChanges(t *testing.T) {
	changes := positions.Changes{Deletions: []positions.Deletion{{Topic: "gone", Stamp: 7}, {Group: "\xff", Stamp: 8}}}
	for i := range int32(2000) {
		changes.Entries = append(changes.Entries, positions.Entry{
			Key:    Position{Topic: "a@b", Group: fmt.Sprint("group", i), Queue: math.MaxInt32 - i},
			Offset: math.MaxInt64, Epoch: -1, Stamp: 1 << 41, Move: positions.Move(i % 3), Generation: 5, Results: 900,
		})
	}
	var got positions.Changes
	records := recordsOf(changes)
	for _, m := range records {
		part, err := decodeRecord(stored(m, 1000))
		must(t, err)
		got.Entries, got.Deletions = append(got.Entries, part.Entries...), append(got.Deletions, part.Deletions...)
	}
	if len(records) < 2 || !reflect.DeepEqual(got, changes) {
		t.Errorf("%d records have %d entries and the deletions %v", len(records), len(got.Entries), got.Deletions)
	}

	v := stored(recordOfResults(&changes.Entries[0]), 1000)
	if got, err := decodeRecord(v); err != nil || got.Entries[0].Results != 1000+int64(v.Size()) {
		t.Errorf("the record of results has %+v: %v", got, err)
	}
}

// FuzzCommitRecord checks that a body is refused as a whole, or has only valid changes that can be written again.
func FuzzCommitRecord(f *testing.F) {
	whole := recordOfResults(&positions.Entry{Key: billing, Offset: 7}).Body
	for length := range len(whole) + 1 {
		f.Add(whole[:length])
	}
	f.Add([]byte{recordVersion, byte(entryItem), 0xfe, 0xff, 0xff, 0xff, 0x0f})
	f.Fuzz(func(t *testing.T, body []byte) {
		m := newRecord()
		m.Body = body
		changes, err := decodeRecord(stored(m, 1000))
		if err != nil && (!errors.Is(err, errMalformed) || !changes.IsEmpty()) {
			t.Fatalf("%+v beside the error %v", changes, err)
		}
		for _, e := range changes.Entries {
			again, err := decodeRecord(stored(recordsOf(positions.Changes{Entries: []positions.Entry{e}})[0], 1<<40))
			if e.Queue < 0 || e.Offset < 0 || err != nil || again.Entries[0] != e {
				t.Fatalf("%+v is written as %+v: %v", e, again, err)
			}
		}
	})
}
