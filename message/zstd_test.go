package message_test

import (
	"bytes"
	"errors"
	"math"
	"slices"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/allocs"
	"github.com/warmlog/warmlog/message"
)

// Window descriptors of a streaming encoder at the levels 20 and 22, and the largest one.
const window32MiB, window128MiB, windowMax = 0x78, 0x88, 0xFF

// repeatedFrame returns a Zstandard frame without a content size, whose blocks each repeat "a" 100,000 times.
func repeatedFrame(window byte, blocks int) []byte {
	frame := []byte{0x28, 0xB5, 0x2F, 0xFD, 0, window}
	for i := range blocks {
		head := 100_000<<3 | 1<<1
		if i == blocks-1 {
			head |= 1
		}
		frame = append(frame, byte(head), byte(head>>8), byte(head>>16), 'a')
	}
	return frame
}

func TestZstdWindowCostsNoMoreThanContentOrLimit(t *testing.T) {
	text := bytes.Repeat([]byte("a body with matches "), 30_000)
	streamed := compressed(t, message.SysFlagZstd, text)
	streamed[5] = window128MiB
	skippable := []byte{0x50, 0x2A, 0x4D, 0x18, 2, 0, 0, 0, 1, 2}
	letters := bytes.Repeat([]byte("a"), 100_000)
	for name, c := range map[string]struct {
		body  []byte
		limit int64
		want  []byte // nil: too large
	}{
		"level 20":    {repeatedFrame(window32MiB, 1), 100_000, letters},
		"level 22":    {streamed, 4 << 20, text},
		"no limit":    {repeatedFrame(windowMax, 1), math.MaxInt64, letters},
		"above limit": {repeatedFrame(window128MiB, 1), 99_999, nil},
		"bomb":        {repeatedFrame(windowMax, 100_000), 1 << 20, nil},
		"several frames": {
			slices.Concat(streamed, skippable, repeatedFrame(window32MiB, 1)), 1 << 20, slices.Concat(text, letters),
		},
	} {
		v := bodyView(t, message.SysFlagCompressed|message.SysFlagZstd, c.body)
		var got []byte
		var err error
		allocated := allocs.InProcess(t, func() { got, err = v.DecodedBody(nil, c.limit) })
		if !bytes.Equal(got, c.want) || errors.Is(err, message.ErrBodyTooLarge) != (c.want == nil) {
			t.Errorf("%s: %d bytes, want %d: %v", name, len(got), len(c.want), err)
		}
		if used := allocated.Bytes; used > 24<<20 {
			t.Errorf("%s: %d bytes allocated", name, used)
		}
		if !bytes.Equal(v.Body(), c.body) {
			t.Errorf("%s: the record has changed", name)
		}
	}
}
