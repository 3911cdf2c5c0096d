package message_test

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/base/intact"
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

func TestIntactAgreesWithTheSingleChecks(t *testing.T) {
	const queue, off, pos = 3, 7, 4096
	v6 := netip.MustParseAddrPort("[2001:db8::1]:10911")
	for _, m := range []*message.Message{
		{Topic: "orders", Body: []byte("a body")},
		{Topic: "orders", Tags: "created", BornHost: v6},
		{Topic: strings.Repeat("t", message.MaxTopicV1+1), Body: make([]byte, 100), Keys: "key"},
	} {
		m.QueueID = queue
		check := func(record []byte) bool {
			v, err := message.Decode(record)
			want := err == nil && int(v.Size()) == len(record) && v.CheckAt(pos) == nil && v.Whole() &&
				v.Is(m.Topic, queue, off)
			if got := intact.Record(record, pos, m.Topic, queue, off); got != want {
				t.Fatalf("%v for the record %x", got, record)
			}
			return want
		}
		for _, withCRC := range []bool{false, true} {
			record := message.AppendRecord(nil, m, m.BornHost, withCRC)
			message.Stamp(record, off, pos, 1, withCRC)
			if !check(record) {
				t.Fatalf("the record %x is not intact", record)
			}
			for i := range record {
				check(record[:i:i])
				for range 256 { // back to the first value
					record[i]++
					check(record)
				}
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
