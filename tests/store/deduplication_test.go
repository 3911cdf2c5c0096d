package store_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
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

const (
	keyWindow  = time.Minute
	windowKeys = 1024 // that fit into the memory of deduplicating
)

// deduplicating returns options with deduplication, and a function that advances their clock.
func deduplicating(role getmessage.Role) (warmlog.Options, func(time.Duration)) {
	var now atomic.Int64
	now.Store(time.Now().UnixMilli())
	o := replicaOptions(warmlog.Written, role)
	o.Clock = func() time.Time { return time.UnixMilli(now.Load()) }
	o.Deduplication = warmlog.Deduplication{Window: keyWindow, MaxBytes: 64 * windowKeys}
	return o, func(d time.Duration) { now.Add(d.Milliseconds()) }
}

func unique(key string) *message.Message {
	return &message.Message{Topic: "orders", UniqueKey: key, Body: []byte(key)}
}

// wantNew checks that a message is stored, and returns its place.
func wantNew(t *testing.T, s *warmlog.Store, m *message.Message) warmlog.Appended {
	t.Helper()
	written := s.Stats().Written
	at, err := s.Append(t.Context(), m)
	if err != nil || at.Duplicate || at.PhysicalOffset < written {
		t.Fatalf("%q is not stored after %d: %+v, %v", m.UniqueKey, written, at, err)
	}
	return at
}

// wantDuplicate checks that an append writes nothing, and returns the place of an original.
func wantDuplicate(t *testing.T, s *warmlog.Store, m *message.Message, original warmlog.Appended) {
	t.Helper()
	written := s.Stats().Written
	at, err := s.Append(t.Context(), m)
	original.Duplicate, original.Replicas = true, at.Replicas
	if now := s.Stats().Written; err != nil || at != original || now != written {
		t.Fatalf("%q: %+v, %v, %d bytes written; want %+v", m.UniqueKey, at, err, now-written, original)
	}
}

// Only the store of a broker compares the bodies of messages with the property that a broker adds.
func TestUniqueKeyIsTakenWhateverTheBody(t *testing.T) {
	o, _ := deduplicating(getmessage.Master)
	s := storetest.Create(t, t.TempDir(), o)
	m := unique("a")
	m.Properties = []message.Property{{Name: "CLUSTER", Value: "DefaultCluster"}}
	first := wantNew(t, s, m)
	m.Body = []byte("another body")
	wantDuplicate(t, s, m, first)
}

func TestUniqueKeyIsTakenInItsTopicForTheWindow(t *testing.T) {
	o, advance := deduplicating(getmessage.Master)
	s := storetest.Create(t, t.TempDir(), o)
	first := wantNew(t, s, &message.Message{Topic: "orders", QueueID: 2, UniqueKey: "a b"})
	wantNew(t, s, &message.Message{Topic: "refunds", UniqueKey: "a b"})
	wantNew(t, s, unique("a"))
	for range 2 {
		wantNew(t, s, unique(""))
	}

	advance(keyWindow)
	wantDuplicate(t, s, &message.Message{Topic: "orders", QueueID: 7, UniqueKey: "a b"}, first)
	property := []message.Property{{Name: message.PropUniqueKey, Value: "a b"}}
	wantDuplicate(t, s, &message.Message{Topic: "orders", Properties: property}, first)
	if _, err := s.QueueEnd(t.Context(), "orders", 7); !errors.Is(err, warmlog.ErrUnknownQueue) {
		t.Errorf("a duplicate has created its queue: %v", err)
	}
	want := warmlog.DeduplicationStats{Keys: 3, Duplicates: 2, Window: keyWindow}
	if got := *s.Stats().Deduplication; got != want {
		t.Errorf("%+v, want %+v", got, want)
	}

	advance(time.Millisecond)
	second := wantNew(t, s, unique("a b"))
	wantDuplicate(t, s, unique("a b"), second)
	advance(2 * keyWindow)
	waitfor.Equal(t, "the keys of an idle store", 0, func() int { return s.Stats().Deduplication.Keys })
}

