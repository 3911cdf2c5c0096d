package store_test

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/javatext"
	"github.com/warmlog/warmlog/internal/testing/fixtures"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// corpora runs a test for each fixture, and for each store below the directory WARMLOG_CORPUS.
func corpora(t *testing.T, each func(t *testing.T, dir string)) {
	for _, name := range fixtures.Stores {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			each(t, fixtures.Unpack(t, name))
		})
	}
	more, _ := filepath.Glob(filepath.Join(os.Getenv("WARMLOG_CORPUS"), "*", "store"))
	for _, store := range more {
		dir := filepath.Dir(store)
		if shapeOf(t, dir).Kind == "bcq" {
			continue // refused: see TestUnsupportedIsRefused
		}
		t.Run(filepath.Base(dir), func(t *testing.T) { each(t, dir) })
	}
}

// shape describes how a store in WARMLOG_CORPUS was changed.
type shape struct {
	Kind string
	Note string
	Of   string
}

func shapeOf(t *testing.T, dir string) shape {
	var s shape
	b, err := os.ReadFile(filepath.Join(dir, "shape.json"))
	if err != nil {
		return s // a fixture is complete
	}
	if err := json.Unmarshal(b, &s); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestVerifyRealStores(t *testing.T) {
	corpora(t, func(t *testing.T, dir string) {
		_, corruption := storetest.Verify(t, filepath.Join(dir, "store"))
		s := shapeOf(t, dir)
		_, closed := os.Stat(filepath.Join(dir, "store", "abort"))
		if s.Kind == "torn" && closed != nil {
			return // queue entries refer to lost messages, which is no torn tail
		}
		if s.Kind == "behind" && strings.Contains(s.Note, "in the middle") {
			if len(corruption) == 0 {
				t.Errorf("no corruption found: %s", s.Note)
			}
			return
		}
		for _, c := range corruption {
			t.Error(c)
		}
	})
}

// messagesOf returns the expected messages of a store. If its queues are incomplete, they include messages
// that RocketMQ did not return.
func messagesOf(t *testing.T, dir string, logMin int64) []fixtures.Message {
	s := shapeOf(t, dir)
	path := filepath.Join(dir, "messages.jsonl")
	if s.Kind == "behind" || s.Kind == "headless" {
		if _, err := os.Stat(filepath.Join(dir, "truth.jsonl")); err == nil {
			path = filepath.Join(dir, "truth.jsonl")
		}
	}
	if _, err := os.Stat(path); err != nil {
		t.Skip("skipped by design: this store has no manifest of messages")
	}
	all := fixtures.Lines[fixtures.Message](t, path)
	return slices.DeleteFunc(all, func(m fixtures.Message) bool { return m.Status != "" || m.PhysicalOffset < logMin })
}

func text(b []byte) *string {
	if b == nil {
		return nil
	}
	s := javatext.Decode(b)
	return &s
}

// asManifest converts a record to the form that RocketMQ's decoder printed.
func asManifest(v *message.View) fixtures.Message {
	sum := sha256.Sum256(v.Body())
	props := v.Properties().Map()
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(props)) {
		pairs = append(pairs, name+"="+props[name])
	}
	return fixtures.Message{
		Topic: string(v.Topic()), Queue: v.QueueID(), QueueOffset: v.QueueOffset(), PhysicalOffset: v.PhysicalOffset(), Size: v.Size(),
		Flag: v.Flag(), SysFlag: v.SysFlag(), BornTimestamp: v.BornTimestamp(), StoreTimestamp: v.StoreTimestamp(),
		BornHost: javatext.Host(v.BornHost()), StoreHost: javatext.Host(v.StoreHost()), BodyCRC: int64(v.BodyCRC()),
		BodyLen: len(v.Body()), BodySHA256: hex.EncodeToString(sum[:]), Tags: text(v.Property("TAGS")), Keys: text(v.Property("KEYS")),
		MsgID: v.ID(), Properties: "{" + strings.Join(pairs, ", ") + "}",
	}
}

func show(m fixtures.Message) string {
	p := func(s *string) string {
		if s == nil {
			return "null"
		}
		return *s
	}
	tags, keys := p(m.Tags), p(m.Keys)
	m.Tags, m.Keys = nil, nil
	return fmt.Sprintf("%+v tags %s keys %s", m, tags, keys)
}

// Get and Messages return every message of every store unchanged.
func TestMessagesOfRealStores(t *testing.T) {
	long.Slow(t)
	corpora(t, func(t *testing.T, dir string) {
		store := storetest.Open(t, filepath.Join(dir, "store"), warmlog.Options{})
		logMin, _ := store.Bounds()
		want := messagesOf(t, dir, logMin)
		slices.SortStableFunc(want, func(a, b fixtures.Message) int { return strings.Compare(a.Topic, b.Topic) }) // Java sorts by UTF-16 code units
		compare := func(how string, got []fixtures.Message) {
			if len(got) != len(want) {
				t.Errorf("%s: %d messages, want %d", how, len(got), len(want))
			}
			for i := range min(len(got), len(want)) {
				if show(got[i]) != show(want[i]) {
					t.Fatalf("%s: message %d\n got %s\nwant %s", how, i, show(got[i]), show(want[i]))
				}
			}
		}
		var scanned, pulled []fixtures.Message
		ctx := context.Background()
		var batch getmessage.Batch
		for _, q := range store.Queues() {
			end, err := store.QueueEnd(ctx, q.Topic, q.ID)
			if err != nil {
				t.Fatal(err)
			}
			for v, err := range store.Messages(ctx, q.Topic, q.ID, 0) {
				if err != nil {
					t.Fatal(err)
				}
				scanned = append(scanned, asManifest(v))
			}
			low, high, err := store.QueueBounds(ctx, q.Topic, q.ID)
			if err != nil || end != high {
				t.Fatalf("%s/%d ends at %d, or at %d: %v", q.Topic, q.ID, high, end, err)
			}
			for at := low; at < high; {
				err := store.Get(ctx, &getmessage.Request{Topic: q.Topic, QueueID: q.ID, Offset: at}, &batch)
				if err != nil {
					t.Fatal(err)
				}
				if batch.Status != getmessage.Found || batch.NextOffset <= at {
					t.Fatalf("%s/%d at %d: %v, next %d", q.Topic, q.ID, at, batch.Status, batch.NextOffset)
				}
				for _, v := range batch.Records() {
					pulled = append(pulled, asManifest(&v))
				}
				at = batch.NextOffset
			}
		}
		batch.Release()
		compare("Messages", scanned)
		compare("Get", pulled)
		for _, line := range store.Notes() {
			t.Log(line)
		}
		if d := store.Corruptions(); len(d) != 0 {
			t.Errorf("corruption: %v", d)
		}
	})
}

