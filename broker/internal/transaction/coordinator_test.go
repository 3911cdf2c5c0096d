package transaction

import (
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/clients"
	"github.com/warmlog/warmlog/broker/internal/metadata"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/internal/quota"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/node/journal"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/schedule"
)

var must = storetest.Must

// fixture is a store with a Coordinator, and a clock that only the test moves.
type fixture struct {
	*Coordinator
	t         *testing.T
	store     *warmlog.Store
	scheduler *schedule.Scheduler
	seconds   atomic.Int64
}

func start(t *testing.T, settings Settings) *fixture {
	f := &fixture{t: t}
	clock := func() time.Time { return time.Unix(1_800_000_000+f.seconds.Load(), 0) }
	f.store = storetest.Create(t, t.TempDir(), warmlog.Options{Clock: clock})
	f.open(settings)
	return f
}

// open opens a scheduler and a Coordinator.
func (f *fixture) open(settings Settings) {
	t := f.t
	scheduler, err := schedule.Open(f.store, schedule.Options{})
	must(t, err)
	t.Cleanup(func() { must(t, scheduler.Close()) })
	f.scheduler = scheduler
	consumers := tables.NewConsumers(nil)
	f.Coordinator, err = Open(Options{
		Settings:  settings,
		Store:     f.store,
		Journal:   journal.Find(f.store),
		Tables:    metadata.New(metadata.Options{MaxBytes: 1 << 20, Changed: func() {}}),
		Producers: clients.NewProducers(0),
		Logger:    slog.New(slog.DiscardHandler),
		Progress:  func() *tables.Consumers { return consumers },
		Bounds: func(topic string, queue int32) (int64, int64, error) {
			low, high, _ := f.store.QueueBounds(t.Context(), topic, queue) // 0 for an unknown queue
			return low, high, nil
		},
	})
	must(t, err)
}

func (f *fixture) append(m *message.Message) warmlog.Appended {
	stored, err := f.store.Append(f.t.Context(), m)
	must(f.t, err)
	must(f.t, f.store.Dispatch(f.t.Context()))
	return stored
}

// begin begins a transaction for the topic T, and returns its commit. The key is also the body.
func (f *fixture) begin(key string) Decision {
	m := &message.Message{Topic: "T", Body: []byte(key), Properties: []message.Property{
		{Name: message.PropUniqueKey, Value: key},
		{Name: propProducerGroup, Value: "p"},
	}}
	f.Prepare(m)
	stored := f.append(m)
	return Decision{true, stored.QueueOffset, stored.PhysicalOffset, "p", key, ""}
}

func (f *fixture) end(d Decision) error {
	return f.End(f.t.Context(), d, func(*message.View) error { return nil })
}

// checkAfter moves the clock, and runs a round of checks.
func (f *fixture) checkAfter(seconds int64) {
	f.seconds.Add(seconds)
	_, err := f.checkDue(f.t.Context())
	must(f.t, err)
}

func (f *fixture) expect(topic string, want ...string) {
	f.t.Helper()
	must(f.t, f.store.Dispatch(f.t.Context()))
	var got []string
	for v, err := range f.store.Messages(f.t.Context(), topic, 0, 0) {
		if !errors.Is(err, warmlog.ErrUnknownQueue) {
			must(f.t, err)
			got = append(got, string(v.Body()))
		}
	}
	if !slices.Equal(got, want) {
		f.t.Errorf("topic %s contains %q, want %q", topic, got, want)
	}
}

func TestFirstDecisionCounts(t *testing.T) {
	f := start(t, Settings{})
	a, b := f.begin("a"), f.begin("b")
	f.expect("T")
	b.Commit = false
	for range 3 {
		must(t, f.end(a))
		must(t, f.end(b))
		a.Commit, b.Commit = !a.Commit, !b.Commit
	}
	f.expect("T", "a")
	f.expect(protocol.MarkTopic, "0", "1")
}

func TestWrongOrUnauthorizedDecisionLeavesTransactionOpen(t *testing.T) {
	f := start(t, Settings{})
	commit := f.begin("a")
	for field, change := range map[string]func(*Decision){
		"QueueOffset":    func(d *Decision) { d.QueueOffset++ },
		"PhysicalOffset": func(d *Decision) { d.PhysicalOffset++ },
		"ProducerGroup":  func(d *Decision) { d.ProducerGroup = "other" },
		"TransactionID":  func(d *Decision) { d.TransactionID = "other" },
	} {
		wrong := commit
		change(&wrong)
		if f.end(wrong) == nil {
			t.Errorf("a wrong %s is accepted", field)
		}
	}
	denied := errors.New("denied")
	if err := f.End(t.Context(), commit, func(*message.View) error { return denied }); !errors.Is(err, denied) {
		t.Errorf("without permission: %v", err)
	}
	f.expect("T")
	must(t, f.end(commit))
	f.expect("T", "a")
}

func TestTransactionIsAbandonedAfterItsChecks(t *testing.T) {
	f := start(t, Settings{Timeout: 5 * time.Second, CheckInterval: 10 * time.Second, MaxChecks: 2, MaxOpen: 1})
	commit := f.begin("a")
	for _, seconds := range []int64{0, 6, 11} {
		f.checkAfter(seconds)
		f.expect(protocol.AbandonedTopic)
	}
	if f.admit() == nil {
		t.Error("a transaction beyond MaxOpen is accepted")
	}
	f.checkAfter(11)
	f.expect(protocol.AbandonedTopic, "a")
	must(t, f.end(commit))
	f.expect("T", "a")
	f.checkAfter(0)
	must(t, f.admit())
	if offset, _ := f.o.Progress().Offset(protocol.HalfTopic, transactionGroup, 0); offset != 1 {
		t.Errorf("the progress for RocketMQ is %d", offset)
	}
}

func TestMarksOfRocketMQEndTransactions(t *testing.T) {
	f := start(t, Settings{})
	commits := []Decision{f.begin("a"), f.begin("b"), f.begin("c")}
	f.append(&message.Message{Topic: protocol.MarkTopic, Tags: markTag, Body: []byte("0,2,")})
	for _, commit := range commits {
		must(t, f.end(commit))
	}
	f.expect("T", "b")
}

// admit returns the refusal of a further transaction, or nil.
func (f *fixture) admit() error {
	appended, err := f.Reserve(quota.Owner{})
	if err == nil {
		appended(nil)
	}
	return err
}
