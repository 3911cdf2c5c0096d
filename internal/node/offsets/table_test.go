package offsets

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/store/rewinds"
	"github.com/warmlog/warmlog/internal/store/statelog"
	"github.com/warmlog/warmlog/internal/testing/enginetest"
	"github.com/warmlog/warmlog/replication"
)

// recordBytes is the size of each record of a fakeLog.
const recordBytes = 100

// fakeLog is a log with one queue, and without deletions and records of commits. Its fields count messages.
type fakeLog struct {
	Log          // nil: the tests call no other method
	master       bool
	epochStarts  []int64 // of the epochs 1, 2 and so on
	acceptedFrom int64
	first        int64 // a source has the earlier ones
	visible      int64
	lag          int64                                     // of dispatch
	flush        func(ctx context.Context, to int64) error // nil: it succeeds
}

func (l *fakeLog) IsMaster() bool                 { return l.master }
func (l *fakeLog) MayFollowLoss() bool            { return len(l.epochStarts) > 1 }
func (l *fakeLog) HasLossyFailOver() bool         { return l.MayFollowLoss() }
func (l *fakeLog) LastLoss() int64                { return int64(len(l.epochStarts)) }
func (l *fakeLog) AcceptedFrom() int64            { return l.acceptedFrom * recordBytes }
func (l *fakeLog) Bounds() (int64, int64)         { return l.first * recordBytes, l.visible * recordBytes }
func (l *fakeLog) End() int64                     { return l.visible * recordBytes }
func (l *fakeLog) Dispatched() int64              { return (l.visible - l.lag) * recordBytes }
func (l *fakeLog) Dispatch(context.Context) error { l.lag = 0; return nil }
func (*fakeLog) CompleteDeletions()               {}
func (*fakeLog) LastRewind() *rewinds.Rewind      { return nil }
func (*fakeLog) Term() int64                      { return 1 }
func (*fakeLog) MayWrite() bool                   { return false }
func (*fakeLog) HasRecords() bool                 { return false }
func (*fakeLog) LostCommits(bool) int64           { return 0 }
func (*fakeLog) Spend(write func() error) error   { return write() }

func (*fakeLog) Generation(_ string, _ int32, known int64) int64 { return known }
func (*fakeLog) NewGeneration(string, int32) int64               { return 0 }
func (*fakeLog) EndBelow(string, int32, int64) (int64, bool)     { return 0, false }

func (l *fakeLog) History() (h positions.History) {
	for i, start := range l.epochStarts {
		h = append(h, positions.Epoch{Number: int64(i + 1), Start: start * recordBytes, ID: fmt.Sprint(i, "@", start)})
	}
	return h
}

func (l *fakeLog) Flush(ctx context.Context, to int64) error {
	if l.flush == nil {
		return nil
	}
	return l.flush(ctx, to)
}

func (l *fakeLog) EpochEnd(epoch int64) (int64, bool) {
	if epoch >= l.History().Last().Number {
		return 0, false
	}
	return l.epochStarts[epoch] * recordBytes, true
}

func (l *fakeLog) QueueOffset(_ context.Context, _ string, _ int32, physical int64) (int64, error) {
	return max(physical/recordBytes, l.first), nil
}

func (l *fakeLog) IsOnlyAtSources(physical int64) bool { return physical < l.first*recordBytes }

func (l *fakeLog) LacksEnd(epoch int64) bool {
	end, ended := l.EpochEnd(epoch)
	return ended && l.IsOnlyAtSources(end)
}

// withoutRecords gives a fake log the states of an empty store.
type withoutRecords struct {
	Log
	states *statelog.Log
}

func (l withoutRecords) States() *statelog.Log { return l.states }

var billing = Position{Topic: "orders", Group: "billing"}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func load(t *testing.T, dir string, log Log) *Table {
	t.Helper()
	table, _, err := Load(Options{
		Dir: dir, MaxBytes: 4096, Moved: func(string) {}, Urgent: func() {}, Logger: slog.New(slog.DiscardHandler),
	})
	must(t, err)
	table.Attach(t.Context(), withoutRecords{log, enginetest.NewParts(t).States()}, log.End())
	return table
}

func offsetIs(t *testing.T, table *Table, want int64) {
	t.Helper()
	if got, _ := table.Current().Offset(billing.Topic, billing.Group, billing.Queue); got != want {
		t.Errorf("the offset is %d, want %d", got, want)
	}
}

func TestNewEpochReducesAnOffsetOnceConsumersSeeIt(t *testing.T) {
	log := &fakeLog{epochStarts: []int64{0}, visible: 20}
	table := load(t, t.TempDir(), log)
	must(t, table.Commit(billing, 100))
	log.epochStarts = append(log.epochStarts, 32)
	offsetIs(t, table, 100) // the end of the queue in the first epoch is not known yet
	log.visible = 150
	offsetIs(t, table, 32)
	if next := resume(table, 100); next != 32 {
		t.Errorf("a running consumer continues at %d", next)
	}
}

