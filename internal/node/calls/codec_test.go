package calls

import (
	"bytes"
	"errors"
	"io"
	"net/netip"
	"reflect"
	"testing"

	"github.com/warmlog/warmlog/message"
)

type batch []*message.Message

func (b *batch) Code(c *Codec) { Slice(c, (*[]*message.Message)(b), (*Codec).Message) }

var sample = batch{nil, {}, {
	Topic: "t\xff", QueueID: 1, Body: []byte{0}, Headers: []message.Header{{Name: "h", Value: []byte("v")}}, Tags: "a",
	Keys: "b", UniqueKey: "c", Properties: []message.Property{{Name: "p", Value: "q"}}, Flag: -2, SysFlag: 3,
	BornTimestamp: 1 << 62, BornHost: netip.MustParseAddrPort("[::1]:5"), ReconsumeTimes: 6,
	PreparedTransactionOffset: -7,
}}

func TestCodecKeepsEachFieldOfAMessage(t *testing.T) {
	for field, value := range reflect.ValueOf(*sample[2]).Fields() {
		if value.IsZero() {
			t.Errorf("the sample lacks the field %s", field.Name)
		}
	}
	var got batch
	if rest, err := decode(encode(nil, &sample), &got); err != nil || len(rest) > 0 || !reflect.DeepEqual(got, sample) {
		t.Errorf("the batch is %+v, with %d further bytes: %v", got, len(rest), err)
	}
}

func TestCodecRefusesEachPartOfAValue(t *testing.T) {
	whole := encode(nil, &sample)
	for n := range whole {
		if _, err := decode(whole[:n], new(batch)); err == nil {
			t.Errorf("%d of %d bytes are accepted", n, len(whole))
		}
	}
}

func TestFramesHaveAnySizeUpToTheirLimit(t *testing.T) {
	var stream []byte
	sizes := []int{0, bufferSize - lengthSize - 2, bufferSize, 5 * bufferSize, 1}
	for _, size := range sizes {
		stream = appendFrame(stream, &callHead{1, Put}, bytes.Repeat([]byte{7}, size), nil)
	}
	in := newFrames(bytes.NewReader(append(stream, 0x7f, 0, 0, 0)), 6*bufferSize)
	for _, size := range sizes {
		rest, err := in.next(new(callHead))
		if err != nil || bytes.Count(rest, []byte{7}) != size || len(rest) != size {
			t.Fatalf("the frame has %d bytes instead of %d: %v", len(rest), size, err)
		}
	}
	if _, err := in.next(new(callHead)); !errors.Is(err, errMalformed) {
		t.Errorf("a frame above the limit gives %v", err)
	}
	_, err := newFrames(bytes.NewReader([]byte{0x7f, 0, 0, 0, 1}), 1<<32).next(new(callHead))
	if !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("a frame that breaks off gives %v", err)
	}
}