func TestBatchLeavesOutItsDuplicates(t *testing.T) {
	o, _ := deduplicating(getmessage.Master)
	s := storetest.Create(t, t.TempDir(), o)
	wantNew(t, s, unique("a"))
	batch := []*message.Message{unique("a"), unique("b"), unique(""), unique("b"), unique("a")}
	placed, err := s.Put(t.Context(), warmlog.PutOptions{}, batch...)
	must(t, err)
	var got []string
	for _, at := range placed {
		got = append(got, fmt.Sprint(at.QueueOffset, at.Duplicate))
	}
	if want := []string{"0 true", "1 false", "2 false", "1 true", "0 true"}; !slices.Equal(got, want) {
		t.Errorf("places %q, want %q", got, want)
	}
	if end, err := s.QueueEnd(t.Context(), "orders", 0); end != 3 { // the batch is whole, or it would be hidden
		t.Errorf("the queue ends at %d: %v", end, err)
	}
}

func TestRetryWithAnExpectedEndIsADuplicateAndNoConflict(t *testing.T) {
	o, _ := deduplicating(getmessage.Master)
	s := storetest.Create(t, t.TempDir(), o)
	for _, isRetry := range []bool{false, true} {
		placed, err := s.Put(t.Context(), endingAt(0), unique("a"), unique("b"))
		if err != nil || placed[1].QueueOffset != 1 || placed[1].Duplicate != isRetry {
			t.Fatal(placed, err)
		}
	}
	if _, err := s.Put(t.Context(), endingAt(0), unique("a"), unique("c")); !errors.Is(err, warmlog.ErrConflict) {
		t.Fatal(err)
	}
	wantNew(t, s, unique("c")) // a refused message takes no key
}

func TestDuplicateWaitsLikeItsOriginal(t *testing.T) {
	o, _ := deduplicating(getmessage.Master)
	s := storetest.Create(t, t.TempDir(), o)
	confirmed := wantNew(t, s, unique("confirmed"))
	stallReplicas(t, s)
	placed, err := s.Put(t.Context(), warmlog.PutOptions{}, unique("a"), unique("b"))
	if !errors.Is(err, errUnconfirmed) {
		t.Fatal(err)
	}
	wantDuplicate(t, s, unique("confirmed"), confirmed)

	// A slave with only the first message of the batch would remove it in a promotion.
	parts.Of(s).SetReplicas(func() error { return nil }, func(_ context.Context, end int64) (int, error) {
		if end > placed[1].PhysicalOffset {
			return 0, errUnconfirmed
		}
		return 1, nil
	}, nil)
	if at, err := s.Append(t.Context(), unique("a")); !errors.Is(err, errUnconfirmed) || !at.Duplicate {
		t.Fatal(at, err)
	}
	done := make(chan error, 1)
	parts.Of(s).AppendAsync(unique("a"), false, func(_ parts.Appended, err error) { done <- err })
	if err := waitfor.Receive(t, "the asynchronous duplicate", done); !errors.Is(err, errUnconfirmed) {
		t.Fatal(err)
	}

	parts.Of(s).SetReplicas(nil, nil, nil)
	must(t, parts.Of(s).SetVisibleLimit(math.MaxInt64))
	last := wantNew(t, s, unique("unsynced"))
	at, err := storetest.PutOne(t.Context(), s, warmlog.Flushed, unique("unsynced"))
	if durable := s.Stats().OnDisk.Durable; err != nil || !at.Duplicate || durable <= last.PhysicalOffset {
		t.Fatalf("%+v, %v; the log is durable up to %d", at, err, durable)
	}
}

func TestDuplicateOfABufferedMessageIsWritten(t *testing.T) {
	o, _ := deduplicating(getmessage.Master)
	s := storetest.Create(t, t.TempDir(), o)
	for i := range 100 {
		m := unique(fmt.Sprint(i))
		parts.Of(s).AppendAsync(m, false, nil)
		at, err := s.Append(t.Context(), m)
		if written := parts.Of(s).Ends().Written; err != nil || !at.Duplicate || written <= at.PhysicalOffset {
			t.Fatalf("%+v, %v; the log is written up to %d", at, err, written)
		}
	}
}

func TestKeysOutlastTheProcess(t *testing.T) {
	o, advance := deduplicating(getmessage.Master)
	s := storetest.Create(t, t.TempDir(), o)
	var places []warmlog.Appended
	for i := range 900 { // several segments
		places = append(places, wantNew(t, s, unique(fmt.Sprint(i))))
		advance(keyWindow / 500)
	}
	killed := storetest.CopyRunning(t, s.Dir())
	must(t, s.Close())
	for _, dir := range []string{s.Dir(), killed} {
		s := storetest.Create(t, dir, o)
		for i := 400; i < len(places); i++ {
			wantDuplicate(t, s, unique(fmt.Sprint(i)), places[i])
		}
		wantNew(t, s, unique("399"))
	}
}

