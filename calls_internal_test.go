package warmlog

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/files/headers"
	"github.com/warmlog/warmlog/message"
)

// A node refuses an oversized call by that size, and the store does not measure the record again.
func TestRecordSizeIsExact(t *testing.T) {
	v4, v6 := netip.MustParseAddrPort("10.0.0.1:1"), netip.MustParseAddrPort("[::1]:1")
	copied := []message.Property{
		{Name: "a", Value: "b"}, {Name: "empty"}, {Name: message.PropCRC, Value: "1"},
		{Name: framing.PropCall, Value: "1.2"}, {Name: headers.Property, Value: "old"},
	}
	for name, m := range map[string]message.Message{
		"plain":      {Topic: "t", Body: []byte("body")},
		"long topic": {Topic: strings.Repeat("t", framing.MaxTopicV1+1), BornHost: v6},
		"fields":     {Topic: "t", Keys: "a b", Tags: "tag", UniqueKey: "key", BornHost: v4},
		"properties": {Topic: "t", Properties: copied},
		"headers":    {Topic: "t", Properties: copied, Headers: []message.Header{{Name: "h", Value: []byte{0, 1}}}},
	} {
		for _, host := range []netip.AddrPort{v4, v6} {
			s, given := &Store{}, m
			if s.options.StoreHost = host; !m.BornHost.IsValid() {
				given.BornHost = host
			}
			for _, withCRC := range []bool{false, true} {
				want := len(message.AppendRecord(nil, &given, host, withCRC))
				if got := s.recordSize(&m, withCRC); got != want {
					t.Errorf("%s at %v: the size is %d, want %d", name, host, got, want)
				}
			}
		}
	}
}
