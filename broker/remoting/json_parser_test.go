package remoting

import (
	"cmp"
	"encoding/json"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/allocs"
)

// javaSend is the header of a send of the Java client.
const javaSend = `{"code":310,"extFields":{"a":"producers","b":"orders","c":"TBW102","d":"4","e":"3","f":"0",` +
	`"g":"1798443600000","h":"0","i":"KEYS\u0001order-123456\u0002UNIQ_KEY\u00017F00000100002A9F0000000000000001` +
	`\u0002WAIT\u0001true\u0002TAGS\u0001paid","j":"0","k":"false","m":"false","n":"broker-a"},"flag":0,` +
	`"language":"JAVA","opaque":123456,"serializeTypeCurrentRPC":"JSON","version":479}`

// clientHeaders are headers of the kinds that clients write.
var clientHeaders = []string{
	javaSend,
	`{"code":10,"extFields":{"queueId":3,"bornTimestamp":1798443600000,"batch":false,"flag":-1,"unit":true}}` + "\n",
	`{"code":310,"extFields":{"i":"TAGS\u0001订单\u0002KEYS\u0001\"a\\b\/\b\f\n\r\t\u00E9\u4e2d😀"},"opaque":-2147483648}`,
	`{ "code" : 0 , "remark" : "a\nb" , "extFields" : { } , "opaque" : 2147483647 }`,
	`{"extFields":{"i":"` + strings.Repeat(`name\u0001value\u0002`, 200) + `"}}`,
	`{"extFields":{"a":"1","":"","a":"2"}}`,
	`{}`,
}

func TestHeadersOfClientsDoNotNeedTheGeneralDecoder(t *testing.T) {
	for _, header := range clientHeaders {
		if err := parseHeader([]byte(header), new(Command)); err != nil {
			t.Errorf("%.100s: %v", header, err)
		}
	}
}

func TestRepeatedFieldsAreNotAllocatedAgain(t *testing.T) {
	headers := [][]byte{[]byte(javaSend), []byte(strings.Replace(javaSend, "order-123456", "order-123457", 1))}
	var c Command
	allocations := allocs.PerCall(t, func() {
		slices.Reverse(headers)
		if err := decodeJSON(headers[0], &c); err != nil {
			t.Fatal(err)
		}
	}).Objects
	if allocations != 1 {
		t.Errorf("%v allocations, want one for the properties", allocations)
	}
}

// FuzzParseHeader checks that headerParser accepts only what encoding/json accepts, with the same result, whatever
// header the command had before.
func FuzzParseHeader(f *testing.F) {
	unusual := []string{
		`{"code":01}`, `{"code":-0}`, `{"code":-}`, `{"code":1e2}`, `{"code":2147483648}`, `{"code":1,}`, `{"Code":1}`,
		`{"code":1}x`, `{"code":null}`, `{"remark":"\ud83d\ude00"}`, `{"remark":"\ud83d"}`, `{"remark":"\u00g0"}`,
		`{"remark":"\x"}`, `{"remark":"\`, "{\"remark\":\"\xff\"}", "{\"remark\":\"\x01\"}", `{"extFields":null}`,
		`{"extFields":{"a":1.5,"b":truer}}`, `{"extFields":{"a":"1","a":null}}`, `{"extFields":{"\u0061":"1"}}`,
		`{"extFields":{"a":"1"},"extFields":{"b":"2"}}`, `{"language":"G\u004f"}`, `{"extFields":{"a":"\u0000"}}`,
	}
	for _, header := range slices.Concat(clientHeaders, unusual) {
		f.Add([]byte(javaSend), []byte(header))
	}
	f.Fuzz(func(t *testing.T, previous, header []byte) {
		var got, want Command
		_ = parseHeader(previous, &got) // leaves its fields behind, even after an error
		err := parseHeader(header, &got)
		if errors.Is(err, errNotPlain) || errors.Is(err, errManyFields) && len(got.Fields) == maxFields {
			return
		}
		if err := cmp.Or(err, unmarshalHeader(header, &want)); err != nil {
			t.Fatal(err)
		}
		for _, c := range []*Command{&got, &want} {
			c.Fields = slices.SortedFunc(slices.Values(c.Fields), func(a, b Field) int {
				return strings.Compare(a.Name, b.Name)
			})
		}
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("got %+v, encoding/json has %+v", got, want)
		}
	})
}

// FuzzAppendString checks that a string is encoded to the same value as by encoding/json.
func FuzzAppendString(f *testing.F) {
	for _, s := range []string{"", "plain", "a\x01b\x02", "\x00\x07\b\n", "\x01\"\\", "\x01é\xff<"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		var got string
		if err := json.Unmarshal(appendString([]byte(" "), s), &got); err != nil || got != string([]rune(s)) {
			t.Fatalf("%q became %q: %v", s, got, err)
		}
	})
}

func BenchmarkDecode(b *testing.B) {
	headers := [][]byte{[]byte(javaSend), []byte(strings.Replace(javaSend, "order-123456", "order-123457", 1))}
	run := func(name string, decode func([]byte, *Command) error) {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			var c Command
			for b.Loop() {
				slices.Reverse(headers)
				if err := decode(headers[0], &c); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
	run("headerParser", parseHeader)
	run("encoding-json", unmarshalHeader)
}
