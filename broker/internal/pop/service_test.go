package pop

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/metadata"
	"github.com/warmlog/warmlog/broker/internal/traffic"
	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/node/journal"
	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/schedule"
)

var (
	must   = storetest.Must
	target = Target{"g", "T", 0}
)

// fixture is a store with a Service, and a clock that only the test moves.
type fixture struct {
	*Service
	t         *testing.T
	consumers *tables.Consumers
	seconds   atomic.Int64
	saves     atomic.Int64
}

// start returns a fixture whose target has the given number of messages. No queue is young.
func start(t *testing.T, messages int) *fixture {
	f := &fixture{t: t, consumers: tables.NewConsumers(nil)}
	clock := func() time.Time { return time.Unix(1_800_000_000+f.seconds.Load(), 0) }
	store := storetest.Create(t, t.TempDir(), warmlog.Options{Clock: clock})
	scheduler, err := schedule.Open(store, schedule.Options{})
	must(t, err)
	t.Cleanup(func() { must(t, scheduler.Close()) })
	meta := metadata.New(metadata.Options{MaxBytes: 1 << 20, Changed: func() {}})
	_, err = meta.EnsureTopic("T", 1)
	must(t, err)
	f.Service = New(Options{
		Store:         store,
		Journal:       journal.Find(scheduler.Store()),
		Tables:        meta,
		Traffic:       traffic.New(),
		RequireMaster: func() error { return nil },
		Progress:      func() *tables.Consumers { return f.consumers },
		AwaitProgress: func() error { return nil },
		Commit: func(topic, group string, queue int32, offset int64) error {
			f.consumers.Commit(topic, group, queue, offset)
			return nil
		},
		SaveProgress: func() { f.saves.Add(1) },
		Readable: func(topic string, queue int32, from int64) (int64, int64, error) {
			low, high, _ := store.QueueBounds(t.Context(), topic, queue) // 0 for an unknown queue
			return max(from, low), high, nil
		},
		ReadsAll: func(string, string, int32, bool) (bool, error) { return false, nil },
	})
	for range messages {
		f.send()
	}
	return f
}

func (f *fixture) send() {
	_, err := f.o.Store.Append(f.t.Context(), &message.Message{Topic: "T", Body: []byte("m")})
	must(f.t, err)
	must(f.t, f.o.Store.Dispatch(f.t.Context()))
}

// reader returns a Reader for two messages with the token 1.
func (f *fixture) reader(wait time.Duration) *Reader {
	unlimited := func(int) error { return nil }
	deadline := time.Now().Add(wait)
	r, err := f.NewReader(Request{Target: target, Max: 2, Token: 1, Deadline: deadline, AddMemory: unlimited})
	must(f.t, err)
	return r
}

// expectPop pops for 10 s, and compares the leased offsets.
func (f *fixture) expectPop(start Start, want ...int64) {
	f.t.Helper()
	result, err := f.reader(0).Pop(f.t.Context(), start, 10*time.Second, nil)
	must(f.t, err)
	var got []int64
	for _, q := range result.Leased {
		got = append(got, q.Offsets...)
	}
	if !slices.Equal(got, want) || result.Messages != len(want) {
		f.t.Fatalf("popped %d messages at %v, want %v", result.Messages, got, want)
	}
}

func (f *fixture) ack(offset int64) {
	must(f.t, f.Ack(f.t.Context(), target, workqueue.Lease{Topic: "T", Offset: offset, Token: 1}))
}

func (f *fixture) expectProgress(want int64) {
	f.t.Helper()
	if got, ok := f.consumers.Offset("T", "g", 0); !ok || got != want {
		f.t.Errorf("the progress is %d (known: %t), want %d", got, ok, want)
	}
}

func TestProgressIsTheOldestUnacknowledgedOffset(t *testing.T) {
	f := start(t, 3)
	f.expectPop(StartFirst, 0, 1)
	f.ack(1)
	f.expectProgress(0)
	f.expectPop(StartFirst, 2)
	f.ack(0)
	f.expectProgress(2)
	f.expectPop(StartFirst)
	f.seconds.Add(11)
	f.expectPop(StartFirst, 2)
}

func TestPeekLeavesTheStartToTheFirstPop(t *testing.T) {
	f := start(t, 3)
	result, err := f.reader(0).Peek(t.Context())
	if err != nil || result.Messages != 2 || result.Rest != 1 || result.Leased != nil || f.saves.Load() != 0 {
		t.Errorf("peeked %+v with %d saves, error %v", result, f.saves.Load(), err)
	}
	f.expectPop(StartLast, 2)
	if n := f.saves.Load(); n != 1 {
		t.Errorf("the start was saved %d times", n)
	}
}

func TestResetMovesThePositionOnce(t *testing.T) {
	f := start(t, 4)
	f.expectPop(StartFirst, 0, 1)
	f.ack(0)
	f.WithGroup("g", func() { f.consumers.Reset("T", "g", 0, 0) })
	f.ack(1)
	f.expectProgress(0)
	f.expectPop(StartFirst, 0, 1)
	f.expectPop(StartFirst, 2, 3)
}

func TestOldProgressCatchesUpWithTheLog(t *testing.T) {
	f := start(t, 2)
	f.expectPop(StartFirst, 0, 1)
	saved := f.consumers.Offsets()
	f.ack(0)
	f.consumers = tables.NewConsumers(saved)
	f.expectProgress(0)
	f.CommitPositions(t.Context())
	f.expectProgress(1)
}

func TestWaitingRequestIsCountedUntilAMessageArrives(t *testing.T) {
	f := start(t, 0)
	reader := f.reader(time.Hour)
	found := make(chan bool)
	go func() {
		ready, err := reader.Await(t.Context())
		found <- ready && err == nil
	}()
	waitfor.Equal(t, "the number of waiting requests", 1, func() int { return f.Waiting(target) })
	f.WithTopic("T", f.send) // the wait does not hold the lock of the topic
	if !waitfor.Receive(t, "the result", found) || len(f.waiting) != 0 || f.o.Traffic.LongPolls() != 0 {
		t.Errorf("no message was found, or requests are still counted: %v", f.waiting)
	}
}

func TestOrderedPopHasNoMessagesIfTheMasterStopsBeforeItsSlaveHasTheLeases(t *testing.T) {
	f := start(t, 1)
	f.expectPop(StartFirst, 0)
	must(t, f.Ack(t.Context(), target, group.Lease{Topic: target.Topic, Token: 1}))
	f.send()
	r := parts.Of(f.o.Store)
	must(t, r.SetVisibleLimit(r.Ends().Written))
	stopped := errors.New("the master has stopped")
	r.SetReplicas(func() error { return nil }, func(context.Context, int64) (int, error) { return 0, stopped }, nil)
	ordered, err := f.NewReader(Request{
		Target: target, Max: 2, Token: 2, Ordered: true, AddMemory: func(int) error { return nil },
	})
	must(t, err)
	result, err := ordered.Pop(t.Context(), StartFirst, time.Minute, nil)
	if !errors.Is(err, stopped) || result.Messages > 0 {
		t.Errorf("%d messages: %v", result.Messages, err)
	}
}
