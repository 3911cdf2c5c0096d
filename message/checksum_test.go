package message_test

import (
	"net/netip"
	"testing"

	"github.com/warmlog/warmlog/message"
)

// A producer must not be able to store a record that slaves refuse, and that recovery treats as corrupt.
func TestPropertyThatResemblesChecksum(t *testing.T) {
	for _, p := range []message.Property{
		{Name: "MY_CRC32#", Value: "0123456789"},
		{Name: "BODY_CRC32C", Value: "0123456789"},
		{Name: "X__CRC32#", Value: "0123456789"},
		{Name: "note", Value: "__CRC32#=0123456789"},
	} {
		for _, withCRC := range []bool{false, true} {
			m := &message.Message{Topic: "orders", Properties: []message.Property{p}}
			if err := m.Validate(withCRC); err != nil {
				t.Fatal(err)
			}
			record := message.AppendRecord(nil, m, netip.AddrPort{}, withCRC)
			message.Stamp(record, 1, 2, 3, withCRC)
			v, err := message.Decode(record)
			if err != nil {
				t.Fatal(err)
			}
			if err := v.Check(); err != nil || string(v.Property(p.Name)) != p.Value {
				t.Errorf("properties %q: %v", v.Properties(), err)
			}
		}
	}
}

func BenchmarkAppendRecord(b *testing.B) {
	m := &message.Message{Topic: "orders", Tags: "created", Keys: "order-0123456789", Body: make([]byte, 128)}
	var record []byte
	for b.Loop() {
		record = message.AppendRecord(record[:0], m, netip.AddrPort{}, false)
	}
}
