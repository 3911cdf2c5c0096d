package store_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/retention"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/internal/testing/allocs"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

const trimSegment = 16 << 10

// trimOptions are those of a store whose retention runs only when it is asked or woken.
func trimOptions() warmlog.Options {
	return storetest.ManualRetention(warmlog.Options{SegmentSize: trimSegment})
}

// retainingEvery returns the options for a test of retention in the background.
func retainingEvery(interval time.Duration) warmlog.Options {
	return warmlog.Options{SegmentSize: trimSegment, Retention: warmlog.Retention{Interval: interval}}
}

// addKeyed appends n messages with the key "k" to queue 0 of a topic, which ends at an offset.
func addKeyed(t testing.TB, s *warmlog.Store, topic string, from, n int64) (all []warmlog.Appended) {
	t.Helper()
	for off := from; off < from+n; off++ {
		m := storetest.Message(topic, 0, off, 300)
		m.Keys = "k"
		at, err := s.Append(t.Context(), m)
		must(t, err)
		all = append(all, at)
	}
	return all
}

func offsetsBetween(low, end int64) (all []int64) {
	for off := low; off < end; off++ {
		all = append(all, off)
	}
	return all
}

// shows checks that each reader and search finds exactly the messages between two offsets in queue 0 of a topic.
func shows(t *testing.T, s *warmlog.Store, topic string, low, end int64) {
	t.Helper()
	ctx, want := t.Context(), offsetsBetween(low, end)
	hasBounds(t, s, topic, 0, low, end)
	var b getmessage.Batch
	defer b.Release()
	must(t, s.Get(ctx, &getmessage.Request{Topic: topic}, &b))
	if low > 0 && (b.Status != getmessage.OffsetTooSmall || b.Lost != low || b.MinOffset != low) {
		t.Errorf("Get at 0: %v, %d lost, minimum %d; want %d", b.Status, b.Lost, b.MinOffset, low)
	}
	if got := storetest.Drain(t, s, topic, 0, low).Offsets; !slices.Equal(got, want) {
		t.Errorf("Get: %s, want %d to %d", storetest.Short(got), low, end)
	}
	if got, errs := storetest.Messages(t, s, topic, 0); !slices.Equal(got, want) || len(errs) > 0 {
		t.Errorf("Messages: %s, %v, want %d to %d", storetest.Short(got), errs, low, end)
	}
	for _, bound := range []consumequeue.Bound{consumequeue.Lower, consumequeue.Upper} {
		if off, err := s.OffsetByTime(ctx, topic, 0, 1, bound); off != low || err != nil {
			t.Errorf("OffsetByTime with bound %d: %d, %v, want %d", bound, off, err, low)
		}
	}
	found, err := s.FindByKey(ctx, warmlog.KeyQuery{Topic: topic, Key: "k", Max: 10_000})
	must(t, err)
	if len(found.Offsets) != len(want) {
		t.Fatalf("FindByKey: %d messages, want %d", len(found.Offsets), len(want))
	}
	physical, stored, err := s.Locate(ctx, topic, 0, 0)
	if err != nil || low == end && stored != 0 || low < end && physical != found.Offsets[0] {
		t.Errorf("Locate: %d at %d, %v", physical, stored, err)
	}
	if low == end {
		return
	}
	for item, err := range s.FollowFrom(ctx, topic, 0, warmlog.Position{}) {
		if err != nil || item.QueueOffset() != low {
			t.Errorf("Follow begins with %d, %v, want %d", item.Next-1, err, low)
		}
		break
	}
	for item, err := range s.FollowMessages(ctx, warmlog.Position{}) {
		must(t, err)
		if string(item.Topic()) == topic && item.QueueID() == 0 {
			if item.QueueOffset() != low {
				t.Errorf("FollowMessages begins with %d, want %d", item.QueueOffset(), low)
			}
			break
		}
	}
}

func retain(t *testing.T, s *warmlog.Store) (begin int64) {
	t.Helper()
	_, err := s.Retain(t.Context())
	must(t, err)
	begin, _ = s.Bounds()
	return begin
}

