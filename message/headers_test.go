package message_test

import (
	"errors"
	"net/netip"
	"reflect"
	"slices"
	"sort"
	"strings"
	"testing"
	"unicode"

	"github.com/warmlog/warmlog/internal/testing/allocs"
	"github.com/warmlog/warmlog/message"
	"pgregory.net/rapid"
)

const headersProperty = "__HEADERS#"

func viewOf(t rapid.TB, m *message.Message, withCRC bool) *message.View {
	t.Helper()
	if err := m.Validate(withCRC); err != nil {
		t.Fatal(err)
	}
	record := message.AppendRecord(nil, m, netip.AddrPort{}, withCRC)
	message.Stamp(record, 0, 0, 0, withCRC)
	v, err := message.Decode(record)
	if err == nil {
		err = v.Check()
	}
	if err != nil {
		t.Fatal(err)
	}
	return &v
}

func wantHeaders(t rapid.TB, v *message.View, want []message.Header) {
	t.Helper()
	if got := v.CloneHeaders(); !reflect.DeepEqual(got, want) {
		t.Fatalf("got  %#v\nwant %#v", got, want)
	}
}

func withProperty(value string) *message.Message {
	return &message.Message{Topic: "t", Properties: []message.Property{{Name: headersProperty, Value: value}}}
}

func TestStoredFormOfHeaders(t *testing.T) {
	all := []message.Header{
		{Name: "trace", Value: []byte(" größe;1:a ")}, {Name: "id", Value: []byte{0, 1, 2, 0xff}},
		{Name: "id", Value: []byte{}}, {Name: "", Value: nil}, {Name: "\n", Value: nil},
	}
	const stored = "5:trace13: größe;1:a ;2:id6#AAEC/w;2:id0:;0:;2#Cg;"
	v := viewOf(t, &message.Message{Topic: "t", Headers: all}, false)
	if got := string(v.Properties()); got != headersProperty+"\x01"+stored+"\x02" {
		t.Errorf("properties %q", got)
	}
	wantHeaders(t, viewOf(t, withProperty(stored), false), all)
}

func TestAnyHeadersSurviveACopyInJava(t *testing.T) {
	special := []string{"KEYS", "TAGS", "UNIQ_KEY", "DELAY", message.PropCRC, headersProperty, "\x02TAGS\x01x"}
	binary := rapid.Map(rapid.SliceOf(rapid.Byte()), func(b []byte) string { return string(b) })
	field := rapid.OneOf(rapid.String(), binary, rapid.SampledFrom(special))
	header := rapid.Custom(func(t *rapid.T) message.Header {
		h := message.Header{Name: field.Draw(t, "name")}
		if rapid.Bool().Draw(t, "has a value") {
			h.Value = []byte(field.Draw(t, "value"))
		}
		return h
	})
	rapid.Check(t, func(t *rapid.T) {
		all := rapid.SliceOfN(header, 1, 8).Draw(t, "headers")
		v := viewOf(t, &message.Message{Topic: "t", Headers: all}, rapid.Bool().Draw(t, "withCRC"))
		wantHeaders(t, v, all)

		inJava := v.Properties().Map()
		delete(inJava, message.PropCRC)
		if len(inJava) != 1 || strings.ContainsFunc(inJava[headersProperty], unicode.IsControl) {
			t.Fatalf("properties %q", inJava)
		}
		wantHeaders(t, viewOf(t, withProperty(strings.TrimSpace(inJava[headersProperty])), false), all)
	})
}

func TestOnlyPrintableBytesAreStoredAsText(t *testing.T) {
	for c := range 256 {
		for at := range 9 {
			value := []byte("~ ~ ~ ~ ~")
			value[at] = byte(c)
			v := viewOf(t, &message.Message{Topic: "t", Headers: []message.Header{{Value: value}}}, false)
			stored := string(v.Property(headersProperty))
			if isText := strings.HasPrefix(stored, "0:9:"); isText != (c >= ' ' && c <= '~') {
				t.Fatalf("%q is stored as %q", value, stored)
			}
		}
	}
}

