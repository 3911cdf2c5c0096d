package retention_test

import (
	"context"
	"errors"
	"iter"
	"maps"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/retention"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/internal/testing/enginetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

const size = enginetest.SegmentSize

var must = enginetest.Must

// host is a master. It appends no trim record, but lists the points.
type host struct {
	hasSlaves bool
	isFull    func() bool // for trim records
	points    []trim.Point
	closed    bool
	journal   bool
	keepPoint int64
}

func (h *host) IsMaster() bool    { return true }
func (h *host) HasReplicas() bool { return h.hasSlaves }
func (h *host) MayRoll() bool     { return true }

func (h *host) JournalKeepPoint(context.Context, int64) (int64, bool, error) {
	return h.keepPoint, h.journal, nil
}

func (h *host) Term() int64 { return 1 }

func (h *host) HasFullSlave() bool { return false }

func (h *host) OriginOf(context.Context, int64, trim.Point, int64) (work.Origin, bool) {
	return work.Partial, true
}

func (h *host) AppendPoints(_ context.Context, _ int64, points []trim.Point) (func(context.Context) error, error) {
	if h.isFull() {
		return nil, commitlog.ErrNoSpace
	}
	h.points = append(h.points, points...)
	return func(context.Context) error { return nil }, nil
}

func (h *host) WhileOpen(f func() error) error {
	if h.closed {
		return health.ErrClosed
	}
	return f()
}

// fixture is a manager with a log of four segments, which contain ten messages of queue 0.
type fixture struct {
	*enginetest.Parts
	host     host
	manager  *retention.Manager
	expiring func()
}

func newFixture(t *testing.T, limits retention.Limits) *fixture {
	f := &fixture{Parts: enginetest.NewParts(t), expiring: func() {}}
	f.Dispatch(t, 0, 10)
	limits.Interval = time.Hour
	queues, trims := f.View()
	var err error
	f.manager, err = retention.New(retention.Options{
		Paths: f.Paths, Log: f.Log.Log, Appender: f.Appender, Dispatcher: f.Dispatcher, Checkpoints: f.Checkpoints,
		Health: f.Health, Host: &f.host, Logger: enginetest.Logger,
		Queues: queues, Trims: trims, States: f.States(), Timeline: f.Timeline(), Trimmer: &f.host,
		Expiring: func(retention.Expired) { f.expiring() },
	}, limits)
	must(t, err)
	return f
}

// checkRun applies the limits, and checks the number of segments that are deleted afterwards.
func (f *fixture) checkRun(t *testing.T, wantDeleted int64) []retention.Expired {
	t.Helper()
	deleted, err := f.manager.Run(t.Context())
	if err != nil || f.Min() != wantDeleted*size {
		t.Fatalf("the log begins at %d, want %d; error: %v", f.Min(), wantDeleted*size, err)
	}
	return deleted
}

func (f *fixture) isSet(name health.Name) bool { return f.Health.IsSet(name, f.Paths.CommitLog()) }

func TestSegmentsAreDeletedAfterACheckpoint(t *testing.T) {
	f := newFixture(t, retention.Limits{MaxBytes: size})
	if deleted := f.checkRun(t, 2); len(deleted) != 2 || deleted[1].From != size || deleted[1].Bytes != size {
		t.Errorf("deleted %+v", deleted)
	}
	f.CheckBounds(t, 0, 6, 10)
	if at := f.State.Last().Dispatched; at < f.Min() {
		t.Errorf("the next Open would read the log from %d", at)
	}
	files, err := fsutil.List(consumequeue.Dir(f.Paths.ConsumeQueue(), enginetest.Topic, 0))
	if err != nil || len(files) != 2 {
		t.Errorf("queue files: %v, %v, want 2 of 3", files, err)
	}
}

func TestUndispatchedSegmentsStay(t *testing.T) {
	f := newFixture(t, retention.Limits{MaxBytes: 1})
	f.Append(t, 0, 9)
	f.checkRun(t, 3)
}

func TestQuietLogIsRolledAndExpires(t *testing.T) {
	f := newFixture(t, retention.Limits{MaxAge: time.Hour})
	f.Now = f.Now.Add(time.Hour)
	f.checkRun(t, 0)
	f.Now = f.Now.Add(time.Millisecond)
	f.checkRun(t, 4)
	f.CheckBounds(t, 0, 10, 10)
}

func TestUnreadMessagesAreKeptOrReported(t *testing.T) {
	readers := func(string, int32) iter.Seq2[string, int64] { return maps.All(map[string]int64{"billing": 4}) }
	f := newFixture(t, retention.Limits{MaxBytes: size, KeepUnread: true, Readers: readers})
	f.checkRun(t, 1)
	if !f.isSet(health.KeptUnread) {
		t.Errorf("with KeepUnread: conditions %v", f.Health.Conditions())
	}
	must(t, f.manager.SetLimits(retention.Limits{MaxBytes: size}))
	want := []retention.Unread{{Group: "billing", Topic: enginetest.Topic, Messages: 2}}
	if got := f.checkRun(t, 2)[0].Unread; !slices.Equal(got, want) || f.isSet(health.KeptUnread) {
		t.Errorf("without KeepUnread: unread %v, conditions %v", got, f.Health.Conditions())
	}
}

func TestJournalKeepsTheLogUntilItIsCompacted(t *testing.T) {
	f := newFixture(t, retention.Limits{MaxBytes: size})
	f.host = host{journal: true, keepPoint: size}
	f.checkRun(t, 1)
	if !f.isSet(health.KeptJournal) {
		t.Errorf("without a compactor: conditions %v", f.Health.Conditions())
	}
	f.manager.SetCompactor(func(_ context.Context, below int64, _ bool) error {
		f.host.keepPoint = max(f.host.keepPoint, below)
		return nil
	})
	f.checkRun(t, 2)
	if f.isSet(health.KeptJournal) {
		t.Errorf("with a compactor: conditions %v", f.Health.Conditions())
	}
}

func TestOnlyThePresentReasonKeepsASegment(t *testing.T) {
	f := newFixture(t, retention.Limits{MaxBytes: size})
	f.host = host{journal: true, keepPoint: size}
	f.checkRun(t, 1)
	f.host = host{}
	readers := func(string, int32) iter.Seq2[string, int64] { return maps.All(map[string]int64{"billing": 0}) }
	must(t, f.manager.SetLimits(retention.Limits{MaxBytes: size, KeepUnread: true, Readers: readers}))
	f.checkRun(t, 1)
	if f.isSet(health.KeptJournal) || !f.isSet(health.KeptUnread) {
		t.Errorf("the conditions %v", f.Health.Conditions())
	}
}

func TestReplacedLimitsDeleteNothing(t *testing.T) {
	f := newFixture(t, retention.Limits{MaxBytes: size})
	var replaced error
	f.expiring = func() { replaced = f.manager.SetLimits(retention.Limits{}) }
	f.checkRun(t, 0)
	must(t, replaced)
}

func TestNothingIsDeletedAfterClose(t *testing.T) {
	f := newFixture(t, retention.Limits{MaxBytes: size})
	f.expiring = func() { f.host.closed = true }
	if _, err := f.manager.Run(t.Context()); !errors.Is(err, health.ErrClosed) || f.Min() != 0 {
		t.Errorf("the log begins at %d; error: %v", f.Min(), err)
	}
}

func TestLoopAppliesNewLimitsAtOnce(t *testing.T) {
	f := newFixture(t, retention.Limits{})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var loop sync.WaitGroup
	loop.Go(func() { f.manager.RetentionLoop(ctx) })
	must(t, f.manager.SetLimits(retention.Limits{MaxBytes: size, Interval: time.Hour}))
	waitfor.Equal(t, "the beginning of the log", 2*size, f.Min)
	cancel()
	waitfor.Return(t, "the end of the loop", loop.Wait)
}

// readsUpTo returns the readers of a group that has read the messages below an offset.
func readsUpTo(next int64) func(string, int32) iter.Seq2[string, int64] {
	return func(string, int32) iter.Seq2[string, int64] { return maps.All(map[string]int64{"billing": next}) }
}

func TestUnreadMessagesAreKeptWithoutTheirEntries(t *testing.T) {
	for lost := range 2 {
		f := newFixture(t, retention.Limits{MaxBytes: 1, KeepUnread: true, Readers: readsUpTo(5)})
		must(t, f.Checkpoints.Save(t.Context()))
		files, err := fsutil.List(consumequeue.Dir(f.Paths.ConsumeQueue(), enginetest.Topic, 0))
		must(t, err)
		must(t, os.Truncate(files[lost], 0))
		f.checkRun(t, 1)
	}
}

// Without the record, the slaves would show the messages that their master has deleted.
func TestSegmentsThatGoWithoutATrimRecordGetItAfterwards(t *testing.T) {
	f := newFixture(t, retention.Limits{TopicMaxAge: map[string]time.Duration{enginetest.Topic: time.Hour}})
	f.host = host{hasSlaves: true, isFull: func() bool { return f.Min() == 0 }}
	f.Now = f.Now.Add(2 * time.Hour)
	f.Dispatch(t, 1, 1)
	f.checkRun(t, 3)
	f.host.points = slices.DeleteFunc(f.host.points, func(p trim.Point) bool { return p.Physical != f.Min() })
	if want := []trim.Point{{Topic: enginetest.Topic, Physical: f.Min()}}; !slices.Equal(f.host.points, want) {
		t.Errorf("trim points at the beginning of the log: %v, want %v", f.host.points, want)
	}
}

// A slave gives up a deletion that its master lacks.
func TestSegmentStaysIfItsDeletionIsTakenBack(t *testing.T) {
	f := newFixture(t, retention.Limits{})
	deleteBelow := func(position int64) error {
		list := []consumequeue.Deletion{{Topic: enginetest.Topic, Position: position}}
		return f.Dispatcher.ReplaceTombstones(t.Context(), list, func() error { return nil })
	}
	must(t, deleteBelow(f.Max()))
	var err error
	f.expiring = func() {
		if f.Min() > 0 {
			err = deleteBelow(0)
		}
	}
	f.checkRun(t, 1)
	must(t, err)
	f.CheckBounds(t, 0, 3, 10)
}
