package schedule_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/tempdir"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/schedule"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	tempdir.InMemory()
	goleak.VerifyTestMain(m)
}

var (
	ctx  = context.Background()
	must = storetest.Must
)

// node is a store with a scheduler and a clock that only the test moves.
type node struct {
	*schedule.Scheduler
	t       *testing.T
	store   *warmlog.Store
	o       warmlog.Options
	seconds atomic.Int64
}

func second(n int64) time.Time { return time.Unix(1_800_000_000+n, 0) }

func start(t *testing.T, o warmlog.Options) *node { return startIn(t, t.TempDir(), o) }

func startIn(t *testing.T, dir string, o warmlog.Options) *node {
	n := &node{t: t, o: storetest.ManualRetention(o)}
	n.o.Clock, n.o.NoIndex = func() time.Time { return second(n.seconds.Load()) }, true
	n.store = storetest.Create(t, dir, n.o)
	n.open(schedule.Options{})
	return n
}

func (n *node) open(o schedule.Options) {
	o.Levels.Delays = []time.Duration{time.Second}
	var err error
	n.Scheduler, err = schedule.Open(n.store, o)
	must(n.t, err)
}

// restart applies retention before the scheduler is open.
func (n *node) restart() {
	must(n.t, n.store.Close())
	n.store = storetest.Create(n.t, n.store.Dir(), n.o)
	n.retain()
	n.open(schedule.Options{})
}

func (n *node) retain() {
	must(n.t, n.store.Dispatch(ctx))
	_, err := n.store.Retain(ctx)
	must(n.t, err)
}

func (n *node) at(due int64, body string) schedule.ID {
	id, err := n.At(ctx, &message.Message{Topic: "out", Body: []byte(body)}, second(due))
	must(n.t, err)
	return id
}

func (n *node) fill(records int) {
	for range records {
		_, err := n.store.Append(ctx, &message.Message{Topic: "filler", Body: make([]byte, 15<<10)})
		must(n.t, err)
	}
}

// expect sets the clock, and compares the delivered messages from an offset on.
func (n *node) expect(now, from int64, want ...string) {
	n.t.Helper()
	n.seconds.Store(now)
	n.Wake()
	var got []string
	for v, err := range n.store.Messages(ctx, "out", 0, from) {
		if !errors.Is(err, warmlog.ErrUnknownQueue) {
			must(n.t, err)
			got = append(got, strings.TrimSpace(string(v.Body())))
		}
	}
	if !slices.Equal(got, want) {
		n.t.Fatalf("delivered at second %d: %q, want %q", now, got, want)
	}
}

func (n *node) copyFrom(master *node) {
	for buf := make([]byte, master.store.SegmentSize()); ; {
		at := n.store.Stats().Written
		size, err := parts.Of(master.store).ReadRaw(at, buf)
		if must(n.t, err); size == 0 {
			return
		}
		must(n.t, parts.Of(n.store).AppendRaw(ctx, at, buf[:size]))
	}
}

func is(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("error %v, want %v", err, want)
	}
}

func TestModel(t *testing.T) {
	n, random := start(t, warmlog.Options{Retention: warmlog.Retention{MaxBytes: 256 << 10}}), storetest.Chance(t)
	due, bodies := map[schedule.ID]int64{}, map[schedule.ID]string{}
	var now, delivered int64
	for step := range 800 {
		ids := slices.Sorted(maps.Keys(due))
		switch p := random.IntN(100); {
		case p < 45:
			at := now + 1 + random.Int64N(100)
			id := n.at(at, fmt.Sprint(step, strings.Repeat(" ", random.IntN(2000))))
			due[id], bodies[id] = at, fmt.Sprint(step)
		case p < 55 && len(ids) > 0:
			id := ids[random.IntN(len(ids))]
			must(t, n.Cancel(ctx, id))
			is(t, n.Cancel(ctx, id), schedule.ErrNotWaiting)
			delete(due, id)
		case p < 60:
			n.fill(4)
			n.retain()
		case p < 61:
			n.restart()
			n.retain()
		case p < 70:
			must(t, n.Close())
			n.open(schedule.Options{})
		default:
			now++
			var want []string
			for _, id := range ids {
				if due[id] == now {
					want = append(want, bodies[id])
					delete(due, id)
				}
			}
			n.expect(now, delivered, want...)
			delivered += int64(len(want))
		}
	}
	if n.store.Stats().Min == 0 {
		t.Error("waiting messages pin the log")
	}
}

