package store_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

func keyed(key string) warmlog.PutOptions { return warmlog.PutOptions{UniqueKey: key} }

func keyedAt(key string, end int64) warmlog.PutOptions {
	return warmlog.PutOptions{UniqueKey: key, ExpectedEnd: &end}
}

// mustPut checks that all messages of a batch are stored, and returns their places.
func mustPut(t *testing.T, s *warmlog.Store, o warmlog.PutOptions, ms []*message.Message) []warmlog.Appended {
	t.Helper()
	placed, err := s.Put(t.Context(), o, ms...)
	if err != nil || len(placed) != len(ms) || slices.ContainsFunc(placed, isDuplicate) {
		t.Fatalf("%d messages are not stored: %+v, %v", len(ms), placed, err)
	}
	return placed
}

func isDuplicate(at warmlog.Appended) bool { return at.Duplicate }

func asDuplicates(originals []warmlog.Appended) []warmlog.Appended {
	all := slices.Clone(originals)
	for i := range all {
		all[i].Duplicate = true
	}
	return all
}

// wantOriginals checks that a batch writes nothing, and returns the places of an earlier one.
func wantOriginals(
	t *testing.T, s *warmlog.Store, o warmlog.PutOptions, ms []*message.Message, originals []warmlog.Appended,
) {
	t.Helper()
	written := s.Stats().Written
	placed, err := s.Put(t.Context(), o, ms...)
	if now := s.Stats().Written; err != nil || !slices.Equal(placed, asDuplicates(originals)) || now != written {
		t.Fatalf("%+v, %v, %d bytes written; want %+v", placed, err, now-written, originals)
	}
}

func TestBatchKeyStoresABatchOnce(t *testing.T) {
	o, advance := deduplicating(getmessage.Master)
	s := storetest.Create(t, t.TempDir(), o)
	ms := batchOf("o0 o1 x0")
	first := mustPut(t, s, keyed("k"), ms)
	if ms[0].UniqueKey != "" {
		t.Error("Put has changed the caller's message")
	}
	mustPut(t, s, warmlog.PutOptions{}, batchOf("o0 o0"))
	wantOriginals(t, s, keyed("k"), ms, first)
	if got := *s.Stats().Deduplication; got.Keys != 1 || got.Duplicates != 3 {
		t.Errorf("%+v, want 1 key and 3 duplicates", got)
	}
	wantOriginals(t, s, keyed("k"), batchOf("o5"), first)
	wantOriginals(t, s, keyed("k"), batchOf("o0 o1 x0 x5"), first)
	if queues := s.Queues(); len(queues) != 3 {
		t.Errorf("duplicates have created queues: %v", queues)
	}
	wantDuplicate(t, s, unique("k"), first[0])
	mustPut(t, s, keyed("k"), batchOf("x0 o0")) // the key of another topic

	advance(keyWindow + time.Millisecond)
	wantOriginals(t, s, keyed("k"), ms, mustPut(t, s, keyed("k"), ms))
}

func TestBatchKeyThatASingleMessageHasTaken(t *testing.T) {
	o, _ := deduplicating(getmessage.Master)
	s := storetest.Create(t, t.TempDir(), o)
	alone := mustPut(t, s, warmlog.PutOptions{}, batchOf("o0alone"))
	among := mustPut(t, s, warmlog.PutOptions{}, batchOf("o0a o0b o0c"))
	wantOriginals(t, s, keyed("alone"), batchOf("o0 o0"), alone)
	wantOriginals(t, s, keyed("b"), batchOf("o0 o0"), among[1:2])
	for i := range 20 { // the original may still be in the buffer
		key := fmt.Sprint("async", i)
		parts.Of(s).AppendAsync(unique(key), false, nil)
		placed, err := s.Put(t.Context(), keyed(key), batchOf("o0 o0")...)
		if err != nil || len(placed) != 1 || !placed[0].Duplicate || placed[0].QueueOffset != int64(4+i) {
			t.Fatal(placed, err)
		}
	}
}

