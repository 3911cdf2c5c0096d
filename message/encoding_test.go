package message_test

import (
	"bytes"
	"net/netip"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/warmlog/warmlog/message"
)

func TestEachByteAtEachPlaceOfATopic(t *testing.T) {
	for length := 1; length <= 25; length++ {
		for at := range length {
			for b := range 256 {
				name := bytes.Repeat([]byte{'.'}, length)
				name[0], name[at] = 'a', byte(b)
				topic := string(name)
				want := utf8.Valid(name) && !strings.ContainsAny(topic, "/\x00") && topic != "." && topic != ".."
				if err := (&message.Message{Topic: topic}).Validate(false); want != (err == nil) {
					t.Fatalf("%q: %v", topic, err)
				}
			}
		}
	}
}

func TestRecordHasNoBytesOfAUsedBuffer(t *testing.T) {
	hosts := []netip.AddrPort{{}, netip.MustParseAddrPort("10.0.0.1:80"), netip.MustParseAddrPort("[::1]:81")}
	for _, born := range hosts {
		for _, store := range hosts {
			m := &message.Message{Topic: "orders", Body: []byte("body"), Tags: "paid", BornHost: born}
			want := message.AppendRecord([]byte{0xFF}, m, store, true)
			used := bytes.Repeat([]byte{0xFF}, 512)
			if got := message.AppendRecord(used[:1], m, store, true); !bytes.Equal(got, want) {
				t.Errorf("born at %v, stored at %v:\n%x, want\n%x", born, store, got, want)
			}
		}
	}
}