func TestNewEpochWaitsOnlyForTheDispatchOfEarlierOnes(t *testing.T) {
	log := &fakeLog{epochStarts: []int64{0}, visible: 20}
	table := load(t, t.TempDir(), log)
	log.epochStarts, log.visible, log.lag = append(log.epochStarts, 32), 100, 68
	if table.Current(); log.lag == 0 {
		t.Error("the table has waited for the dispatch of the new epoch")
	}
	log.epochStarts = append(log.epochStarts, 33)
	if table.Current(); log.lag != 0 {
		t.Error("the table has not waited for the dispatch of the earlier epoch")
	}
}

func TestStartingMasterMovesOffsetsOfLostMessagesBack(t *testing.T) {
	dir := t.TempDir()
	before := load(t, dir, &fakeLog{epochStarts: []int64{0}, visible: 100})
	must(t, before.Commit(billing, 100))
	must(t, before.Close())

	log := &fakeLog{master: true, epochStarts: []int64{0}, acceptedFrom: 60, visible: 120}
	table := load(t, dir, log)
	if err := table.Commit(billing, 110); !errors.Is(err, replication.ErrStarting) {
		t.Errorf("a commit before the start: %v", err)
	}
	table.Limit()
	offsetIs(t, load(t, dir, log), 60) // saved at once
	if next := resume(table, 110); next != 60 {
		t.Errorf("a running consumer continues at %d", next)
	}
}

func TestAwaitWaitsForTheOffsetsOfSlaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := load(t, t.TempDir(), &fakeLog{master: true})
		collected := make(chan struct{})
		go table.Prepare(func() { <-collected })
		if err := table.Await(t.Context()); !errors.Is(err, replication.ErrStarting) {
			t.Errorf("while the master collects: %v", err)
		}
		close(collected)
		must(t, table.Await(t.Context()))
	})
}

func TestSlaveAgreesOnceItKnowsThatAResetWasApplied(t *testing.T) {
	master, slave := load(t, t.TempDir(), &fakeLog{}), load(t, t.TempDir(), &fakeLog{})
	exchangeAndExpect := func(when string, want bool) {
		t.Helper()
		must(t, slave.Merge("master", master.Encode()))
		must(t, master.Merge("slave", slave.Encode()))
		if got := master.Agrees("slave", billing); got != want {
			t.Errorf("%s the slave agrees: %v, want %v", when, got, want)
		}
	}
	must(t, master.Commit(billing, 100))
	exchangeAndExpect("without a reset", true)
	for range 2 {
		must(t, master.Reset(billing, 0))
		if master.Agrees("slave", billing) {
			t.Error("the slave agrees before it has received the reset")
		}
		exchangeAndExpect("while the reset is pending", false)
		resume(master, 100)
		exchangeAndExpect("after the move", false)
		resume(master, resume(master, 100))
		exchangeAndExpect("after the return", true)
		if next := resume(slave, 32); next != 32 {
			t.Errorf("the slave moves the consumer to %d", next)
		}
	}
	if err := master.Merge("slave", []byte("{")); err == nil || !strings.Contains(err.Error(), "offsets/slave") {
		t.Errorf("a corrupt table: %v", err)
	}
}

func TestNodeAgreesOnceItHasReportedThePositionInTheNewEpoch(t *testing.T) {
	log := &fakeLog{epochStarts: []int64{0}, visible: 25}
	here, there := load(t, t.TempDir(), log), load(t, t.TempDir(), log)
	expect := func(when string, want bool) {
		t.Helper()
		if got := here.Agrees("there", billing); got != want {
			t.Errorf("%s the node agrees: %v, want %v", when, got, want)
		}
	}
	must(t, here.Commit(billing, 20))
	must(t, there.Merge("here", here.Encode()))
	expect("in the first epoch", true)
	log.epochStarts = append(log.epochStarts, 20)
	resume(here, 20)
	expect("before it has reported the position", false)
	must(t, here.Merge("there", there.Encode()))
	expect("with the position of the first epoch", false)
	must(t, there.Merge("here", here.Encode()))
	must(t, here.Merge("there", there.Encode()))
	expect("after the exchange", true)
}

func TestEscapedNamesDoNotOverfillTheTable(t *testing.T) {
	for _, letter := range []string{"g", "<", "\x01", "\xff"} {
		table := load(t, t.TempDir(), &fakeLog{})
		var err error
		for length := 1; err == nil; length++ {
			err = table.Commit(Position{Topic: "orders", Group: strings.Repeat(letter, 30+length)}, 1)
		}
		if size := len(table.Encode()); !errors.Is(err, ErrFull) || size > table.options.MaxBytes {
			t.Errorf("with %q the table has %d bytes, and the error %v", letter, size, err)
		}
	}
}

func TestClosedTableWritesNoFile(t *testing.T) {
	dir := t.TempDir()
	table := load(t, dir, &fakeLog{})
	must(t, table.Commit(billing, 5))
	must(t, table.Close())
	for _, err := range []error{table.Commit(billing, 6), table.Reset(billing, 7), table.Save()} {
		if !errors.Is(err, warmlog.ErrClosed) {
			t.Errorf("after Close: %v", err)
		}
	}
	offsetIs(t, load(t, dir, &fakeLog{}), 5)
}

// resume returns where the consumer of billing continues that pulls at an offset, without a mark.
func resume(table *Table, offset int64) int64 {
	at, _ := table.Resume(billing, offset, new(positions.Mark))
	return at.Mark.Offset
}