func TestTrimmedMessagesAreGoneForEveryReader(t *testing.T) {
	t.Parallel()
	storetest.Each(t, map[string]bool{"with an index": false, "without": true}, func(t *testing.T, noIndex bool) {
		dir, o := t.TempDir(), trimOptions()
		o.NoIndex = noIndex
		s := storetest.Create(t, dir, o)
		addKeyed(t, s, "other", 0, 3)
		addKeyed(t, s, "orders", 0, 100)
		follower := storetest.Open(t, dir, warmlog.Options{})
		shows(t, follower, "orders", 0, 100)
		must(t, s.Trim(t.Context(), "orders", 0, 60))
		shows(t, s, "orders", 60, 100)
		shows(t, s, "other", 0, 3)
		shows(t, follower, "orders", 60, 100)
		shows(t, storetest.Create(t, storetest.CopyRunning(t, dir), o), "orders", 60, 100)

		snapshot := t.TempDir()
		must(t, s.Snapshot(t.Context(), snapshot))
		shows(t, storetest.Open(t, snapshot, warmlog.Options{}), "orders", 60, 100)
		must(t, s.Trim(t.Context(), "other", 0, 3))
		for range 2 { // before and after the store has deleted its oldest segment
			must(t, s.Snapshot(t.Context(), snapshot))
			copied := storetest.Open(t, snapshot, warmlog.Options{})
			shows(t, copied, "other", 3, 3)
			if got, want := copied.Stats().Min, s.Stats().Min; got != want {
				t.Errorf("the snapshot begins at %d, the store at %d", got, want)
			}
			retain(t, s)
		}

		must(t, s.Trim(t.Context(), "orders", 0, 100))
		must(t, s.Close())
		must(t, os.RemoveAll(layout.Store(dir).ConsumeQueue()))
		s = storetest.Create(t, dir, o)
		shows(t, s, "orders", 100, 100)
		if begin := retain(t, s); begin != 2*trimSegment {
			t.Errorf("the log begins at %d, want only its last segment", begin)
		}
		addKeyed(t, s, "orders", 100, 2)
		shows(t, s, "orders", 100, 102)
		must(t, s.Checkpoint(t.Context()))
		storetest.Sound(t, s)
	})
}

func TestReadersUnderWayNoticeATrim(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), storetest.Create(t, t.TempDir(), trimOptions())
	addKeyed(t, s, "orders", 0, 20)
	var saved warmlog.Position
	for item, err := range s.FollowFrom(ctx, "orders", 0, warmlog.Position{}) {
		must(t, err)
		saved = item.Position
		break
	}
	var got []int64
	const gone = -1
	for v, err := range s.Messages(ctx, "orders", 0, 0) {
		if errors.Is(err, warmlog.ErrGone) {
			got = append(got, gone)
			continue
		}
		must(t, err)
		got = append(got, v.QueueOffset())
		must(t, s.Trim(ctx, "orders", 0, 18))
	}
	if !slices.Equal(got, []int64{0, gone, 18, 19}) {
		t.Errorf("Messages yields %v", got)
	}
	for item, err := range s.FollowFrom(ctx, "orders", 0, saved) {
		if !errors.Is(err, warmlog.ErrGone) || item.Next != 18 {
			t.Errorf("a saved position continues at %d: %v", item.Next, err)
		}
		break
	}
	woken := make(chan getmessage.Woken, 1)
	s.Register(&getmessage.Request{Topic: "orders", Offset: 5}, time.Time{}, func(w getmessage.Woken) { woken <- w })
	if w := waitfor.Receive(t, "the waiter", woken); w.Cause != getmessage.Changed {
		t.Errorf("a waiter below the queue is woken with %v", w.Cause)
	}
}