func TestBatchKeyThatCannotApplyIsInvalid(t *testing.T) {
	o, _ := deduplicating(getmessage.Master)
	s := storetest.Create(t, t.TempDir(), o)
	check := func(name string, s *warmlog.Store, ms []*message.Message) {
		_, err := s.Put(t.Context(), keyed("k"), ms...)
		if !errors.Is(err, warmlog.ErrInvalid) || !strings.Contains(err.Error(), "PutOptions.UniqueKey") {
			t.Errorf("%s: %v", name, err)
		}
	}
	check("no deduplication", storetest.Create(t, t.TempDir(), warmlog.Options{}), batchOf("o0"))
	property := []message.Property{{Name: message.PropUniqueKey, Value: "own"}}
	for name, ms := range map[string][]*message.Message{
		"no message":     nil,
		"first with key": batchOf("o0k"),
		"last with key":  batchOf("o0 x0own"),
		"property":       {{Topic: "orders"}, {Topic: "orders", Properties: property}},
		"retry":          {{Topic: "orders", ReconsumeTimes: 1}, {Topic: "orders"}},
		"dead letter":    {{Topic: "%DLQ%billing"}},
		"commit":         {{Topic: "orders", SysFlag: message.SysFlagCommit}},
	} {
		check(name, s, ms)
	}
	for key, ms := range map[string][]*message.Message{"k": {nil}, "k\x01": batchOf("o0")} {
		if _, err := s.Put(t.Context(), keyed(key), ms...); !errors.Is(err, warmlog.ErrInvalid) {
			t.Errorf("%q: %v", key, err)
		}
	}
	if written, queues := s.Stats().Written, s.Queues(); written != 0 || len(queues) > 0 {
		t.Errorf("the log has %d bytes, and the queues are %v", written, queues)
	}
}

func TestOneOf64CallersStoresTheBatchOfAKey(t *testing.T) {
	durabilities := map[string]warmlog.Durability{"written": warmlog.Written, "flushed": warmlog.Flushed}
	storetest.Each(t, durabilities, func(t *testing.T, d warmlog.Durability) {
		const callers, keys = 64, 30
		o, _ := deduplicating(getmessage.Master)
		o.Durability = d
		s := storetest.Create(t, t.TempDir(), o)
		var results [keys][callers][]warmlog.Appended
		var all sync.WaitGroup
		for caller := range callers {
			all.Go(func() {
				for key := range results {
					options := keyed(fmt.Sprint(key))
					if caller%2 == 0 {
						options.ExpectedEnd = new(int64(2 * key))
					}
					var err error
					if results[key][caller], err = s.Put(t.Context(), options, batchOf("o0 x0 o0")...); err != nil {
						t.Error(err)
					}
				}
			})
		}
		waitfor.Return(t, "the callers", all.Wait)
		for key, result := range results {
			stored := 0
			for _, placed := range result {
				if !slices.Equal(asDuplicates(placed), asDuplicates(result[0])) || len(placed) != 3 {
					t.Fatalf("key %d has the places %+v and %+v", key, result[0], placed)
				}
				if !slices.Equal(placed, asDuplicates(placed)) {
					stored++
				}
			}
			if stored != 1 {
				t.Errorf("%d callers have stored key %d", stored, key)
			}
		}
		if end, err := s.QueueEnd(t.Context(), "outbox", 0); end != keys {
			t.Errorf("the outbox ends at %d: %v", end, err)
		}
	})
}

func TestDuplicateBatchWaitsForAllOfItsOriginal(t *testing.T) {
	o, _ := deduplicating(getmessage.Master)
	s := storetest.Create(t, t.TempDir(), o)
	stallReplicas(t, s)
	first, err := s.Put(t.Context(), keyedAt("k", 0), batchOf("o0 x0")...)
	if !errors.Is(err, errUnconfirmed) {
		t.Fatal(err)
	}
	held := first[1].PhysicalOffset
	parts.Of(s).SetReplicas(func() error { return nil }, func(_ context.Context, end int64) (int, error) {
		if end > held {
			return 0, errUnconfirmed
		}
		return 1, nil
	}, nil)
	placed, err := s.Put(t.Context(), keyed("k"), batchOf("o0")...)
	if !errors.Is(err, errUnconfirmed) || !slices.Equal(placed, asDuplicates(first)) {
		t.Fatal(placed, err)
	}

	held += int64(first[1].Size)
	first[0].Replicas, first[1].Replicas = 1, 1
	flushed := keyedAt("k", 0)
	flushed.Durability = warmlog.Flushed
	wantOriginals(t, s, flushed, batchOf("o0 x0"), first)
	if durable := parts.Of(s).Ends().Durable; durable < held {
		t.Errorf("the log is durable up to %d, want %d", durable, held)
	}
}