// The master is demoted, truncated before each record of its deliveries, and promoted.
func TestDeliveryIsExactAfterEveryTruncation(t *testing.T) {
	for cut := range 8 {
		n, padding := start(t, warmlog.Options{}), strings.Repeat(" ", 40<<10) // a blank separates mark and message
		n.at(2, "c"+padding)
		n.at(2, "d")
		for _, body := range []string{"a" + padding, "b"} {
			m := &message.Message{Topic: "out", Body: []byte(body), Properties: []message.Property{{Name: "DELAY", Value: "1"}}}
			n.Delay(m)
			_, err := n.store.Append(ctx, m)
			must(t, err)
		}
		from := n.store.Stats().Written
		n.expect(1, 0, "a", "b")
		n.expect(2, 2, "c", "d")
		var records []int64
		for v, err := range n.store.Records(ctx, from) {
			must(t, err)
			records = append(records, v.PhysicalOffset())
		}
		must(t, n.store.SetRole(ctx, getmessage.Slave))
		n.seconds.Store(0)
		n.Wake()
		must(t, parts.Of(n.store).Truncate(ctx, records[cut]))
		must(t, n.store.SetRole(ctx, getmessage.Master))
		n.fill(1) // follows a mark without its message
		must(t, n.Close())
		n.open(schedule.Options{})
		n.seconds.Store(1)
		n.Wake()
		n.expect(2, 0, "a", "b", "c", "d")
	}
}

func TestSlaveKeepsWaitingMessagesAndDeliversAfterPromotion(t *testing.T) {
	master := start(t, warmlog.Options{})
	slave := start(t, warmlog.Options{Role: getmessage.Slave, Retention: warmlog.Retention{MaxBytes: 256 << 10}})
	id := master.at(5, "late")
	master.fill(30)
	slave.copyFrom(master)
	slave.retain()
	is(t, slave.Cancel(ctx, id), warmlog.ErrRole)
	if slave.store.Stats().Min > 0 || storetest.Condition(slave.store, warmlog.KeptJournal, filepath.Join(slave.store.Dir(), "commitlog")) == nil {
		t.Fatalf("the segment of the waiting message is not kept: %+v", slave.store.Stats())
	}
	master.retain() // deletes nothing, but raises the keep point
	slave.copyFrom(master)
	if slave.retain(); slave.store.Stats().Min == 0 {
		t.Error("the slave deletes nothing")
	}
	slave.expect(5, 0)
	must(t, slave.store.SetRole(ctx, getmessage.Master))
	waitfor.AtLeast(t, "a delivery without Wake", 1, func() int64 {
		end, _ := slave.store.QueueEnd(ctx, "out", 0)
		return end
	})
	slave.expect(6, 0, "late")
}

func TestWaitingMessagesSurviveAge(t *testing.T) {
	n := start(t, warmlog.Options{Retention: warmlog.Retention{MaxAge: time.Minute}})
	n.at(1000, "late")
	n.fill(6)
	must(t, n.Close())
	n.seconds.Store(500)
	n.restart()
	if n.retain(); n.store.Stats().Min == 0 {
		t.Error("nothing has expired")
	}
	n.restart()
	n.seconds.Store(990)
	n.retain()
	n.expect(1000, 0, "late")
}

func TestWaitingMessagesDoNotBlockCleaningOfFullDisk(t *testing.T) {
	n := startIn(t, t.TempDir(), warmlog.Options{})
	n.at(5, "late")
	n.fill(6)
	must(t, n.store.SetRetention(warmlog.Retention{DeleteAbove: 1, RefuseAbove: 2}))
	if n.retain(); n.store.Stats().Min == 0 {
		t.Error("nothing is deleted")
	}
	_, err := n.At(ctx, &message.Message{Topic: "out"}, second(1))
	is(t, err, warmlog.ErrNoSpace)
	n.expect(5, 0, "late")
}