func TestFullWindowForgetsTheOldestKeysAndReportsIt(t *testing.T) {
	o, advance := deduplicating(getmessage.Master)
	s := storetest.Create(t, t.TempDir(), o)
	var places []warmlog.Appended
	for i := range 3 * windowKeys {
		places = append(places, wantNew(t, s, unique(fmt.Sprint(i))))
		advance(time.Millisecond)
	}
	check := func() {
		t.Helper()
		want := warmlog.DeduplicationStats{Keys: windowKeys, Window: (windowKeys + 1) * time.Millisecond}
		c := storetest.Condition(s, warmlog.DeduplicationShortened, "")
		if got := *s.Stats().Deduplication; got != want || c == nil || !strings.Contains(c.Err.Error(), "MaxBytes") {
			t.Fatalf("%+v with the condition %v, want %+v", got, c, want)
		}
		must(t, s.Health())
		wantDuplicate(t, s, unique(fmt.Sprint(2*windowKeys)), places[2*windowKeys])
	}
	check()
	must(t, s.Close())
	s = storetest.Create(t, s.Dir(), o)
	check()
	wantNew(t, s, unique(fmt.Sprint(2*windowKeys-1)))
	advance(keyWindow)
	if c := storetest.Condition(s, warmlog.DeduplicationShortened, ""); c != nil {
		t.Errorf("the condition lasts: %v", c.Err)
	}
}

func TestRetentionShortensTheWindow(t *testing.T) {
	o, _ := deduplicating(getmessage.Master)
	o.Retention.MaxBytes = 2 * replicaSegment
	s := storetest.Create(t, t.TempDir(), o)
	wantNew(t, s, unique("a"))
	storetest.Append(t, s, "others", 0, 0, 1000)
	_, err := s.Retain(t.Context())
	must(t, err)
	wantNew(t, s, unique("a"))
	c := storetest.Condition(s, warmlog.DeduplicationShortened, "")
	if c == nil || !strings.Contains(c.Err.Error(), "retention") {
		t.Errorf("condition %v", c)
	}
}

func TestDeletionFreesTheKeysOfItsQueue(t *testing.T) {
	o, _ := deduplicating(getmessage.Master)
	s := storetest.Create(t, t.TempDir(), o)
	wantNew(t, s, &message.Message{Topic: "orders", QueueID: 1, UniqueKey: "deleted"})
	kept := wantNew(t, s, unique("kept"))
	must(t, s.DeleteQueue(t.Context(), "orders", 1))
	second := wantNew(t, s, unique("deleted"))
	must(t, s.Close())
	s = storetest.Create(t, s.Dir(), o)
	wantDuplicate(t, s, unique("deleted"), second)
	wantDuplicate(t, s, unique("kept"), kept)
}

func TestTrimmedMessageKeepsItsKey(t *testing.T) {
	o, _ := deduplicating(getmessage.Master)
	s := storetest.Create(t, t.TempDir(), o)
	first := wantNew(t, s, unique("a"))
	must(t, s.Trim(t.Context(), "orders", 0, storetest.Append(t, s, "orders", 0, 1, 300)))
	_, err := s.Retain(t.Context())
	must(t, err)
	must(t, s.Close())
	wantDuplicate(t, storetest.Create(t, s.Dir(), o), unique("a"), first)
}

func TestPromotedSlaveKnowsTheKeysOfItsLog(t *testing.T) {
	for _, loss := range []string{"truncation", "open batch", "start over"} {
		t.Run(loss, func(t *testing.T) {
			o, _ := deduplicating(getmessage.Master)
			master := storetest.Create(t, t.TempDir(), o)
			o.Role = getmessage.Slave
			slave := storetest.Create(t, t.TempDir(), o)
			var kept warmlog.Appended
			for i := range 200 { // past a blank
				kept = wantNew(t, master, unique(fmt.Sprint(i)))
			}
			batch, err := master.Put(t.Context(), warmlog.PutOptions{}, unique("lost"), unique("lost too"))
			must(t, err)
			replicate(t, slave, master, batch[1].PhysicalOffset)
			switch loss {
			case "truncation":
				replicate(t, slave, master, master.Stats().Written)
				must(t, parts.Of(slave).Truncate(t.Context(), batch[0].PhysicalOffset))
			case "start over":
				must(t, parts.Of(slave).StartOver(t.Context()))
				replicate(t, slave, master, batch[0].PhysicalOffset)
			}
			must(t, slave.SetRole(t.Context(), getmessage.Master))
			wantNew(t, slave, unique("another at its place"))
			wantNew(t, slave, unique("lost"))
			wantDuplicate(t, slave, unique("199"), kept)
		})
	}
}

