package readahead

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/message"
)

func TestIntactAgreesWithTheSingleChecks(t *testing.T) {
	const queue, off, pos = 3, 7, 4096
	v6 := netip.MustParseAddrPort("[2001:db8::1]:10911")
	for _, m := range []*message.Message{
		{Topic: "orders", Body: []byte("a body")},
		{Topic: "orders", Tags: "created", BornHost: v6},
		{Topic: strings.Repeat("t", framing.MaxTopicV1+1), Body: make([]byte, 100), Keys: "key"},
	} {
		m.QueueID = queue
		check := func(record []byte) bool {
			v, err := message.Decode(record)
			want := err == nil && int(v.Size()) == len(record) && v.CheckAt(pos) == nil && v.Whole() &&
				v.Is(m.Topic, queue, off)
			if got := IsIntact(record, pos, Name{Topic: m.Topic, QueueID: queue}, off); got != want {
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
