package remoting

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"reflect"
	"testing"
	"testing/iotest"

	"pgregory.net/rapid"
)

// golden is a GET_MAX_OFFSET request, encoded by RocketMQ's own classes.
const golden = "0000004601000042001e00000000000007000000000000" + "00000000002d000771756575654964000000013100" +
	"09636f6d6d697474656400000004747275650005746f7069630000000154"

func TestGoldenFrame(t *testing.T) {
	b, err := hex.DecodeString(golden)
	if err != nil {
		t.Fatal(err)
	}
	var c Command
	if err := Decode(b[4:], &c); err != nil {
		t.Fatal(err)
	}
	want := Command{Code: 30, Opaque: 7, Fields: Fields{{"queueId", "1"}, {"committed", "true"}, {"topic", "T"}}, Encoding: Binary, Body: []byte{}}
	if !reflect.DeepEqual(c, want) {
		t.Errorf("%+v", c)
	}
	if again := Append(nil, &c); !bytes.Equal(again, b) {
		t.Errorf("%x\n%x", again, b)
	}
	text := `{"code":30,"extFields":{"queueId":"1","committed":"true","topic":"T"},"flag":0,"language":"JAVA","opaque":7,"serializeTypeCurrentRPC":"JSON","version":0}`
	if err := decodeJSON([]byte(text), &c); err != nil {
		t.Fatal(err)
	}
	if want.Encoding = JSON; c.Code != 30 || c.Language != Java || !reflect.DeepEqual(c.Fields, want.Fields) {
		t.Errorf("%+v", c)
	}
	if again := string(appendJSON(nil, &c)); again != text {
		t.Error(again)
	}
}

// If a field occurs twice, the last value counts, in both encodings.
func TestRepeatedField(t *testing.T) {
	for encoding := range Encoding(2) {
		var c Command
		if err := Decode(Append(nil, &Command{Encoding: encoding, Fields: Fields{{"a", "1"}, {"b", "2"}, {"a", "3"}}})[4:], &c); err != nil {
			t.Fatal(err)
		}
		if v, _ := c.Fields.Get("a"); v != "3" || len(c.Fields) != 2 {
			t.Errorf("encoding %d: %v", encoding, c.Fields)
		}
	}
}

func command(t *rapid.T) Command {
	return Command{
		Code: rapid.Int32().Draw(t, "code"), Language: Language(rapid.IntRange(0, 13).Draw(t, "language")),
		Version: rapid.Int32Range(0, 1000).Draw(t, "version"), Opaque: rapid.Int32().Draw(t, "opaque"), Flag: rapid.Int32Range(0, 3).Draw(t, "flag"),
		Remark: rapid.String().Draw(t, "remark"), Encoding: Encoding(rapid.IntRange(0, 1).Draw(t, "encoding")),
		Fields: rapid.SliceOfNDistinct(rapid.Custom(func(t *rapid.T) Field {
			return Field{rapid.String().Draw(t, "name"), rapid.String().Draw(t, "value")}
		}), 0, 5, func(f Field) string { return f.Name }).Draw(t, "fields"),
		Body: rapid.SliceOf(rapid.Byte()).Draw(t, "body"),
	}
}

// Commands are decoded as they were encoded, also if their bytes arrive one by one.
func TestFrameRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		all := rapid.SliceOfN(rapid.Custom(command), 1, 5).Draw(t, "commands")
		var b []byte
		for i := range all {
			b = Append(b, &all[i])
		}
		r := reader{r: iotest.OneByteReader(bytes.NewReader(b)), max: 1 << 20, addMemory: func(int) error { return nil }}
		if rapid.Bool().Draw(t, "whole") {
			r.r = bytes.NewReader(b)
		}
		for i := range all {
			frame, err := r.next()
			if err != nil {
				t.Fatal(err)
			}
			var c Command
			if err := Decode(frame, &c); err != nil {
				t.Fatal(err)
			}
			want := all[i]
			if !want.canBinary() {
				want.Encoding = JSON
			}
			got, _ := json.Marshal(sorted(c))
			if is, _ := json.Marshal(sorted(want)); !bytes.Equal(got, is) {
				t.Fatalf("%s\n%s", got, is)
			}
		}
	})
}

// sorted returns the command with its fields as a map, for a comparison that ignores their order.
func sorted(c Command) any {
	fields := map[string]string{}
	for _, f := range c.Fields {
		fields[f.Name] = f.Value
	}
	c.Fields = nil
	if len(c.Body) == 0 {
		c.Body = nil
	}
	return []any{c, fields}
}

// FuzzDecode checks that any bytes give a command or ErrFrame, and that a command is encoded and decoded without a
// change.
func FuzzDecode(f *testing.F) {
	b, _ := hex.DecodeString(golden)
	f.Add(b[4:])
	f.Add(Append(nil, &Command{Code: 10, Remark: "é", Fields: Fields{{"a", "b"}}, Body: []byte("body")})[4:])
	f.Fuzz(func(t *testing.T, b []byte) {
		var c Command
		if err := Decode(b, &c); err != nil {
			if !errors.Is(err, ErrFrame) {
				t.Fatal(err)
			}
			return
		}
		var again Command
		if err := Decode(Append(nil, &c)[4:], &again); err != nil {
			t.Fatal(err)
		}
		if again.Code != c.Code || len(again.Fields) != len(c.Fields) || !bytes.Equal(again.Body, c.Body) {
			t.Fatalf("%+v became %+v", c, again)
		}
	})
}
