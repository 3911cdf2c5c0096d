package message_test

import (
	"encoding/binary"
	"math"
	"net/netip"
	"testing"

	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/message"
)

// preparedAt is the position of the prepared transaction offset in a record with IPv4 hosts.
const preparedAt = 76

// stored returns a checked view of a message at a physical offset.
func stored(t *testing.T, m message.Message, pos int64, continues bool) message.View {
	t.Helper()
	m.Topic = "orders"
	rec := message.AppendRecord(nil, &m, netip.AddrPort{}, true)
	if continues {
		framing.ContinueBatch(rec, pos)
	}
	message.Stamp(rec, 0, pos, 1, true)
	v, err := message.Decode(rec)
	if err == nil {
		err = v.CheckAt(pos)
	}
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func TestBatchMarkLeavesFieldsAsGiven(t *testing.T) {
	hosts := []netip.AddrPort{{}, netip.MustParseAddrPort("[::1]:80")}
	for i, given := range []int64{0, 1, -1, 1<<55 - 1, -1 << 55} {
		m := message.Message{PreparedTransactionOffset: given, BornHost: hosts[i%2]}
		v := stored(t, m, 4096, true)
		if !v.BatchContinues() || v.PreparedTransactionOffset() != given {
			t.Errorf("offset %d: read %d, mark %v", given, v.PreparedTransactionOffset(), v.BatchContinues())
		}
	}
	for _, given := range []int64{1 << 55, math.MaxInt64, math.MinInt64} {
		v := stored(t, message.Message{PreparedTransactionOffset: given}, 0, false)
		if framing.CanContinueBatch(v.Raw()) {
			t.Errorf("the mark would change the offset %d", given)
		}
	}
}

func TestNoMessageForgesBatchMark(t *testing.T) {
	for _, given := range []int64{0, 77} {
		marked := stored(t, message.Message{PreparedTransactionOffset: given}, 4096, true)
		field := int64(binary.BigEndian.Uint64(marked.Raw()[preparedAt:])) // as a client of RocketMQ decodes it
		v := stored(t, message.Message{PreparedTransactionOffset: field, SysFlag: -1}, 4096, false)
		if v.BatchContinues() || v.PreparedTransactionOffset() != given {
			t.Errorf("a copy of %#x: read %d, mark %v", field, v.PreparedTransactionOffset(), v.BatchContinues())
		}
	}
	for bit := range 64 {
		v := stored(t, message.Message{PreparedTransactionOffset: 1 << bit}, 0, false)
		if v.BatchContinues() || v.PreparedTransactionOffset() != 1<<bit {
			t.Errorf("bit %d: read %d, mark %v", bit, v.PreparedTransactionOffset(), v.BatchContinues())
		}
	}
	moved := stored(t, message.Message{}, 4096, true)
	message.Stamp(moved.Raw(), 0, 8192, 1, true)
	if moved.BatchContinues() {
		t.Error("the mark holds at another physical offset")
	}
}