func TestTrimRefusesWhatItCannotDo(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	ctx, s := t.Context(), storetest.Create(t, dir, trimOptions())
	addKeyed(t, s, "orders", 0, 10)
	must(t, s.Trim(ctx, "orders", 0, 4))
	_, end := s.Bounds()
	for _, c := range []struct {
		topic string
		id    int32
		below int64
		want  error
	}{
		{"orders", 0, 0, nil}, {"orders", 0, 3, nil}, {"orders", 0, 4, nil},
		{"orders", 0, 11, warmlog.ErrInvalid}, {"orders", 0, -1, warmlog.ErrInvalid},
		{"orders", 0, math.MaxInt64, warmlog.ErrInvalid},
		{"orders", 1, 0, warmlog.ErrUnknownQueue}, {"", -1, 0, warmlog.ErrUnknownQueue},
		{warmlog.JournalTopic, work.TrimQueue, 1, warmlog.ErrInvalid},
		{message.ScheduleTopic, 0, 0, warmlog.ErrInvalid},
	} {
		if err := s.Trim(ctx, c.topic, c.id, c.below); !errors.Is(err, c.want) {
			t.Errorf("Trim(%q, %d, %d): %v, want %v", c.topic, c.id, c.below, err, c.want)
		}
	}
	if _, now := s.Bounds(); now != end {
		t.Errorf("%d bytes were written", now-end)
	}
	forged := &message.Message{Topic: warmlog.JournalTopic, QueueID: work.TrimQueue, Body: []byte{1}}
	if _, err := s.Append(ctx, forged); !errors.Is(err, warmlog.ErrInvalid) {
		t.Errorf("append of a trim record: %v", err)
	}
	if err := s.DeleteTopic(ctx, warmlog.JournalTopic); !errors.Is(err, warmlog.ErrUnknownQueue) {
		t.Errorf("deletion of the trim records: %v", err)
	}
	shows(t, s, "orders", 4, 10)
	reader := storetest.Open(t, dir, warmlog.Options{})
	if err := reader.Trim(ctx, "orders", 0, 5); !errors.Is(err, warmlog.ErrReadOnly) {
		t.Errorf("read-only: %v", err)
	}
	must(t, s.SetRole(ctx, getmessage.Slave))
	if err := s.Trim(ctx, "orders", 0, 5); !errors.Is(err, warmlog.ErrRole) {
		t.Errorf("slave: %v", err)
	}
	must(t, s.SetRole(ctx, getmessage.Master))
	must(t, s.Close())
	if err := s.Trim(ctx, "orders", 0, 5); !errors.Is(err, warmlog.ErrClosed) {
		t.Errorf("closed: %v", err)
	}
}

// A trim that no replica has confirmed fails, and so does its repetition, although readers already see it.
func TestRepeatedTrimWaitsForTheFirstOne(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), storetest.Create(t, t.TempDir(), trimOptions())
	addKeyed(t, s, "orders", 0, 10)
	_, confirmed := s.Bounds()
	errAlone := errors.New("no replica")
	parts.Of(s).SetReplicas(func() error { return nil }, func(_ context.Context, end int64) (int, error) {
		if end > confirmed {
			return 0, errAlone
		}
		return 1, nil
	}, nil)
	for range 2 {
		if err := s.Trim(ctx, "orders", 0, 5); !errors.Is(err, errAlone) {
			t.Fatalf("without a replica: %v", err)
		}
	}
	_, confirmed = s.Bounds()
	must(t, s.Trim(ctx, "orders", 0, 5))
	if st := s.Stats(); st.OnDisk.Durable != st.Written {
		t.Errorf("the log is on disk up to %d of %d", st.OnDisk.Durable, st.Written)
	}
}

func TestTrimPassesACorruptMessage(t *testing.T) {
	t.Parallel()
	storetest.Each(t, map[string]int64{"in the middle": 4, "at the end": 9}, func(t *testing.T, victim int64) {
		dir := t.TempDir()
		s := storetest.Create(t, dir, trimOptions())
		all := addKeyed(t, s, "orders", 0, 10)
		must(t, s.Checkpoint(t.Context()))
		storetest.FlipInLog(t, dir, trimSegment, all[victim].PhysicalOffset+200)
		must(t, s.Trim(t.Context(), "orders", 0, victim+1))
		hasBounds(t, s, "orders", 0, victim+1, 10)
	})
}

