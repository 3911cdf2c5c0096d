package checkpoint_test

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/checkpoint"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/testing/enginetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

var must = enginetest.Must

func stateOnDisk(t *testing.T, p *enginetest.Parts) layout.State {
	t.Helper()
	state, err := layout.ReadState(p.Paths.State())
	must(t, err)
	return state
}

func TestSaveRecordsTheDispatchedPosition(t *testing.T) {
	p := enginetest.NewParts(t)
	records := p.Dispatch(t, 0, 5)
	p.Append(t, 0, 1)
	must(t, p.Checkpoints.Save(t.Context()))

	last := records[4]
	onDisk, err := layout.ReadCheckpoint(p.Paths.Checkpoint())
	must(t, err)
	if onDisk.LogicsOffset != last.Offset || onDisk.PhysicTime != last.StoreTime || onDisk != p.Checkpoints.Last() {
		t.Errorf("RocketMQ's checkpoint is %+v, want the record at %d", onDisk, last.Offset)
	}
	want := layout.State{Durable: p.Max(), Dispatched: last.End(), Indexed: last.End(), Checkpoint: onDisk.Digest()}
	if got := stateOnDisk(t, p); got != want || p.Checkpoints.Offset() != last.End() {
		t.Errorf("the state is %+v, want %+v", got, want)
	}
	if e := p.Queue(0).FileEntry(4); e.Offset != last.Offset {
		t.Errorf("the queue file ends with %+v", e)
	}
}

func TestTableOfThePreviousCheckpointSurvivesTheNext(t *testing.T) {
	p := enginetest.NewParts(t)
	var positions []int64
	for range 3 {
		p.Dispatch(t, 0, 2)
		must(t, p.Checkpoints.Save(t.Context()))
		positions = append(positions, p.Checkpoints.Offset())
	}
	for i, pos := range positions {
		table, corrupt, err := checkpoint.ReadTable(p.Paths, pos)
		if err != nil || len(corrupt) > 0 || (table != nil) != (i > 0) {
			t.Fatalf("table of checkpoint %d: %+v, %v, %v", i, table, corrupt, err)
		}
		if table != nil {
			reader := enginetest.OpenParts(t, p.Paths, true)
			table.Apply(reader.Dispatcher)
			reader.CheckBounds(t, 0, 0, int64(2*i+2))
		}
	}
}

func TestTableDoesNotRestoreADeletedQueue(t *testing.T) {
	p := enginetest.NewParts(t)
	p.Dispatch(t, 0, 2)
	must(t, p.Checkpoints.Save(t.Context()))
	p.Delete(t, 0)
	p.Dispatcher.Drain()
	must(t, p.Tombstones.Save())
	table, _, err := checkpoint.ReadTable(p.Paths, p.Checkpoints.Offset())
	must(t, err)
	reader := enginetest.OpenParts(t, p.Paths, true)
	table.Apply(reader.Dispatcher)
	reader.CheckBounds(t, 0, 0, 0)
}

func TestFailedCheckpointKeepsThePreviousPosition(t *testing.T) {
	p := enginetest.NewParts(t)
	p.Dispatch(t, 0, 1)
	must(t, p.Checkpoints.Save(t.Context()))
	before := stateOnDisk(t, p)
	p.Dispatch(t, 0, 1)
	must(t, os.Mkdir(p.Paths.QueueTable(1), 0o755))
	err := p.Checkpoints.Save(t.Context())
	if err == nil || !p.Health.IsSet(health.NoCheckpoint, string(p.Paths)) || stateOnDisk(t, p) != before {
		t.Errorf("with a directory in place of the table: %v, state %+v", err, stateOnDisk(t, p))
	}
	must(t, os.Remove(p.Paths.QueueTable(1)))
	must(t, p.Checkpoints.Save(t.Context()))
	if p.Health.Restrictions() != nil || stateOnDisk(t, p).Dispatched != p.Max() {
		t.Errorf("after the next attempt: %v, state %+v", p.Health.Restrictions(), stateOnDisk(t, p))
	}
}

func TestCheckpointContinuesWithoutTheIndex(t *testing.T) {
	p := enginetest.NewParts(t)
	must(t, os.WriteFile(p.Paths.Index(), nil, 0o644))
	p.Dispatch(t, 0, 2)
	must(t, p.Checkpoints.Save(t.Context()))
	state := stateOnDisk(t, p)
	if state.Dispatched != p.Max() || state.Indexed != 0 || !p.Health.IsSet(health.IndexBehind, p.Paths.Index()) {
		t.Errorf("state %+v, conditions %v", state, p.Health.Conditions())
	}
}

func TestCheckpointOfRecoveryKeepsTheModeOfTheLastRun(t *testing.T) {
	p := enginetest.NewParts(t)
	must(t, p.State.SetMode(layout.Flushed))
	p.Dispatch(t, 0, 1)
	must(t, p.Checkpoints.SaveRecovered(t.Context(), p.Max(), true))
	if state := stateOnDisk(t, p); state.Mode != layout.Flushed || !state.Adopting {
		t.Errorf("during recovery: %+v", state)
	}
	must(t, p.Checkpoints.Save(t.Context()))
	if state := stateOnDisk(t, p); state.Mode != layout.Written || state.Adopting {
		t.Errorf("after recovery: %+v", state)
	}
}

func TestTruncationIsMarkedUntilItsEnd(t *testing.T) {
	p := enginetest.NewParts(t)
	off := p.Dispatch(t, 0, 6)[4].Offset
	x := p.Checkpoints.Exclusive()
	defer x.Release()
	must(t, x.Save(t.Context()))
	must(t, x.BeginTruncation(off))
	if state := stateOnDisk(t, p); !state.Truncating || state.TruncateTo != off {
		t.Errorf("at the beginning: %+v", state)
	}
	must(t, x.EndTruncation(t.Context(), nil))
	state := stateOnDisk(t, p)
	if state.Truncating || state.Durable != off || state.Indexed != off || state.Dispatched != enginetest.SegmentSize {
		t.Errorf("at the end: %+v", state)
	}
}

func TestTruncationThatCannotBeginLeavesNoMark(t *testing.T) {
	p := enginetest.NewParts(t)
	p.Dispatch(t, 0, 2)
	must(t, p.Tombstones.Add([]consumequeue.Deletion{{Topic: enginetest.Topic, Position: p.Appender.End()}}))
	must(t, os.Remove(p.Paths.Deleted()))
	must(t, os.MkdirAll(filepath.Join(p.Paths.Deleted(), "obstacle"), 0o755))
	x := p.Checkpoints.Exclusive()
	defer x.Release()
	if err := x.BeginTruncation(0); err == nil || stateOnDisk(t, p).Truncating || p.Health.Failure() != nil {
		t.Errorf("%v, state %+v, failure %v", err, stateOnDisk(t, p), p.Health.Failure())
	}
}

func TestLoopSyncsTheLog(t *testing.T) {
	p := enginetest.NewParts(t)
	record := p.Append(t, 0, 1)[0]
	must(t, p.Appender.Append([]commitlog.Record{{Data: record.Data}}, record.StoreTime))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var loop sync.WaitGroup
	loop.Go(func() { p.Checkpoints.SyncLoop(ctx) })
	p.Checkpoints.RequestSync()
	waitfor.Equal(t, "the durable offset", p.Appender.End(), p.Appender.Durable)
	cancel()
	waitfor.Return(t, "the end of the loop", loop.Wait)
}