// Pulls and searches by time return what the real store returned.
func TestAnswersOfRealStores(t *testing.T) {
	corpora(t, func(t *testing.T, dir string) {
		path := filepath.Join(dir, "answers.jsonl")
		if _, err := os.Stat(path); err != nil {
			t.Skip("skipped by design: this store has no manifest of answers")
		}
		kind, role := shapeOf(t, dir).Kind, getmessage.Master
		if kind == "behind" {
			t.Skip("skipped by design: the real store gives less than its log holds")
		}
		if kind == "slave" {
			role = getmessage.Slave
		}
		storetest.LockFiles(t, filepath.Join(dir, "store")) // batches from disk are smaller
		store := storetest.Open(t, filepath.Join(dir, "store"), warmlog.Options{Role: role})
		ctx := context.Background()
		var batch getmessage.Batch
		defer batch.Release()
		failed := 0
		answers := fixtures.Lines[fixtures.Answer](t, path)
		// Queues whose minimum offset has no message. RocketMQ corrects it within the first file only. This
		// engine is exact, and its answers differ.
		wrongMin := map[string]bool{}
		for _, a := range answers {
			if a.Ask == "get" && a.Offset == a.MinOffset && a.MinOffset < a.MaxOffset && a.Next != a.Offset+int64(a.Count) {
				wrongMin[fmt.Sprint(a.Topic, a.Queue)] = true
			}
		}
		first49 := strings.Contains(filepath.Base(dir), "4.9.7")
		for _, a := range answers {
			if wrongMin[fmt.Sprint(a.Topic, a.Queue)] {
				continue
			}
			if a.Ask == "offsetByTime" && first49 {
				continue // an older rule; see TestSearchByTimeOfRealStores
			}
			got := a
			switch a.Ask {
			case "get":
				want := a.Max
				if want == 0 {
					want = -1
				}
				if err := store.Get(ctx, &getmessage.Request{Topic: a.Topic, QueueID: a.Queue, Offset: a.Offset, MaxMessages: want}, &batch); err != nil {
					t.Fatal(err)
				}
				got.Status, got.Next, got.MinOffset, got.MaxOffset = batch.Status.String(), batch.NextOffset, batch.MinOffset, batch.MaxOffset
				got.Count, got.Bytes = len(batch.Records()), batch.Bytes
			case "offsetByTime":
				bound := consumequeue.Lower
				if a.Bound == "UPPER" {
					bound = consumequeue.Upper
				}
				off, err := store.OffsetByTime(ctx, a.Topic, a.Queue, a.Time, bound)
				if err != nil && !errors.Is(err, warmlog.ErrUnknownQueue) { // RocketMQ returns 0
					t.Fatal(err)
				}
				got.Offset = off
			}
			if fmt.Sprintf("%+v", got) != fmt.Sprintf("%+v", a) {
				if failed++; failed < 10 {
					t.Errorf("\n got %+v\nwant %+v", got, a)
				}
			}
		}
		if failed > 0 {
			t.Errorf("%d answers differ", failed)
		}
	})
}

// Searches by time return what a linear scan finds, at the store time of every message, and before and after
// it.
func TestSearchByTimeOfRealStores(t *testing.T) {
	long.Slow(t)
	corpora(t, func(t *testing.T, dir string) {
		store := storetest.Open(t, filepath.Join(dir, "store"), warmlog.Options{})
		ctx := context.Background()
		for _, q := range store.Queues() {
			low, high, err := store.QueueBounds(ctx, q.Topic, q.ID)
			if err != nil {
				t.Fatal(err)
			}
			var times []int64
			for v, err := range store.Messages(ctx, q.Topic, q.ID, 0) {
				if err != nil {
					t.Skip("skipped by design: the store is corrupt")
				}
				times = append(times, v.StoreTimestamp())
			}
			ask := map[int64]bool{0: true, -1: true, 1 << 62: true}
			for i := 0; i < len(times); i += max(1, len(times)/20) {
				ask[times[i]-1], ask[times[i]], ask[times[i]+1] = true, true, true
			}
			for at := range ask {
				lower, upper := high, low
				for i := len(times) - 1; i >= 0; i-- {
					if times[i] >= at {
						lower = low + int64(i)
					}
				}
				for i := range times {
					if times[i] <= at {
						upper = low + int64(i)
					}
				}
				for bound, want := range map[consumequeue.Bound]int64{consumequeue.Lower: lower, consumequeue.Upper: upper} {
					if got, err := store.OffsetByTime(ctx, q.Topic, q.ID, at, bound); err != nil || got != want {
						t.Errorf("%s/%d, bound %d, at %d: %d, want %d: %v", q.Topic, q.ID, bound, at, got, want, err)
					}
				}
			}
		}
	})
}