func TestSegmentsOfDeletedQueuesGoWithoutATrim(t *testing.T) {
	t.Parallel()
	deletions := map[string]func(*warmlog.Store) error{
		"topic": func(s *warmlog.Store) error { return s.DeleteTopic(context.Background(), "orders") },
		"queue": func(s *warmlog.Store) error { return s.DeleteQueue(context.Background(), "orders", 0) },
	}
	storetest.Each(t, deletions, func(t *testing.T, deleteOrders func(*warmlog.Store) error) {
		dir := t.TempDir()
		s := storetest.Create(t, dir, trimOptions())
		addKeyed(t, s, "orders", 0, 100)
		audit := addKeyed(t, s, "audit", 0, 1)[0].PhysicalOffset
		addKeyed(t, s, "orders", 100, 100)
		must(t, deleteOrders(s))
		if begin := retain(t, s); begin != audit-audit%trimSegment || s.Stats().KeptBy != "audit" {
			t.Fatalf("the log begins at %d, kept by %q", begin, s.Stats().KeptBy)
		}

		// The next generation of the queue keeps its segments, and a restart needs no call of Retain.
		next := addKeyed(t, s, "orders", 0, 100)[0].PhysicalOffset
		must(t, s.DeleteTopic(t.Context(), "audit"))
		must(t, s.Close())
		s = storetest.Create(t, dir, retainingEvery(time.Hour))
		waitfor.True(t, "the deletion of segments", func() bool { return s.Stats().Min == next-next%trimSegment })
		retain(t, s)
		shows(t, s, "orders", 0, 100)
	})
}

func TestSegmentsWithoutLiveRecordsAreDeleted(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	ctx, s := t.Context(), storetest.Create(t, dir, trimOptions())
	addKeyed(t, s, "deleted", 0, 100)
	audit := addKeyed(t, s, "audit", 0, 1)
	orders := addKeyed(t, s, "orders", 0, 200)
	if begin := retain(t, s); begin != 0 || s.Stats().KeptBy != "" {
		t.Fatalf("a store without removals begins at %d, kept by %q", begin, s.Stats().KeptBy)
	}
	must(t, s.DeleteTopic(ctx, "deleted"))
	segmentOf := func(at warmlog.Appended) int64 { return at.PhysicalOffset - at.PhysicalOffset%trimSegment }
	must(t, s.Trim(ctx, "orders", 0, 150))
	if begin := retain(t, s); begin != segmentOf(audit[0]) || s.Stats().KeptBy != "audit" {
		t.Fatalf("the log begins at %d, kept by %q", begin, s.Stats().KeptBy)
	}
	must(t, s.Trim(ctx, "audit", 0, 1))
	if begin := retain(t, s); begin != segmentOf(orders[150]) || s.Stats().KeptBy != "orders" {
		t.Fatalf("the log begins at %d, kept by %q", begin, s.Stats().KeptBy)
	}
	must(t, s.Health())
	shows(t, s, "orders", 150, 200)

	// Without a call of Retain, and with the numbering of queues that have no record left.
	must(t, s.Trim(ctx, "orders", 0, 200))
	must(t, s.Close())
	s = storetest.Create(t, dir, retainingEvery(time.Hour))
	waitfor.True(t, "one segment", func() bool { return len(s.Segments()) == 1 })
	must(t, s.Close())
	s = storetest.Create(t, dir, trimOptions())
	continuesAt(t, s, "audit", 0, 1)
	continuesAt(t, s, "orders", 0, 200)
	if _, err := os.Stat(layout.Store(dir).Floors()); !os.IsNotExist(err) {
		t.Errorf("four trims have a file: %v", err)
	}
}

func TestTrimmedMessagesAreNotUnread(t *testing.T) {
	t.Parallel()
	o := trimOptions()
	o.Retention.KeepUnread, o.Retention.Readers = true, storetest.StuckAt("orders", 0, map[string]int64{"g": 0})
	s := storetest.Create(t, t.TempDir(), o)
	addKeyed(t, s, "orders", 0, 100)
	must(t, s.Trim(t.Context(), "orders", 0, 100))
	gone, err := s.Retain(t.Context())
	if err != nil || len(gone) == 0 || len(gone[0].Unread) > 0 {
		t.Errorf("deleted %+v, %v", gone, err)
	}
}

