package store_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/schedule"
)

func endingAt(end int64) warmlog.PutOptions { return warmlog.PutOptions{ExpectedEnd: &end} }

// wantConflict checks that an append which expects an end writes nothing, and names the actual one.
func wantConflict(t *testing.T, s *warmlog.Store, expected, actual int64) {
	t.Helper()
	written := s.Stats().Written
	placed, err := s.Put(t.Context(), endingAt(expected), &message.Message{Topic: "orders", QueueID: 3})
	conflict, ok := errors.AsType[*warmlog.ConflictError](err)
	want := warmlog.ConflictError{Topic: "orders", QueueID: 3, Expected: expected, End: actual}
	if !ok || *conflict != want || !errors.Is(err, warmlog.ErrConflict) {
		t.Fatalf("error %v, want %v", err, &want)
	}
	if now := s.Stats().Written; placed != nil || now != written {
		t.Fatalf("places %v, and the log has grown from %d to %d", placed, written, now)
	}
}

func TestPutAppendsOnlyAtTheExpectedEnd(t *testing.T) {
	dir, o := t.TempDir(), replicaOptions(warmlog.Written, getmessage.Master)
	s := storetest.Create(t, dir, o)
	wantConflict(t, s, 1, 0)
	if queues := s.Queues(); len(queues) > 0 || s.Health() != nil {
		t.Fatalf("a conflict has left the queues %v and the health %v", queues, s.Health())
	}
	first, second := storetest.Message("orders", 3, 0, 10), storetest.Message("orders", 3, 1, 10)
	placed, err := s.Put(t.Context(), endingAt(0), first, second)
	if err != nil || placed[1].QueueOffset != 1 || placed[1].QueueID != 3 {
		t.Fatal(placed, err)
	}
	wantConflict(t, s, 0, 2)
	wantConflict(t, s, 3, 2)

	must(t, s.Close())
	s = storetest.Create(t, dir, o)
	wantConflict(t, s, 0, 2)
	storetest.Whole(t, s, "orders", 3, 2)

	must(t, s.DeleteTopic(t.Context(), "orders"))
	wantConflict(t, s, 2, 0)
	_, err = s.Put(t.Context(), endingAt(0), first)
	must(t, err)
}

var errUnconfirmed = errors.New("no replica has confirmed the message")

// stallReplicas makes appends fail after their write, and hides their messages, as silent slaves do.
func stallReplicas(t *testing.T, s *warmlog.Store) {
	must(t, parts.Of(s).SetVisibleLimit(s.Stats().Written))
	parts.Of(s).SetReplicas(func() error { return nil }, func(_ context.Context, end int64) (int, error) {
		if _, visible := s.Bounds(); end > visible {
			return 0, errUnconfirmed
		}
		return 1, nil
	}, nil)
}

func TestExpectedEndCountsMessagesThatReadersDoNotSee(t *testing.T) {
	s := storetest.Create(t, t.TempDir(), replicaOptions(warmlog.Written, getmessage.Master))
	stallReplicas(t, s)
	placed, err := s.Put(t.Context(), endingAt(0), storetest.Message("orders", 3, 0, 10))
	if !errors.Is(err, errUnconfirmed) || len(placed) != 1 {
		t.Fatal(placed, err)
	}
	wantConflict(t, s, 0, 1)
}

func TestOneOfTheWritersThatExpectAnEndWins(t *testing.T) {
	const writers, messages = 4, 300
	s := storetest.Create(t, t.TempDir(), replicaOptions(warmlog.Written, getmessage.Master))
	var wins atomic.Int64
	var all sync.WaitGroup
	for range writers {
		all.Go(func() {
			for end := int64(0); end < messages; {
				_, err := s.Put(t.Context(), endingAt(end), storetest.Message("orders", 3, end, 10))
				if conflict, ok := errors.AsType[*warmlog.ConflictError](err); ok {
					end = conflict.End
				} else if err == nil {
					end++
					wins.Add(1)
				} else {
					t.Error(err)
					return
				}
			}
		})
	}
	waitfor.Return(t, "the writers", all.Wait)
	if wins.Load() != messages {
		t.Errorf("%d appends have succeeded, want %d", wins.Load(), messages)
	}
	storetest.Whole(t, s, "orders", 3, messages)
}

