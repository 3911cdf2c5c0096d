package dispatch_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/store/dispatch"
	"github.com/warmlog/warmlog/internal/store/segments"
	"github.com/warmlog/warmlog/internal/testing/enginetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

const topic = enginetest.Topic

var must = enginetest.Must

// entryAt returns the entry of a queue offset in queue 0.
func entryAt(t *testing.T, p *enginetest.Parts, off int64) consumequeue.Entry {
	t.Helper()
	b, err := p.Queue(0).Read(off, 1, nil)
	must(t, err)
	return consumequeue.Decode(b)
}

// truncate truncates the log at a physical offset, and returns the queues that lost messages.
func truncate(t *testing.T, p *enginetest.Parts, off int64) []*consumequeue.Queue {
	t.Helper()
	last, err := segments.FindLastRecord(t.Context(), p.Log.Log, off)
	must(t, err)
	cut, err := segments.Files{Log: p.Log.Log, Paths: p.Paths, Clock: p.Clock}.PrepareTruncation(off)
	must(t, err)
	shortened, err := p.Dispatcher.Truncate(t.Context(), off, last, cut.Commit)
	must(t, err)
	return shortened
}

func TestLoopDispatchesEachRecordToItsQueue(t *testing.T) {
	p := enginetest.NewParts(t)
	var observed atomic.Int64
	p.Dispatcher.SetObserver(dispatch.Observer{
		Counts:     func(string) bool { return true },
		Dispatched: func(messages int) { observed.Add(int64(messages)) },
	})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var loop sync.WaitGroup
	loop.Go(func() { p.Dispatcher.DispatchLoop(ctx) })
	p.Append(t, 1, 2)
	records := p.Append(t, 0, 5)
	waitfor.Equal(t, "the dispatched offset", p.Max(), p.Dispatcher.Offset)
	cancel()
	waitfor.Return(t, "the end of the loop", loop.Wait)

	p.CheckBounds(t, 0, 0, 5)
	p.CheckBounds(t, 1, 0, 2)
	for i, r := range records {
		if e := entryAt(t, p, int64(i)); e.Offset != r.Offset || e.End() != r.End() {
			t.Errorf("entry %d is %+v, want the record at %d", i, e, r.Offset)
		}
	}
	if n := observed.Load(); n != 7 {
		t.Errorf("observed %d messages, want 7", n)
	}
}

func TestQueueOffsetThatDoesNotContinueNeedsConfirmation(t *testing.T) {
	for name, row := range map[string]struct {
		offsets []int64 // in the records
		end     int64
		lost    []int64
	}{
		"one corrupt offset":         {offsets: []int64{0, 1, 77, 3}, end: 4, lost: []int64{2}},
		"two corrupt offsets":        {offsets: []int64{0, 1, 77, 55, 4}, end: 5, lost: []int64{2, 3}},
		"record of another queue":    {offsets: []int64{0, 1, 77, 2}, end: 3},
		"numbering begins again":     {offsets: []int64{0, 1, 2, 3, 0, 1}, end: 2},
		"last record before a pause": {offsets: []int64{0, 1, 77}, end: 3, lost: []int64{2}},
	} {
		t.Run(name, func(t *testing.T) {
			p := enginetest.NewParts(t)
			for _, off := range row.offsets {
				p.Next[0] = off
				p.Dispatch(t, 0, 1)
			}
			must(t, p.Dispatcher.Pause(t.Context(), func(dispatch.Position) {}))
			p.CheckBounds(t, 0, 0, row.end)
			for off := range row.end {
				if lost := entryAt(t, p, off).IsLost(); lost != slices.Contains(row.lost, off) {
					t.Errorf("message %d is lost: %v", off, lost)
				}
			}
		})
	}
}

func TestCorruptRecordStopsDispatchAndAppends(t *testing.T) {
	p := enginetest.NewParts(t)
	records := p.Append(t, 0, 3)
	p.Overwrite(t, records[1].Offset+4, []byte("none")) // the magic number
	p.Dispatcher.Drain()
	if err := p.Health.CheckWritable(); !errors.Is(err, commitlog.ErrFailed) || !errors.Is(err, message.ErrCorrupt) {
		t.Errorf("appends get %v", err)
	}
	p.CheckBounds(t, 0, 0, 1)
}

func TestDeletionTakesEffectAtItsPosition(t *testing.T) {
	p := enginetest.NewParts(t)
	p.Append(t, 0, 3)
	deleted, other := p.Queue(0).History.Present(), p.Queue(1).History.Present()
	list := []consumequeue.Deletion{p.Delete(t, 0)}
	pos := p.Appender.End()
	fresh := p.Dispatch(t, 0, 1)

	p.CheckBounds(t, 0, 0, 1)
	if e := entryAt(t, p, 0); e.Offset != fresh[0].Offset || list[0].Position != pos {
		t.Errorf("the first entry is %+v, the tombstone is %+v", e, list)
	}
	if deleted.Rewind(3) != 0 || other.Rewind(3) != 3 {
		t.Errorf("readers continue at %d and %d, want 0 and 3", deleted.Rewind(3), other.Rewind(3))
	}
	must(t, p.Checkpoints.Save(t.Context()))
	reopened := enginetest.OpenParts(t, p.Paths, true).Tombstones
	if !slices.Equal(reopened.List(), list) {
		t.Errorf("tombstones on disk: %v, want %v", reopened.List(), list)
	}
	if !reopened.IsDeleted([]byte(topic), 0, pos-1) || reopened.IsDeleted([]byte(topic), 0, pos) {
		t.Error("the tombstone does not cover exactly the records below it")
	}
}

