package memory_test

import (
	"slices"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// The record lies in the middle of the first read.
func TestColdPullSkipsACorruptRecord(t *testing.T) {
	storetest.Each(t, map[string]int64{"first pull": 4, "read ahead": 70}, skipCorruptRecord)
}

func skipCorruptRecord(t *testing.T, corrupt int64) {
	const messages, body = 100, 1000
	const bodyAt = 88 // with IPv4 hosts
	fields := map[string]int64{
		"size": 3, "magic": 4, "queue": 15, "queue offset": 27, "physical offset": 35,
		"length of the body": bodyAt - 1, "body": bodyAt + 5, "topic": bodyAt + body + 1,
	}
	storetest.Each(t, fields, func(t *testing.T, field int64) {
		files := storetest.New(t, t.TempDir(), storetest.Options{SegmentSize: 1 << 20})
		var want []int64
		for off := range int64(messages) {
			files.Add("t", 0, body)
			if off != corrupt {
				want = append(want, off)
			}
		}
		files.Flush()
		s := open(t, files.Dir(), warmlog.Options{ReadOnly: true})
		path, at := files.Segment(files.Of("t", 0)[corrupt].Offset)
		storetest.Flip(t, path, at+field, 6)
		evict(t, files.Dir())

		var b getmessage.Batch
		defer b.Release()
		var got []int64
		reported := 0
		for off := int64(0); off < messages; off = b.NextOffset {
			must(t, s.Pull(t.Context(), &getmessage.Request{Topic: "t", Offset: off}, &b))
			if off == 0 && !b.Decision.Cold {
				t.Fatalf("the first pull has not read from disk: %+v", b.Decision)
			}
			for _, v := range b.Records() {
				must(t, storetest.Check(&v, "t", 0, v.QueueOffset()))
				got = append(got, v.QueueOffset())
			}
			reported += len(b.Corrupt)
		}
		if !slices.Equal(got, want) || reported != 1 {
			t.Errorf("messages %s, %d reported as corrupt", storetest.Short(got), reported)
		}
	})
}