func TestReopenedStoreReadsOnlyTheNewestTrims(t *testing.T) {
	long.Slow(t)
	const trims = 1100
	dir, o := t.TempDir(), trimOptions()
	o.SegmentSize = 1 << 20
	s := storetest.Create(t, dir, o)
	addKeyed(t, s, "orders", 0, trims+20)
	for off := range int64(trims) {
		must(t, s.Trim(t.Context(), "orders", 0, off+1))
	}
	retain(t, s)
	must(t, s.Trim(t.Context(), "orders", 0, trims+5))
	must(t, s.Close())
	reads := func() int64 {
		reader := storetest.Open(t, dir, warmlog.Options{})
		return storetest.Cost(t, func() { hasBounds(t, reader, "orders", 0, trims+5, trims+20) }).Calls
	}
	if n := reads(); n > trims/4 {
		t.Errorf("the first reader reads %d times", n)
	}
	path := layout.Store(dir).Floors()
	intact, err := os.ReadFile(path)
	must(t, err)
	for _, content := range []string{"", "{", `{"version":2}`, string(intact[:len(intact)-9]) + `000000"}`} {
		must(t, os.WriteFile(path, []byte(content), 0o644))
		if n := reads(); n < trims {
			t.Errorf("with the file %.20q the first reader reads only %d times", content, n)
		}
	}

	// The file outlives a truncation of the records that it sums up.
	must(t, os.WriteFile(path, intact, 0o644))
	s = storetest.Create(t, dir, o)
	physical, _, err := s.Locate(t.Context(), warmlog.JournalTopic, work.TrimQueue, trims-1)
	must(t, err)
	truncateMaster(t, s, physical)
	hasBounds(t, s, "orders", 0, trims-1, trims+20)
	addKeyed(t, s, "others", 0, 1)
	must(t, s.Trim(t.Context(), "others", 0, 1))
	must(t, s.Close())
	hasBounds(t, storetest.Open(t, dir, warmlog.Options{}), "orders", 0, trims-1, trims+20)
}

// trimModel is what the queues of some topics show, with the end of the log after each step.
type trimModel struct {
	bounds [3]struct{ low, end int64 }
	logEnd int64
}

// A master appends, trims, deletes, restarts, loses the end of its log and frees segments at random.
func TestTrimsMatchAModel(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	ctx, chance, dir, o := t.Context(), storetest.Chance(t), t.TempDir(), trimOptions()
	o.PauseRetention = true
	s := storetest.Create(t, dir, o)
	var m trimModel
	var history []trimModel // since the last step that a truncation cannot take back
	for step := range storetest.Rounds(150) {
		i := chance.IntN(len(m.bounds))
		topic, q := fmt.Sprint("topic", i), &m.bounds[i]
		switch n := chance.IntN(20); {
		case n < 8 || q.end == 0:
			q.end += int64(len(addKeyed(t, s, topic, q.end, 1+chance.Int64N(15))))
		case n < 14:
			below := q.end - chance.Int64N(min(q.end, 6))
			must(t, s.Trim(ctx, topic, 0, below))
			q.low = max(q.low, below)
		case n == 14:
			must(t, s.DeleteTopic(ctx, topic))
			q.low, q.end, history = 0, 0, nil
		case n < 17 && len(history) > 0:
			history = history[:1+chance.IntN(len(history))]
			m = history[len(history)-1]
			truncateMaster(t, s, m.logEnd)
		case n == 17:
			s.ResumeRetention()
			retain(t, s)
			history = nil
			fallthrough
		default:
			if n == 18 {
				dir = storetest.CopyRunning(t, dir)
			}
			must(t, s.Close())
			s = storetest.Create(t, dir, o)
		}
		_, m.logEnd = s.Bounds()
		history = append(history, m)
		for i, q := range m.bounds {
			if q.end > 0 && chance.IntN(2) == 0 { // unread trim points must be right later, too
				shows(t, s, fmt.Sprint("topic", i), q.low, q.end)
			}
		}
		if t.Failed() {
			t.Fatalf("after step %d", step)
		}
	}
}

