package node_test

import (
	"bytes"
	"encoding/gob"
	"encoding/json"
	"errors"
	"math"
	"net/url"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

func TestMarkSurvivesJSONAndGob(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		for _, sent := range []node.PullResult{openAtFive(t).pullTo(8).PullResult, {}} {
			var fromJSON, fromGob node.PullResult
			text, err := json.Marshal(sent)
			storetest.Must(t, errors.Join(err, json.Unmarshal(text, &fromJSON)))
			var stream bytes.Buffer
			storetest.Must(t, gob.NewEncoder(&stream).Encode(sent))
			storetest.Must(t, gob.NewDecoder(&stream).Decode(&fromGob))
			if fromJSON != sent || fromGob != sent {
				t.Errorf("%+v arrives as %+v and %+v", sent, fromJSON, fromGob)
			}
		}
	})
}

func TestMistypedMarkIsInvalid(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		text := openAtFive(t).pullTo(8).Mark.String()
		for i := range text {
			for _, wrong := range []string{text[:i+1] + text[i:], text[:i] + "7" + text[i+1:], text[:i] + text[i+1:]} {
				var mark warmlog.Mark
				if err := mark.UnmarshalText([]byte(wrong)); wrong != text && !errors.Is(err, warmlog.ErrInvalid) {
					t.Errorf("%q instead of %q has the error %v", wrong, text, err)
				}
			}
		}
	})
}

// FuzzMarkText decodes any text. A valid one is the only text of its mark, and is safe in a URL.
func FuzzMarkText(f *testing.F) {
	const most = math.MaxInt64
	longest := positions.Mark{
		Reader: 1, Offset: most, Epoch: most, Physical: most, Generation: most, Stamp: most, Origin: most, IsSeek: true,
	}
	for _, seed := range []positions.Mark{{}, {Reader: 1, Offset: 5, Epoch: 1}, longest} {
		text := seed.AppendText(nil)
		if parsed, err := positions.ParseMark(text); parsed != seed {
			f.Fatalf("%+v is decoded as %+v: %v", seed, parsed, err)
		}
		f.Add(text)
	}
	f.Add([]byte("-1.AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"))
	f.Fuzz(func(t *testing.T, text []byte) {
		var mark warmlog.Mark
		switch err := mark.UnmarshalText(text); {
		case errors.Is(err, warmlog.ErrInvalid), errors.Is(err, warmlog.ErrUnsupported):
		case err != nil || mark.String() != string(text) || mark.Offset() < 0:
			t.Errorf("%q is decoded as %v: %v", text, mark, err)
		case url.QueryEscape(string(text)) != string(text):
			t.Errorf("%q needs escaping", text)
		}
	})
}

// FuzzForgedMark pulls and commits with any numbers in a mark. Its consumer must reach the end of the queue, and the
// next reset of its group must work.
func FuzzForgedMark(f *testing.F) {
	const end = 12
	n, err := node.Open(f.Context(), f.TempDir(), node.Options{Store: warmlog.Options{SegmentSize: smallSegment}})
	storetest.Must(f, err)
	f.Cleanup(func() { n.Close() })
	storetest.Must(f, n.Ready(f.Context()))
	for range end {
		_, err := n.Append(f.Context(), &message.Message{Topic: topic})
		storetest.Must(f, err)
	}
	const most = math.MaxInt64
	f.Add(int64(3), int64(1), int64(9000), int64(0), int64(0), int64(0), true)
	f.Add(int64(3), int64(1), int64(0), int64(0), int64(most), int64(most), true)
	f.Add(int64(most), int64(1), int64(most), int64(0), int64(most), int64(0), true)
	f.Add(int64(3), int64(1), int64(0), int64(most), int64(0), int64(0), true)
	f.Add(int64(3), int64(0), int64(0), int64(0), int64(0), int64(0), false)
	f.Add(int64(most), int64(most), int64(most), int64(most), int64(most), int64(most), false)
	f.Fuzz(func(t *testing.T, offset, epoch, physical, generation, stamp, origin int64, hasEpochID bool) {
		var batch getmessage.Batch
		defer batch.Release()
		r := node.PullRequest{Topic: topic, Group: group, Offset: node.Committed}
		step := func() node.PullResult {
			result, err := n.Pull(t.Context(), r, &batch)
			storetest.Must(t, errors.Join(err, n.CommitMarked(topic, group, 0, result.NextOffset, result.Mark)))
			r.Mark = result.Mark
			return result
		}
		storetest.Must(t, n.Reset(topic, group, 0, 2))
		forged := positions.Sealed(step().Mark).Open()
		forged.Offset, forged.Epoch, forged.Physical = offset&most, epoch&most, physical&most
		forged.Generation, forged.Stamp, forged.Origin = generation&most, stamp&most, origin&most
		forged.IsSeek = origin < 0
		if !hasEpochID {
			forged.EpochID++
		}
		r.Mark = warmlog.Mark(positions.Seal(forged))
		_ = n.CommitMarked(topic, group, 0, forged.Offset, r.Mark) // it may be valid
		step()
		if last := step(); last.NextOffset != end {
			t.Fatalf("the consumer of %+v is at %+v", forged, last)
		}
		storetest.Must(t, n.Reset(topic, group, 0, 1))
		if moved := step(); moved.NextOffset != 1 {
			t.Errorf("after a reset, the consumer of %+v gets %+v", forged, moved)
		}
	})
}