// putAcrossSegments stores a batch with the key "k" at offset 10 of its queue. Its last message begins a segment.
func putAcrossSegments(t *testing.T, s *warmlog.Store) (ms []*message.Message, placed []warmlog.Appended) {
	t.Helper()
	for range 10 {
		wantNew(t, s, &message.Message{Topic: "orders", Body: make([]byte, 1000)})
	}
	ms = batchOf("o0 x0 o0")
	ms[2].Body = make([]byte, 6000)
	placed = mustPut(t, s, keyedAt("k", 10), ms)
	if placed[2].PhysicalOffset != replicaSegment || placed[1].PhysicalOffset >= replicaSegment {
		t.Fatalf("the batch does not cross a segment: %+v", placed)
	}
	return ms, placed
}

func TestBatchKeyOutlastsTheProcess(t *testing.T) {
	o, _ := deduplicating(getmessage.Master)
	s := storetest.Create(t, t.TempDir(), o)
	ms, first := putAcrossSegments(t, s)
	wantOriginals(t, s, keyed("k"), ms, first)
	killed := storetest.CopyRunning(t, s.Dir())
	must(t, s.Close())
	for _, dir := range []string{s.Dir(), killed} {
		s := storetest.Create(t, dir, o)
		wantOriginals(t, s, keyedAt("k", 10), ms, first)
		wantTakenKey(t, s, keyedAt("k", 12), ms, "k", 12)
	}
}

func TestPromotedSlaveKnowsTheKeyOfAWholeBatchOnly(t *testing.T) {
	o, _ := deduplicating(getmessage.Master)
	master := storetest.Create(t, t.TempDir(), o)
	ms, first := putAcrossSegments(t, master)
	promote := func(end int64) *warmlog.Store {
		o.Role = getmessage.Slave
		slave := storetest.Create(t, t.TempDir(), o)
		replicate(t, slave, master, end)
		if _, err := slave.Put(t.Context(), keyed("k"), ms...); !errors.Is(err, warmlog.ErrRole) {
			t.Fatal(err)
		}
		must(t, slave.SetRole(t.Context(), getmessage.Master))
		return slave
	}
	wantOriginals(t, promote(master.Stats().Written), keyedAt("k", 10), ms, first)
	mustPut(t, promote(first[1].PhysicalOffset), keyedAt("k", 10), ms)
}

func TestBatchKeyOutlastsATrimButNotTheDeletionOfItsQueue(t *testing.T) {
	o, _ := deduplicating(getmessage.Master)
	s := storetest.Create(t, t.TempDir(), o)
	ms, first := putAcrossSegments(t, s)
	must(t, s.Trim(t.Context(), "orders", 0, 12))
	must(t, s.DeleteTopic(t.Context(), "outbox"))
	_, err := s.Retain(t.Context())
	must(t, err)
	wantOriginals(t, s, keyedAt("k", 10), ms, first)

	must(t, s.DeleteTopic(t.Context(), "orders"))
	if _, err := s.Put(t.Context(), keyedAt("k", 10), ms...); !errors.Is(err, warmlog.ErrConflict) {
		t.Fatal(err)
	}
	wantOriginals(t, s, keyedAt("k", 0), ms, mustPut(t, s, keyedAt("k", 0), ms))
}

func TestCorruptOriginalIsNotStoredAgain(t *testing.T) {
	o, _ := deduplicating(getmessage.Master)
	s := storetest.Create(t, t.TempDir(), o)
	ms, first := putAcrossSegments(t, s)
	must(t, s.Dispatch(t.Context()))
	must(t, s.Checkpoint(t.Context()))
	storetest.FlipInLog(t, s.Dir(), replicaSegment, first[2].PhysicalOffset+1000) // in the body
	wantOriginals(t, s, keyedAt("k", 10), ms, first)

	magic, written := first[1].PhysicalOffset+4, s.Stats().Written
	storetest.FlipInLog(t, s.Dir(), replicaSegment, magic)
	for _, options := range []warmlog.PutOptions{keyed("k"), keyedAt("k", 10)} {
		placed, err := s.Put(t.Context(), options, ms...)
		if !errors.Is(err, warmlog.ErrCorrupt) || placed != nil || s.Stats().Written != written {
			t.Fatalf("%v, %v, %d bytes written", placed, err, s.Stats().Written-written)
		}
	}
	storetest.FlipInLog(t, s.Dir(), replicaSegment, magic) // as a repair does
	wantOriginals(t, s, keyedAt("k", 10), ms, first)
}
