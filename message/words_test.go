package message_test

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"unicode/utf16"

	"pgregory.net/rapid"

	"github.com/warmlog/warmlog/internal/base/javatext"
	"github.com/warmlog/warmlog/message"
)

// These tests compare the code that handles 8 bytes at a time, or skips a search, with the plain definitions.

func TestJavaHashOfAnyBytes(t *testing.T) {
	parts := rapid.OneOf(rapid.StringMatching(`[\x00-\x7f]{1,20}`), rapid.String(),
		rapid.SampledFrom([]string{"\xff", "\xe2\x82", strings.Repeat("\x7f", 16)}))
	rapid.Check(t, func(t *rapid.T) {
		text := []byte(strings.Join(rapid.SliceOf(parts).Draw(t, "parts"), ""))
		want := int32(0)
		for _, unit := range utf16.Encode([]rune(javatext.Decode(text))) {
			want = 31*want + int32(unit)
		}
		if got := message.JavaHash(text); got != want {
			t.Errorf("hash of %q is %d, want %d", text, got, want)
		}
	})
}

func TestSeparatorIsRefusedAtAnyPosition(t *testing.T) {
	for _, filler := range []byte{3, 'a', 0x80, 0x82, 0xFF} {
		for size := 1; size <= 25; size++ {
			for at := range size {
				for _, c := range []byte{0, 1, 2, 3, 0x80, 0x81} {
					keys := bytes.Repeat([]byte{filler}, size)
					keys[at] = c
					m := message.Message{Topic: "orders", Keys: string(keys)}
					if err := m.Validate(false); errors.Is(err, message.ErrInvalid) != (c <= 2) {
						t.Fatalf("keys %q: %v", keys, err)
					}
				}
			}
		}
	}
}

func TestGetFindsTheLastValidPair(t *testing.T) {
	text := rapid.StringMatching(`[ab\x01\x02]{0,16}`)
	name := rapid.StringMatching(`[ab\x01]{0,3}`)
	rapid.Check(t, func(t *rapid.T) {
		properties, name := message.Properties(text.Draw(t, "properties")), name.Draw(t, "name")
		var want []byte
		for n, value := range properties.All() {
			if string(n) == name {
				want = value
			}
		}
		if got := properties.Get(name); !bytes.Equal(got, want) || (got == nil) != (want == nil) {
			t.Errorf("%q of %q is %q, want %q", name, properties, got, want)
		}
	})
}

func TestRecordWithWrongLengthsIsNoMessage(t *testing.T) {
	m := message.Message{Topic: "orders", QueueID: 3, Body: []byte("body"), Tags: "paid"}
	record := message.AppendRecord(nil, &m, m.BornHost, false)
	if v := message.ViewOf(record); !v.Is("orders", 3, 0) {
		t.Fatal("the intact record is not its message")
	}
	body := bytes.Index(record, m.Body)
	topic := body + len(m.Body) + 1
	for _, length := range []int{body - 4, body - 1, topic - 1, topic + len(m.Topic), topic + len(m.Topic) + 1} {
		changed := bytes.Clone(record)
		changed[length]++
		if v := message.ViewOf(changed); v.Is("orders", 3, 0) {
			t.Errorf("the record is accepted with another length at byte %d", length)
		}
	}
}
