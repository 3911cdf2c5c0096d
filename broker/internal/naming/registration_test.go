package naming

import (
	"bytes"
	"compress/zlib"
	"encoding/binary"
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/tables"
)

func compressed(t testing.TB, text []byte) []byte {
	var b bytes.Buffer
	z := zlib.NewWriter(&b)
	if _, err := z.Write(text); err != nil {
		t.Fatal(err)
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// compressedBody returns the topics of orders(4) as RegisterBrokerBody.encode compresses them.
func compressedBody(t testing.TB) []byte {
	var plain []byte
	text := func(s string) { plain = append(binary.BigEndian.AppendUint32(plain, uint32(len(s))), s...) }
	text(`{"counter":3,"stateVersion":0,"timestamp":0}`)
	plain = binary.BigEndian.AppendUint32(plain, 1)
	text(`Orders 4 4 6 SINGLE_TAG {}`)
	text(`[]`)
	return compressed(t, plain)
}

func TestRegistrationIsDecodedInBothForms(t *testing.T) {
	want := &Registration{
		Cluster: "c", Name: "a", Address: "m:1", Topics: orders(4), Expiry: time.Second,
		Version: tables.DataVersion{Counter: 3},
	}
	got, err := decodeRegistration(want.command())
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("JSON: %+v %v", got, err)
	}
	cmd := want.command()
	cmd.Fields = append(remoting.Fields{{Name: "compressed", Value: "true"}, {Name: "bodyCrc32", Value: "0"}}, cmd.Fields...)
	cmd.Body = compressedBody(t)
	got, err = decodeRegistration(cmd)
	if err != nil || !reflect.DeepEqual(got.Topics, want.Topics) || got.Version != want.Version {
		t.Errorf("compressed: %+v %v", got, err)
	}
	for n := range cmd.Body {
		torn := *cmd
		torn.Body = cmd.Body[:n]
		if _, err := decodeRegistration(&torn); n > 0 && !errors.Is(err, ErrRegistration) {
			t.Errorf("the first %d bytes: %v", n, err)
		}
	}
}

// Small requests that would take much memory are refused before they do.
func TestRegistrationsAreLimited(t *testing.T) {
	if _, err := decodeCompressed(compressed(t, make([]byte, 1001)), 1000); err == nil || !strings.Contains(err.Error(), "after decompression") {
		t.Error(err)
	}
	version := append(binary.BigEndian.AppendUint32(nil, 2), "{}"...)
	for name, row := range map[string]struct {
		fields remoting.Fields
		body   []byte
	}{
		"many topics":         {remoting.Fields{{Name: "compressed", Value: "true"}}, compressed(t, binary.BigEndian.AppendUint32(version, maxTopics+1))},
		"many topics in JSON": {nil, []byte(`{"topicConfigSerializeWrapper":{"topicConfigTable":{}},"more":[` + strings.Repeat("{},", 2*maxTopics) + `{}]}`)},
		"a long topic":        {nil, []byte(`{"topicConfigSerializeWrapper":{"topicConfigTable":{"` + strings.Repeat("x", 300) + `":{}}}}`)},
		"a long cluster":      {remoting.Fields{{Name: "clusterName", Value: strings.Repeat("x", 100_000)}}, nil},
	} {
		cmd := &remoting.Command{Fields: append(row.fields, requiredFields()...), Body: row.body}
		if r, err := decodeRegistration(cmd); !errors.Is(err, ErrRegistration) {
			t.Errorf("%s: %.100v %v", name, r, err)
		}
	}
}

// requiredFields returns the required fields of a registration.
func requiredFields(more ...remoting.Field) remoting.Fields {
	return append(remoting.Fields{{Name: "brokerName", Value: "b"}, {Name: "brokerAddr", Value: "b:1"}, {Name: "brokerId", Value: "0"}}, more...)
}

// Any body is a registration or an error, and clients get the routes of each registration.
func FuzzRegistration(f *testing.F) {
	f.Add(true, compressedBody(f))
	f.Add(false, (&Registration{Topics: orders(4)}).command().Body)
	f.Fuzz(func(t *testing.T, compressed bool, body []byte) {
		r, err := decodeRegistration(&remoting.Command{Fields: requiredFields(remoting.Field{Name: "compressed", Value: fmt.Sprint(compressed)}), Body: body})
		if err != nil {
			if !errors.Is(err, ErrRegistration) {
				t.Fatal(err)
			}
			return
		}
		var table Table
		if _, err := table.Register(r, time.Now()); err != nil {
			t.Fatal(err)
		}
		for _, topic := range table.Topics() {
			list, topics := table.Brokers(topic)
			routeBody(list, topics, true)
		}
	})
}

// The name of a topic must not keep the rest of its decompressed text in memory.
func TestTableKeepsOnlyTheNamesOfCompressedTopics(t *testing.T) {
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	const size, brokers = 1 << 20, 16
	line := "Orders 4 4 6 " + strings.Repeat("x", size)
	body := compressed(t, append(binary.BigEndian.AppendUint32([]byte("\x00\x00\x00\x02{}\x00\x00\x00\x01"), uint32(len(line))), line...))
	table, before := routes{t: t}, heap()
	for i := range brokers {
		topics, err := decodeCompressed(body, maxBody)
		if err != nil {
			t.Fatal(err)
		}
		table.register(Registration{Name: fmt.Sprint(i), Topics: topics.Table})
	}
	if grown := heap() - before; grown > size*brokers/2 {
		t.Errorf("the table has %d bytes", grown)
	}
	runtime.KeepAlive(&table)
}
