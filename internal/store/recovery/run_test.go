package recovery_test

import (
	"errors"
	"os"
	"testing"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/recovery"
	"github.com/warmlog/warmlog/internal/store/segments"
	"github.com/warmlog/warmlog/internal/testing/enginetest"
	"github.com/warmlog/warmlog/message"
)

var must = enginetest.Must

// reopen recovers the store in a directory as Open does.
func reopen(t *testing.T, paths layout.Store, settings recovery.Settings) (*enginetest.Parts, recovery.Result, error) {
	t.Helper()
	note := func(line string) { t.Log(line) }
	markers, err := recovery.ReadMarkers(paths, note)
	must(t, err)
	p := enginetest.OpenParts(t, paths, settings.ReadOnly)
	parts := recovery.Parts{
		Corrupt:    p.Corrupt,
		Files:      segments.Files{Log: p.Log.Log, Paths: paths, Clock: p.Clock, Note: note},
		Dispatcher: p.Dispatcher, State: p.State, Checkpoints: p.Checkpoints,
		Logger: enginetest.Logger, Progress: func(string, int64, int64) {},
	}
	findings, err := recovery.Inspect(parts, settings, markers)
	must(t, err)
	result, err := recovery.Run(t.Context(), parts, findings, recovery.MakePlan(findings))
	if err == nil && !settings.ReadOnly {
		p.Start(t, result.End)
		err = recovery.Commit(t.Context(), parts, result)
	}
	return p, result, err
}

// killedStore returns a store whose process died with four messages before its checkpoint and some after it.
func killedStore(t *testing.T, later int) (*enginetest.Parts, []commitlog.Record) {
	p := enginetest.NewParts(t)
	must(t, layout.CreateAbort(p.Paths.Abort()))
	records := p.Dispatch(t, 0, 4)
	must(t, p.Checkpoints.Save(t.Context()))
	records = append(records, p.Append(t, 0, later)...)
	must(t, p.Appender.Close())
	return p, records
}

func TestRecordsAfterTheCheckpointAreDispatched(t *testing.T) {
	for _, readOnly := range []bool{true, false} {
		old, records := killedStore(t, 4)
		p, result, err := reopen(t, old.Paths, recovery.Settings{ReadOnly: readOnly})
		must(t, err)
		p.CheckBounds(t, 0, 0, 8)
		if result.Plan.Scan.From != records[3].End() || result.End != records[7].End() || len(result.Corrupt) > 0 {
			t.Errorf("read-only %v: %+v", readOnly, result)
		}
	}
}

func TestInvalidRecordAboveTheDurableOffsetEndsTheLog(t *testing.T) {
	old, records := killedStore(t, 4)
	old.Overwrite(t, records[5].Offset+500, []byte("x"))
	p, result, err := reopen(t, old.Paths, recovery.Settings{})
	must(t, err)
	p.CheckBounds(t, 0, 0, 5)
	if result.End != records[5].Offset || !errors.Is(result.EndReason, message.ErrBodyCRC) {
		t.Errorf("the log ends at %d: %v", result.End, result.EndReason)
	}
	kept, err := fsutil.List(p.Paths.Quarantine())
	if err != nil || len(kept) != 2 || len(p.Segments()) != 2 {
		t.Errorf("%d segments, in quarantine: %v, %v", len(p.Segments()), kept, err)
	}
}

func TestInvalidRecordBelowTheDurableOffsetIsSkipped(t *testing.T) {
	old, records := killedStore(t, 4)
	must(t, old.State.RaiseDurable(records[7].End()))
	old.Overwrite(t, records[5].Offset+500, []byte("x"))
	p, result, err := reopen(t, old.Paths, recovery.Settings{})
	must(t, err)
	p.CheckBounds(t, 0, 0, 8)
	if result.End != records[7].End() || len(result.Corrupt) != 1 {
		t.Errorf("the log ends at %d, corrupt: %v", result.End, result.Corrupt)
	}
}

func TestMissingSegmentNeedsAcceptLoss(t *testing.T) {
	old, _ := killedStore(t, 0)
	must(t, os.Remove(old.Segments()[1].Path()))
	if _, _, err := reopen(t, old.Paths, recovery.Settings{}); !errors.Is(err, recovery.ErrLogMissing) {
		t.Fatalf("without AcceptLoss: %v", err)
	}
	p, result, err := reopen(t, old.Paths, recovery.Settings{AcceptLoss: true})
	if err != nil || !errors.Is(result.Missing, recovery.ErrLogMissing) {
		t.Fatalf("with AcceptLoss: %v, missing: %v", err, result.Missing)
	}
	p.CheckBounds(t, 0, 0, 3)
}

func TestInterruptedTruncationIsCompleted(t *testing.T) {
	old, records := killedStore(t, 4)
	x := old.Checkpoints.Exclusive()
	must(t, x.BeginTruncation(records[2].Offset))
	x.Release()
	p, result, err := reopen(t, old.Paths, recovery.Settings{})
	must(t, err)
	p.CheckBounds(t, 0, 0, 2)
	if state := p.State.Last(); result.End != records[2].Offset || state.Truncating || state.Dispatched != result.End {
		t.Errorf("the log ends at %d, state %+v", result.End, state)
	}
}

func TestInterruptedStartOverIsCompleted(t *testing.T) {
	old, _ := killedStore(t, 0)
	x := old.Checkpoints.Exclusive()
	must(t, x.BeginStartOver())
	x.Release()
	must(t, recovery.Prepare(old.Paths, old.State))
	for _, dir := range []string{old.Paths.CommitLog(), old.Paths.ConsumeQueue(), old.Paths.Index()} {
		if left, err := fsutil.List(dir); err != nil || len(left) > 0 {
			t.Errorf("left: %v, %v", left, err)
		}
	}
	if state := old.State.Last(); state != (layout.State{}) {
		t.Errorf("state %+v", state)
	}
}

func TestSlaveHidesRecordsAboveItsWatermark(t *testing.T) {
	old, records := killedStore(t, 4)
	must(t, old.State.SetWatermark(records[4].End()))
	p, result, err := reopen(t, old.Paths, recovery.Settings{Slave: true})
	must(t, err)
	p.CheckBounds(t, 0, 0, 5)
	if result.End != records[7].End() || result.HiddenTime != records[7].StoreTime {
		t.Errorf("the log ends at %d, with the store time %d", result.End, result.HiddenTime)
	}
}

func TestSlaveHidesBlankAboveItsWatermark(t *testing.T) {
	old := enginetest.NewParts(t)
	end := old.Append(t, 0, 1)[0].End()
	must(t, old.Appender.Roll(0))
	must(t, old.Appender.Commit(t.Context(), old.Appender.End()))
	must(t, old.Appender.Close())
	must(t, old.State.SetWatermark(end))
	p, result, err := reopen(t, old.Paths, recovery.Settings{Slave: true})
	must(t, err)
	if p.Log.Max() != end || result.End != p.Log.SegmentSize() {
		t.Errorf("the log ends at %d, and is visible up to %d instead of %d", result.End, p.Log.Max(), end)
	}
}

func TestLongRecoverySavesItsProgress(t *testing.T) {
	old, records := killedStore(t, 3*17)
	p, result, err := reopen(t, old.Paths, recovery.Settings{})
	must(t, err)
	if saved := p.State.Last().Dispatched; saved != records[3].End()+result.Plan.Scan.SaveEvery {
		t.Errorf("the next recovery begins at %d, plan: %+v", saved, result.Plan.Scan)
	}
}