func TestMessagesThatRepeatAKeyOnPurposeAreStored(t *testing.T) {
	o, _ := deduplicating(getmessage.Master)
	s := storetest.Create(t, t.TempDir(), o)
	wantNew(t, s, unique("a"))
	for _, m := range []message.Message{
		{Topic: "orders", ReconsumeTimes: 1}, {Topic: "orders", SysFlag: message.SysFlagCommit},
		{Topic: "orders", SysFlag: message.SysFlagRollback}, {Topic: "%RETRY%billing"}, {Topic: "%DLQ%billing"},
	} {
		m.UniqueKey = "a"
		wantNew(t, s, &m)
		wantNew(t, s, &m)
	}
}

func TestTimerIsScheduledOnceAndDelivered(t *testing.T) {
	o, advance := deduplicating(getmessage.Master)
	s := storetest.Create(t, t.TempDir(), o)
	scheduler, err := schedule.Open(s, schedule.Options{})
	must(t, err)
	due := s.Now().Add(time.Second)
	id, first, err := scheduler.Append(t.Context(), unique("a"), due)
	must(t, err)
	for range 2 { // before the delivery, and after it
		again, at, err := scheduler.Append(t.Context(), unique("a"), due)
		if err != nil || again != id || !at.Duplicate || at.PhysicalOffset != first.PhysicalOffset {
			t.Fatalf("ID %d at %+v, %v; want %d at %+v", again, at, err, id, first)
		}
		advance(time.Second)
		scheduler.Wake()
		if end, err := s.QueueEnd(t.Context(), "orders", 0); end != 1 {
			t.Fatalf("the queue ends at %d: %v", end, err)
		}
	}
}

func TestUniqueKeyIsRefusedWhereItWouldNotProtect(t *testing.T) {
	s := storetest.Create(t, t.TempDir(), replicaOptions(warmlog.Written, getmessage.Master))
	if _, err := s.Append(t.Context(), unique("a")); !errors.Is(err, warmlog.ErrInvalid) {
		t.Errorf("without deduplication: %v", err)
	}
	m := &message.Message{Topic: "orders", Properties: []message.Property{{Name: message.PropUniqueKey, Value: "b"}}}
	wantNew(t, s, m)
	wantNew(t, s, m)
	for _, key := range []string{"a", "b\x01"} {
		m.UniqueKey = key
		if err := m.Validate(false); !errors.Is(err, warmlog.ErrInvalid) {
			t.Errorf("UniqueKey %q beside the property: %v", key, err)
		}
	}
	for _, d := range []warmlog.Deduplication{
		{Window: -time.Second}, {Window: 120}, {Window: time.Minute, MaxBytes: 1000}, {MaxBytes: math.MaxInt64},
	} {
		_, err := warmlog.Open(t.TempDir(), warmlog.Options{Deduplication: d})
		if err == nil || !strings.Contains(err.Error(), "Options.Deduplication") {
			t.Errorf("%+v: %v", d, err)
		}
	}
}

// A duplicate needs no space. If its retry failed, the producer would take a stored message for a refused one.
func TestDuplicateSucceedsAboveTheLimitOfDiskUse(t *testing.T) {
	o, _ := deduplicating(getmessage.Master)
	s := storetest.Create(t, t.TempDir(), o)
	first := wantNew(t, s, unique("first"))
	must(t, s.SetRetention(warmlog.Retention{RefuseAbove: 1}))
	storetest.Await(t, "the disk is above its limit", func() bool { return errors.Is(s.Health(), warmlog.ErrNoSpace) })

	again, err := s.Append(t.Context(), unique("first"))
	if err != nil || !again.Duplicate || again.PhysicalOffset != first.PhysicalOffset {
		t.Errorf("the retry gets %+v, %v, want the place %+v", again, err, first)
	}
	written := s.Stats().Written
	for name, batch := range map[string][]*message.Message{
		"a new key":              {unique("second")},
		"no key":                 {unique("")},
		"a duplicate and others": {unique("first"), unique("third")},
	} {
		if _, err := s.Put(t.Context(), warmlog.PutOptions{}, batch...); !errors.Is(err, warmlog.ErrNoSpace) {
			t.Errorf("a batch with %s gets %v", name, err)
		}
	}
	if now := s.Stats().Written; now != written {
		t.Errorf("the log has grown from %d to %d", written, now)
	}
}