func TestPromotionMovesDeletionsBackToTheEndOfTheLog(t *testing.T) {
	p := enginetest.NewParts(t)
	p.Dispatch(t, 0, 2)
	p.Queue(0).SetNext(2)
	must(t, p.Dispatcher.AddTombstones([]consumequeue.Deletion{{Topic: topic, Position: p.Max() + 5000}}))
	p.Dispatcher.Drain()
	p.CheckBounds(t, 0, 0, 2)

	waitfor.Call(t, "the promotion", p.Dispatcher.Promote)
	p.CheckBounds(t, 0, 0, 0)
	if at, next := p.Tombstones.List()[0].Position, *p.Queue(0).Next(); at != p.Max() || next != 0 {
		t.Errorf("tombstone at %d, want %d; next offset %d, want 0", at, p.Max(), next)
	}
}

func TestTruncationRewindsQueuesAndReaders(t *testing.T) {
	p := enginetest.NewParts(t)
	p.Dispatch(t, 1, 1)
	records := p.Dispatch(t, 0, 5)
	seen := p.Dispatcher.LastRewind()
	off := records[3].Offset
	if shortened := truncate(t, p, off); !slices.Equal(shortened, []*consumequeue.Queue{p.Queue(0)}) {
		t.Errorf("%d queues lost messages, want queue 0 alone", len(shortened))
	}
	p.CheckBounds(t, 0, 0, 3)
	if p.Dispatcher.Offset() != off || seen.Next().LogEnd() != off {
		t.Errorf("dispatched up to %d, readers go to %d, want %d", p.Dispatcher.Offset(), seen.Next().LogEnd(), off)
	}
	p.Next[0] = 3
	p.Dispatch(t, 0, 1)
	p.CheckBounds(t, 0, 0, 4)
}

// The report moves the backlog cache back. If the offset were still high, the cache would skip the new records.
func TestOffsetFallsBeforeATruncationIsReported(t *testing.T) {
	p := enginetest.NewParts(t)
	cut := p.Dispatch(t, 0, 5)[2].Offset
	var reported []int64
	p.Dispatcher.OnTruncation(func(from int64) { reported = append(reported, from, p.Dispatcher.Offset()) })
	truncate(t, p, cut)
	if !slices.Equal(reported, []int64{cut, cut}) {
		t.Errorf("the truncation at %d was reported with these ends and offsets: %d", cut, reported)
	}
}

func TestClearRemovesMessagesAndTombstones(t *testing.T) {
	p := enginetest.NewParts(t)
	p.Dispatch(t, 0, 4)
	must(t, p.Dispatcher.AddTombstones([]consumequeue.Deletion{{Topic: "other", Position: p.Max()}}))
	must(t, p.Dispatcher.Clear(t.Context(), segments.Files{Log: p.Log.Log, Paths: p.Paths}.DeleteAll))
	p.CheckBounds(t, 0, 0, 0)
	if left := p.Tombstones.List(); len(left) > 0 || p.Dispatcher.Offset() != 0 {
		t.Errorf("tombstones %v, dispatched up to %d", left, p.Dispatcher.Offset())
	}
}

func TestReadOnlyDispatcherFollowsAppendsAndDeletions(t *testing.T) {
	writer := enginetest.NewParts(t)
	reader := enginetest.OpenParts(t, writer.Paths, true)
	must(t, reader.Dispatcher.BeginReplay(dispatch.ReplayStart{}).Finish(t.Context(), 0, nil))
	writer.Append(t, 0, 4)
	must(t, reader.Dispatcher.Refresh(t.Context()))
	reader.CheckBounds(t, 0, 0, 4)

	writer.Delete(t, 0)
	writer.Append(t, 0, 1)
	must(t, reader.Dispatcher.Refresh(t.Context()))
	reader.CheckBounds(t, 0, 0, 1)
}

func TestFallOfStoreTimesIsRecorded(t *testing.T) {
	p := enginetest.NewParts(t)
	p.Dispatch(t, 0, 1)
	p.Now = p.Now.Add(-time.Hour)
	records := p.Dispatch(t, 0, 1)
	if got := p.Dispatcher.Disorder(); int64(got) != time.Hour.Milliseconds() {
		t.Errorf("disorder is %d ms, want an hour", got)
	}
	if got := p.Dispatcher.TimeFall().Pos; got != records[0].Offset {
		t.Errorf("times fell at %d, want %d", got, records[0].Offset)
	}
}

// A truncation can remove the records for which dispatch waits, and no others may follow.
func TestStallEndsWhenNoRecordIsLeft(t *testing.T) {
	p := enginetest.NewParts(t)
	p.Dispatch(t, 0, 1)
	p.Dispatcher.Stall(errors.New("too many open files"))
	p.Dispatcher.Drain()
	if err, conditions := p.Dispatcher.Stalled(), p.Health.Conditions(); err != nil || len(conditions) > 0 {
		t.Errorf("dispatch waits for %v, with the conditions %v", err, conditions)
	}
}