func TestWaitingMessagesAboveMaxBytesAreNotCopiedForever(t *testing.T) {
	n := start(t, warmlog.Options{Retention: warmlog.Retention{MaxBytes: 256 << 10}})
	var id schedule.ID
	for range 12 {
		id = n.at(5, strings.Repeat(" ", 33<<10))
		n.fill(3)
	}
	n.retain()
	n.retain()
	before := n.store.Stats().Written
	if n.retain(); n.store.Stats().Written != before {
		t.Error("each run of retention appends")
	}
	_, err := n.Message(ctx, id)
	must(t, err)
}

func TestDeliveryAboveHighWatermarkIsNotRepeated(t *testing.T) {
	n, late := start(t, warmlog.Options{}), errors.New("no replica")
	r := parts.Of(n.store)
	n.at(1, "a")
	must(t, r.SetVisibleLimit(r.Ends().Written))
	r.SetReplicas(func() error { return nil }, func(context.Context, int64) (int, error) { return 0, late }, nil)
	_, err := n.At(ctx, &message.Message{Topic: "out", Body: []byte("b")}, second(1))
	is(t, err, late)
	n.expect(1, 0)
	n.expect(2, 0)
	must(t, n.Close())
	n.open(schedule.Options{})
	must(t, r.SetVisibleLimit(1<<62))
	n.expect(3, 0, "a", "b")
}

func TestDeletedTopicAndCorruptMessage(t *testing.T) {
	n := start(t, warmlog.Options{})
	n.at(0, "first")
	n.at(2, "deleted")
	n.expect(1, 0, "first")
	must(t, n.store.DeleteTopic(ctx, "out"))
	n.at(2, strings.Repeat("corrupt", 100))
	storetest.Flip(t, n.store.Segments()[0].File, n.store.Stats().Written-400, 1)
	n.at(2, "new")
	n.expect(2, 0, "new")
}

// A RocketMQ broker has delivered two messages, and saved the progress of one.
func TestLevelsContinueAfterRocketMQ(t *testing.T) {
	n := start(t, warmlog.Options{})
	must(t, n.Close())
	for _, key := range []string{"a", "b", "c"} {
		m := &message.Message{Topic: "out", Body: []byte(key), Properties: []message.Property{{Name: "DELAY", Value: "1"}, {Name: "UNIQ_KEY", Value: key}}}
		n.Delay(m)
		_, err := n.store.Append(ctx, m)
		if m.Topic = "out"; key != "c" && err == nil {
			_, err = n.store.Append(ctx, m)
		}
		must(t, err)
	}
	n.open(schedule.Options{Levels: schedule.Levels{Load: func(int32) int64 { return 1 }}})
	n.expect(1, 0, "a", "b", "c")
}

func TestLimitsAndIdleness(t *testing.T) {
	n := start(t, warmlog.Options{})
	if _, err := schedule.Open(n.store, schedule.Options{}); err == nil {
		t.Error("a store has two schedulers")
	}
	must(t, n.Close())
	is(t, n.Cancel(ctx, 1), warmlog.ErrClosed)
	n.open(schedule.Options{MaxDelay: time.Minute, MaxWaiting: 1})
	for _, m := range []*message.Message{nil, {}, {Topic: warmlog.JournalTopic}, {Topic: "out", Body: make([]byte, 65000)}} {
		_, err := n.At(ctx, m, second(1))
		is(t, err, warmlog.ErrInvalid)
	}
	_, err := n.At(ctx, &message.Message{Topic: "out"}, second(61))
	is(t, err, warmlog.ErrInvalid)
	n.Wake()
	if n.retain(); n.store.Stats().Written != 0 {
		t.Error("an idle scheduler writes")
	}
	n.at(60, "a")
	_, err = n.At(ctx, &message.Message{Topic: "out"}, second(1))
	is(t, err, schedule.ErrFull)
	n.expect(59, 0)
	n.seconds.Store(60)
	waitfor.AtLeast(t, "a delivery without Wake", 1, func() int64 {
		end, _ := n.store.QueueEnd(ctx, "out", 0)
		return end
	})
}
