package main

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
)

// script is a connection with given reads. It keeps each write.
type script struct {
	io.Reader
	writes [][]byte
}

func (s *script) Write(b []byte) (int, error) {
	s.writes = append(s.writes, slices.Clone(b))
	return len(b), nil
}

func TestAllAnswersOfAReadAreOneWrite(t *testing.T) {
	var frames []byte
	for _, opaque := range []int32{7, -80, 900} {
		frames = remoting.Append(frames, &remoting.Command{
			Code: remoting.SendMessageV2, Opaque: opaque,
			Fields: remoting.Fields{{Name: "i", Value: `"opaque":1,`}}, Body: []byte(`"opaque":2,`),
		})
	}
	cut := len(frames) - 5
	conn := &script{Reader: io.MultiReader(bytes.NewReader(frames[:cut]), bytes.NewReader(frames[cut:]))}
	if err := serve(conn); !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	got := make([][]int32, len(conn.writes))
	for i, written := range conn.writes {
		for len(written) > 0 {
			end := 4 + binary.BigEndian.Uint32(written)
			var c remoting.Command
			if err := remoting.Decode(written[4:end], &c); err != nil || !c.IsAnswer() || c.Code != remoting.Success {
				t.Fatalf("answer %+v: %v", c, err)
			}
			got[i], written = append(got[i], c.Opaque), written[end:]
		}
	}
	if want := [][]int32{{7, -80}, {900}}; !slices.EqualFunc(got, want, slices.Equal) {
		t.Errorf("the writes have the opaques %v, want %v", got, want)
	}
}

func TestOtherFramesEndTheConnection(t *testing.T) {
	for want, frame := range map[string][]byte{
		"no JSON header": remoting.Append(nil, &remoting.Command{Encoding: remoting.Binary}),
		"no opaque":      []byte("\x00\x00\x00\x06\x00\x00\x00\x02{}"),
		"has 4 bytes":    make([]byte, prefixBytes),
		"must be 8 to":   remoting.Append(nil, &remoting.Command{Body: make([]byte, maxFrame)}),
	} {
		if err := serve(&script{Reader: bytes.NewReader(frame)}); !strings.Contains(err.Error(), want) {
			t.Errorf("error %q, want %q", err, want)
		}
	}
}