func TestSlaveAppliesTrimsAndForgetsThemWhenItStartsOver(t *testing.T) {
	t.Parallel()
	ctx, o := t.Context(), trimOptions()
	master, other := storetest.Create(t, t.TempDir(), o), storetest.Create(t, t.TempDir(), o)
	o.Role = getmessage.Slave
	slave := storetest.Create(t, t.TempDir(), o)
	addKeyed(t, master, "orders", 0, 100)
	must(t, master.Trim(ctx, "orders", 0, 90))
	replicate(t, slave, master, master.Stats().Written)
	shows(t, slave, "orders", 90, 100)
	if begin := retain(t, slave); begin == 0 || begin != retain(t, master) {
		t.Errorf("the log of the slave begins at %d", begin)
	}
	must(t, parts.Of(slave).StartOver(ctx))
	addKeyed(t, other, "orders", 0, 100)
	must(t, other.Trim(ctx, "orders", 0, 7))
	replicate(t, slave, other, other.Stats().Written)
	shows(t, slave, "orders", 7, 100)
}

func TestCorruptTrimRecordShowsItsMessagesAgain(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := storetest.Create(t, dir, trimOptions())
	addKeyed(t, s, "orders", 0, 10)
	must(t, s.Trim(t.Context(), "orders", 0, 3))
	victim := s.Stats().Written
	must(t, s.Trim(t.Context(), "orders", 0, 6))
	addKeyed(t, s, "orders", 10, 5)
	must(t, s.Close())
	storetest.FlipInLog(t, dir, trimSegment, victim+95) // in the body
	s = storetest.Create(t, dir, trimOptions())
	hasBounds(t, s, "orders", 0, 3, 15)
	must(t, s.Trim(t.Context(), "orders", 0, 6))
	hasBounds(t, s, "orders", 0, 6, 15)
}

// The window of deduplication is read from the log at Open.
func TestUnusedSegmentsStayForDeduplication(t *testing.T) {
	t.Parallel()
	o, pass := agingOptions(0, nil)
	o.Deduplication.Window = time.Minute
	s := storetest.Create(t, t.TempDir(), o)
	addKeyed(t, s, "orders", 0, 100)
	must(t, s.Trim(t.Context(), "orders", 0, 100))
	pass(59 * time.Second)
	if begin := retain(t, s); begin != 0 {
		t.Errorf("within the window, the log begins at %d", begin)
	}
	pass(2 * time.Second)
	if retain(t, s); len(s.Segments()) != 1 {
		t.Errorf("after the window, %d segments are left", len(s.Segments()))
	}
}

func TestUnusedSegmentsStayForASlaveThatCopiesThem(t *testing.T) {
	t.Parallel()
	s := storetest.Create(t, t.TempDir(), trimOptions())
	parts.Of(s).Retention.SetSlowestSlave(func() retention.SlaveEnds {
		return retention.SlaveEnds{Connected: 2*trimSegment - 1, Lagging: math.MaxInt64}
	})
	addKeyed(t, s, "orders", 0, 200)
	must(t, s.Trim(t.Context(), "orders", 0, 200))
	if begin := retain(t, s); begin != trimSegment {
		t.Errorf("the log begins at %d", begin)
	}
}

// Without a scheduler, no keep point of the journal protects a delayed message.
func TestUndeliveredDelayedMessageKeepsItsSegment(t *testing.T) {
	t.Parallel()
	s := storetest.Create(t, t.TempDir(), trimOptions())
	addKeyed(t, s, message.ScheduleTopic, 0, 1)
	addKeyed(t, s, "orders", 0, 100)
	must(t, s.Trim(t.Context(), "orders", 0, 100))
	if begin := retain(t, s); begin != 0 || s.Stats().KeptBy != message.ScheduleTopic {
		t.Errorf("the log begins at %d, kept by %q", begin, s.Stats().KeptBy)
	}
}