func TestHeadersReplaceThoseOfCopiedProperties(t *testing.T) {
	large := make([]byte, 20_000) // twice would exceed the limit
	m := &message.Message{Topic: "t", Headers: []message.Header{{Name: "old", Value: large}}}
	m = withProperty(string(viewOf(t, m, false).Property(headersProperty)))
	m.Headers = []message.Header{{Name: "new", Value: large}}
	wantHeaders(t, viewOf(t, m, false), m.Headers)
}

func TestHeadersCanFillTheLimitOfProperties(t *testing.T) {
	for _, filler := range []byte{'x', 0} {
		for _, withCRC := range []bool{false, true} {
			value := slices.Repeat([]byte{filler}, message.MaxProperties)
			m := &message.Message{Topic: "t", Tags: "tag", Headers: []message.Header{{Name: "large", Value: value}}}
			err := m.Validate(withCRC)
			if !errors.Is(err, message.ErrInvalid) || !strings.Contains(err.Error(), "headers take") {
				t.Fatalf("too large: %v", err)
			}
			tooLarge := sort.Search(len(value), func(n int) bool {
				m.Headers[0].Value = value[:n]
				return m.Validate(withCRC) != nil
			})
			m.Headers[0].Value = value[:tooLarge-1]
			v := viewOf(t, m, withCRC)
			wantHeaders(t, v, m.Headers)
			if free := message.MaxProperties - len(v.Properties()); free > 1 { // base64 can grow by 2 bytes
				t.Errorf("%d bytes of %q are refused, although %d more fit", tooLarge, filler, free)
			}
		}
	}
}

func TestHeadersAreWrittenAndReadWithoutAnAllocation(t *testing.T) {
	m := &message.Message{Topic: "t", Headers: []message.Header{
		{Name: strings.Repeat("n", 100), Value: []byte("text")}, {Name: "\x00", Value: make([]byte, 20_000)},
	}}
	record, read := make([]byte, 0, 2*message.MaxProperties), 0
	allocations := allocs.PerCall(t, func() {
		if err := m.Validate(false); err != nil {
			t.Fatal(err)
		}
		v := message.ViewOf(message.AppendRecord(record, m, netip.AddrPort{}, false))
		read = 0
		for name, value := range v.Headers() {
			read += len(name) + len(value)
		}
	}).Objects
	if allocations != 0 || read != 20_105 {
		t.Errorf("%v allocations for %d bytes", allocations, read)
	}
}

func TestLoopsOverHeadersCanNestAndEndEarly(t *testing.T) {
	all := []message.Header{{Name: "a", Value: []byte{1}}, {Name: "b"}}
	outer := viewOf(t, &message.Message{Topic: "t", Headers: all}, false)
	inner := []message.Header{{Name: "c", Value: []byte{2}}}
	for name, value := range outer.Headers() {
		wantHeaders(t, viewOf(t, &message.Message{Topic: "t", Headers: inner}, false), inner)
		if string(name) != "a" || string(value) != "\x01" {
			t.Errorf("the outer header is %q=%q", name, value)
		}
		break
	}
}

var malformedHeaders = []string{
	";", "a", "1", "1:", "1:a", "1:a1", "1:a1:b", ":a;", "1:a2:b;", "1:a1:b1:c;", "1?a;", "-1:a;", "1#A;", "2#!!;",
	"1:a2#A=;", "99999999999999999999999999:a;", "18446744073709551617:a;",
}

func TestHeadersEndAtAMalformedOne(t *testing.T) {
	for _, malformed := range malformedHeaders {
		v := viewOf(t, withProperty("1:a1:b;"+malformed), false)
		wantHeaders(t, v, []message.Header{{Name: "a", Value: []byte("b")}})
	}
}

// FuzzHeaders reads any property of a client. The headers that it finds can be stored again.
func FuzzHeaders(f *testing.F) {
	for _, seed := range append(malformedHeaders, "2:id3#AAE;4:none;0:0:;", "1:\xff;3#\nAA;") {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, property string) {
		property = property[:min(len(property), message.MaxProperties/2)]
		v := message.ViewOf(message.AppendRecord(nil, withProperty(property), netip.AddrPort{}, false))
		found := v.CloneHeaders()
		wantHeaders(t, viewOf(t, &message.Message{Topic: "t", Headers: found}, false), found)
	})
}