func TestExpectedEndThatCannotApplyIsInvalid(t *testing.T) {
	s := storetest.Create(t, t.TempDir(), replicaOptions(warmlog.Written, getmessage.Master))
	for name, c := range map[string]struct {
		end int64
		ms  []*message.Message
	}{
		"negative":   {-1, []*message.Message{{Topic: "a"}}},
		"no message": {0, nil},
		"nil":        {0, []*message.Message{{Topic: "a"}, nil}},
		"a gap":      {0, []*message.Message{{Topic: "a"}, {Topic: "a", SysFlag: message.SysFlagRollback}}},
		"no queue":   {0, []*message.Message{{Topic: "a", SysFlag: message.SysFlagPrepared}}},
	} {
		if _, err := s.Put(t.Context(), endingAt(c.end), c.ms...); !errors.Is(err, warmlog.ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if written := s.Stats().Written; written != 0 {
		t.Errorf("the log has %d bytes", written)
	}
}

// batchOf returns a message for each word of a text. A word has a topic, which is "o" for orders or "x" for the outbox,
// the digit of a queue, and a unique key, which may be empty.
func batchOf(text string) (ms []*message.Message) {
	topics := map[byte]string{'o': "orders", 'x': "outbox"}
	for word := range strings.FieldsSeq(text) {
		m := &message.Message{Topic: topics[word[0]], QueueID: int32(word[1] - '0'), UniqueKey: word[2:]}
		m.Body = []byte(word)
		ms = append(ms, m)
	}
	return ms
}

// wantTakenKey checks that an append writes nothing, and that its conflict names a key and the end of the queue.
func wantTakenKey(t *testing.T, s *warmlog.Store, o warmlog.PutOptions, ms []*message.Message, key string, end int64) {
	t.Helper()
	before := s.Stats()
	placed, err := s.Put(t.Context(), o, ms...)
	conflict, ok := errors.AsType[*warmlog.ConflictError](err)
	want := warmlog.ConflictError{
		Topic: ms[0].Topic, QueueID: ms[0].QueueID, Expected: *o.ExpectedEnd, End: end, UniqueKey: key,
	}
	if !ok || *conflict != want || !strings.Contains(err.Error(), `key "`+key+`" is taken`) || placed != nil {
		t.Fatalf("%v, %v; want %v", placed, err, &want)
	}
	if now := s.Stats(); now.Written != before.Written || *now.Deduplication != *before.Deduplication {
		t.Fatalf("the log has grown by %d bytes, and the window is %+v", now.Written-before.Written, now.Deduplication)
	}
	must(t, s.Health())
}

func TestExpectedEndAppliesToTheFirstQueueOfAnOutboxBatch(t *testing.T) {
	o, _ := deduplicating(getmessage.Master)
	s := storetest.Create(t, t.TempDir(), o)
	storetest.Append(t, s, "outbox", 3, 0, 5)
	first := mustPut(t, s, endingAt(0), batchOf("o3a x3b o3c o1d"))
	for i, want := range []int64{0, 5, 1, 0} {
		if first[i].QueueOffset != want || first[i].Duplicate {
			t.Errorf("message %d: %+v, want offset %d", i, first[i], want)
		}
	}
	wantOriginals(t, s, endingAt(0), batchOf("o3a x3b o3c o1d"), first)
	if _, err := s.Put(t.Context(), endingAt(1), batchOf("o3 x3")...); !errors.Is(err, warmlog.ErrConflict) {
		t.Error(err)
	}
	wantConflict(t, s, 1, 2)
	if end, err := s.QueueEnd(t.Context(), "outbox", 3); end != 6 {
		t.Errorf("the outbox ends at %d: %v", end, err)
	}
}

func TestExpectedEndRefusesKeysThatAreTakenElsewhere(t *testing.T) {
	type row struct {
		expected   int64
		batch, key string
		end        int64
	}
	o, _ := deduplicating(getmessage.Master)
	storetest.Each(t, map[string]row{
		"another queue":           {0, "o1a", "a", 0},
		"another queue, in part":  {0, "o1a o1new", "a", 0},
		"another offset":          {99, "o0a", "a", 3},
		"the end of the queue":    {3, "o0a", "a", 3},
		"another order":           {0, "o0b o0a", "b", 3},
		"a gap":                   {0, "o0a o0c", "a", 3},
		"a new message after":     {0, "o0a o0new", "a", 3},
		"a new message before":    {3, "o0new o0b", "b", 3},
		"a new key twice":         {3, "o0new o0new", "new", 3},
		"a taken key twice":       {0, "o0a o0a", "a", 3},
		"one key for two queues":  {3, "o0new o1new", "new", 3},
		"a keyless outbox":        {0, "o0a o0b o0c x0", "a", 3},
		"a new key in the outbox": {0, "o0a o0b o0c x0new", "a", 3},
		"a taken outbox":          {3, "o0new x0sent", "sent", 3},
	}, func(t *testing.T, r row) {
		s := storetest.Create(t, t.TempDir(), o)
		mustPut(t, s, endingAt(0), batchOf("o0a o0b o0c x0sent"))
		wantTakenKey(t, s, endingAt(r.expected), batchOf(r.batch), r.key, r.end)
		wantNew(t, s, unique("new"))
	})
}

// A timer and a prepared message hold their keys in a queue that they have not entered. Both have the offset 0.
func TestWaitingMessageIsNotAtTheExpectedEnd(t *testing.T) {
	o, _ := deduplicating(getmessage.Master)
	s := storetest.Create(t, t.TempDir(), o)
	scheduler, err := schedule.Open(s, schedule.Options{})
	must(t, err)
	_, timer, err := scheduler.Append(t.Context(), unique("timer"), s.Now().Add(time.Hour))
	must(t, err)
	prepared := wantNew(t, s, &message.Message{Topic: "orders", UniqueKey: "half", SysFlag: message.SysFlagPrepared})
	for _, s := range []*warmlog.Store{s, storetest.Create(t, storetest.CopyRunning(t, s.Dir()), o)} {
		for key, at := range map[string]warmlog.Appended{"timer": timer, "half": prepared} {
			wantTakenKey(t, s, endingAt(at.QueueOffset), batchOf("o0"+key), key, 0)
			wantTakenKey(t, s, keyedAt(key, at.QueueOffset), batchOf("o0"), key, 0)
		}
	}
}

func TestExpectedEndHoldsWithABatchKey(t *testing.T) {
	o, _ := deduplicating(getmessage.Master)
	s := storetest.Create(t, t.TempDir(), o)
	mustPut(t, s, endingAt(0), batchOf("o0single"))
	if _, err := s.Put(t.Context(), keyedAt("k", 0), batchOf("o0 x0 o0")...); !errors.Is(err, warmlog.ErrConflict) {
		t.Fatal(err)
	}
	first := mustPut(t, s, keyedAt("k", 1), batchOf("o0 x0 o0")) // the conflict has taken no key
	mustPut(t, s, endingAt(3), batchOf("o0"))
	wantOriginals(t, s, keyedAt("k", 1), batchOf("o0 x0 o0"), first)

	wantTakenKey(t, s, keyedAt("k", 4), batchOf("o0 x0 o0"), "k", 4)
	wantTakenKey(t, s, keyedAt("k", 1), batchOf("o1 x0 o1"), "k", 0)
	for _, other := range []string{"o0", "o0 x0 o0 o0", "o0 o0 o0", "o0 x0 o0 x0"} {
		wantTakenKey(t, s, keyedAt("k", 1), batchOf(other), "k", 4)
	}
	wantTakenKey(t, s, keyedAt("single", 0), batchOf("o0 o0"), "single", 4)
}