func TestRepeatedChecksOfManyQueuesReadNothing(t *testing.T) {
	const queues = 500
	o, _ := agingOptions(0, map[string]time.Duration{"metrics": time.Hour})
	s := storetest.Create(t, t.TempDir(), o)
	for id := range int32(queues) {
		storetest.Append(t, s, "metrics", id, 0, 1)
	}
	retain(t, s)
	if cost := storetest.Cost(t, func() { retain(t, s) }); cost.Calls > queues/10 {
		t.Errorf("a check of %d queues reads %d times", queues, cost.Calls)
	}
}

func TestPullOfATrimmedQueueAllocatesNothing(t *testing.T) {
	long.WithoutRace(t)
	s := storetest.Create(t, t.TempDir(), trimOptions())
	addKeyed(t, s, "orders", 0, 20)
	must(t, s.Trim(t.Context(), "orders", 0, 10))
	var b getmessage.Batch
	defer b.Release()
	ctx, req := t.Context(), &getmessage.Request{Topic: "orders", Offset: 10}
	if n := allocs.PerCall(t, func() { _ = s.Get(ctx, req, &b) }).Objects; n > 0 || len(b.Records()) != 10 {
		t.Errorf("%v allocations for %d records", n, len(b.Records()))
	}
}

// Each reader gets the messages in order, and a report for exactly those that it misses.
func TestConcurrentTrimsLoseNoMessageSilently(t *testing.T) {
	t.Parallel()
	const total = 1500
	o := retainingEvery(time.Millisecond)
	ctx, s := t.Context(), storetest.Create(t, t.TempDir(), o)
	addKeyed(t, s, "orders", 0, 1)
	var all sync.WaitGroup
	for range 2 {
		all.Go(func() {
			var b getmessage.Batch
			defer b.Release()
			for next := int64(0); next < total; next = b.NextOffset {
				err := s.Pull(ctx, &getmessage.Request{Topic: "orders", Offset: next, MaxMessages: 3}, &b)
				if err != nil || b.NextOffset != next+b.Lost+int64(len(b.Records())) {
					t.Errorf("at %d: %v, %d lost, next %d: %v", next, b.Status, b.Lost, b.NextOffset, err)
					return
				}
			}
		})
	}
	for end := int64(1); end < total; end += 50 {
		addKeyed(t, s, "orders", end, 50)
		all.Go(func() {
			if err := s.Trim(ctx, "orders", 0, end+40); err != nil {
				t.Error(err)
			} else if low, _, err := s.QueueBounds(ctx, "orders", 0); low < end+40 || err != nil {
				t.Errorf("after a trim below %d the queue begins at %d: %v", end+40, low, err)
			}
		})
	}
	all.Wait()
	retain(t, s) // a follower of the log would report a segment that is deleted under it
	shows(t, s, "orders", total-9, total+1)
	must(t, s.Health())
}

// A reader must not remember where a trimmed queue begins while that is built again.
func TestTrimOutlastsADeletionThatIsTakenBackUnderAReader(t *testing.T) {
	const count = 2000
	ctx, s := t.Context(), storetest.Create(t, t.TempDir(), replicaOptions(warmlog.Written, getmessage.Master))
	storetest.Append(t, s, "orders", 0, 0, count)
	must(t, s.Trim(ctx, "orders", 0, count-1))
	for range 3 {
		kept := s.Stats().Written
		must(t, s.DeleteTopic(ctx, "orders"))
		storetest.Append(t, s, "orders", 0, 0, 1)
		must(t, s.SetRole(ctx, getmessage.Slave))
		reading, stop := context.WithCancel(ctx)
		var reader sync.WaitGroup
		reader.Go(func() {
			for reading.Err() == nil {
				_, _, _ = s.QueueBounds(ctx, "orders", 0) // the queue is unknown for a moment
			}
		})
		err := parts.Of(s).Truncate(ctx, kept)
		stop()
		reader.Wait()
		must(t, err)
		if first, end, err := s.QueueBounds(ctx, "orders", 0); first != count-1 || end != count || err != nil {
			t.Fatalf("the queue has %d to %d: %v", first, end, err)
		}
		must(t, s.SetRole(ctx, getmessage.Master))
	}
}
