package recovery_test

import (
	"math"
	"testing"

	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/checkpoint"
	"github.com/warmlog/warmlog/internal/store/recovery"
	"github.com/warmlog/warmlog/internal/store/segments"
)

// closedStore returns the findings of a master with three segments of 1000 bytes that was closed at offset 2500. The
// first records of the segments are from the seconds 10, 20 and 30, and the last record is from second 35.
func closedStore() *recovery.Findings {
	last := layout.Checkpoint{PhysicTime: 35_000, LogicsTime: 35_000, LogicsOffset: 2400, ConfirmOffset: 2400}
	return &recovery.Findings{
		Markers:    recovery.Markers{Checkpoint: last},
		State:      layout.State{Durable: 2500, Dispatched: 2500, Indexed: 2500, Checkpoint: last.Digest()},
		StateFound: true,
		Watermark:  math.MaxInt64,
		Segments: []recovery.Segment{
			{Base: 0, Size: 1000, FirstTime: 10_000},
			{Base: 1000, Size: 1000, FirstTime: 20_000},
			{Base: 2000, Size: 1000, FirstTime: 30_000},
		},
		FullSize: 1000, Started: 3, AnyQueueFile: true, AnyIndexFile: true,
		Table: &checkpoint.Table{Dispatched: 2500, Complete: true},
	}
}

// planOfClosedStore returns the plan for closedStore.
func planOfClosedStore() recovery.Plan {
	return recovery.Plan{
		TrustState: true,
		Resume:     true,
		Index:      recovery.IndexPlan{Indexed: 2500, RemoveFrom: math.MaxInt64},
		Scan: recovery.ScanPlan{
			From: 2500, To: 3000, Watermark: math.MaxInt64, Durable: 2500, DurableRecorded: true, LastStarted: 2000,
		},
	}
}

type (
	finding func(*recovery.Findings) // changes closedStore
	effect  func(*recovery.Plan)     // changes planOfClosedStore
)

func killed(f *recovery.Findings)            { f.Aborted = true }
func readOnly(f *recovery.Findings)          { f.ReadOnly = true }
func acceptLoss(f *recovery.Findings)        { f.AcceptLoss = true }
func noTable(f *recovery.Findings)           { f.Table = nil }
func noQueueFiles(f *recovery.Findings)      { f.AnyQueueFile = false }
func noIndexFiles(f *recovery.Findings)      { f.AnyIndexFile = false }
func keyless(f *recovery.Findings)           { f.State.Keyless = true }
func flushedMode(f *recovery.Findings)       { f.State.Mode = layout.Flushed }
func syncFailed(f *recovery.Findings)        { f.State.SyncFailed = true }
func stillAdopting(f *recovery.Findings)     { f.State.Adopting = true }
func corruptState(f *recovery.Findings)      { f.StateCorrupt = true }
func zerosAtCheckpoint(f *recovery.Findings) { f.ZerosAtCheckpoint = true }
func incompleteTable(f *recovery.Findings)   { f.Table.Complete = false }
func repairing(f *recovery.Findings)         { f.Repairing = true }
func writtenByRocketMQ(f *recovery.Findings) { f.Checkpoint.IndexTime++ }
func noCheckpoint(f *recovery.Findings)      { f.Checkpoint = layout.Checkpoint{} }
func flushedEarlier(f *recovery.Findings)    { f.Checkpoint.LogicsTime = 25_000 }

func noState(f *recovery.Findings) {
	f.State = layout.State{}
	f.StateFound = false
}

func checkBytes(n int64) finding  { return func(f *recovery.Findings) { f.CheckBytes = n } }
func watermark(off int64) finding { return func(f *recovery.Findings) { f.Watermark = off } }

func segmentsLeft(n int) finding {
	return func(f *recovery.Findings) {
		f.Segments = f.Segments[:n]
		f.Started = n
	}
}

func truncating(off int64) finding {
	return func(f *recovery.Findings) {
		f.State.Truncating = true
		f.State.TruncateTo = off
	}
}

func trims(p *recovery.Plan)       { p.Trim = true }
func adopts(p *recovery.Plan)      { p.Adopting = true }
func cutsIndex(p *recovery.Plan)   { p.Index.RemoveFrom = p.Index.Indexed }
func lowersState(p *recovery.Plan) { p.Index.LowerState = true }
func cancels(p *recovery.Plan)     { p.Truncation = recovery.CancelTruncation }
func mendsAll(p *recovery.Plan)    { p.MendAll = true }
func neverSaves(p *recovery.Plan)  { p.Scan.SaveEvery = 0 }

func unclean(p *recovery.Plan) {
	p.Unclean = true
	p.Scan.SaveEvery = 16_000
	cutsIndex(p)
}

func distrusts(p *recovery.Plan) {
	p.TrustState = false
	p.Adopting = true
	p.Scan.Durable = p.Scan.LastStarted
	p.Scan.DurableRecorded = false
}

func rewrites(r recovery.Rewrite) effect { return func(p *recovery.Plan) { p.Rewrite = r } }
func indexedTo(off int64) effect         { return func(p *recovery.Plan) { p.Index.Indexed = off } }
func formerEnd(off int64) effect         { return func(p *recovery.Plan) { p.Scan.FormerEnd = off } }

func scansFrom(off int64) effect {
	return func(p *recovery.Plan) {
		p.Resume = false
		p.Scan.From = off
		p.Index.Indexed = off
	}
}

func completesAt(off int64) effect {
	return func(p *recovery.Plan) {
		p.Truncation = recovery.CompleteTruncation
		p.LimitTombstones = true
		p.Tail = segments.DropTail
		p.Trim = true
		p.Scan.To = off
		p.Scan.Durable = min(p.Scan.Durable, off)
		cutsIndex(p)
	}
}

func lostLastSegment(p *recovery.Plan) {
	p.LogMissing = true
	p.Scan.To = 2000
	p.Scan.LastStarted = 1000
	p.Scan.FormerEnd = 2500
}

func TestPlan(t *testing.T) {
	type (
		given = []finding
		want  = []effect
	)
	for name, row := range map[string]struct {
		given given
		want  want
	}{
		"closed":                  {},
		"closed, Flushed":         {given{flushedMode}, nil},
		"closed, with CheckBytes": {given{checkBytes(-1)}, nil},
		"killed":                  {given{killed}, want{unclean}},
		"killed while adopting":   {given{killed, stillAdopting}, want{unclean, adopts, trims}},
		"killed, Flushed":         {given{killed, flushedMode}, want{unclean, rewrites(recovery.RewriteAboveDurable)}},
		"failed sync":             {given{syncFailed}, want{rewrites(recovery.RewriteAboveDurable)}},
		"no queue table":          {given{noTable}, want{scansFrom(0), lowersState}},
		"no queue table, killed":  {given{noTable, killed}, want{scansFrom(0), lowersState, unclean, trims}},
		"no index files":          {given{noIndexFiles}, want{indexedTo(0), lowersState}},
		"no index files, no key":  {given{noIndexFiles, keyless}, nil},
		"no queue files": {
			given{noQueueFiles, checkBytes(1000)},
			want{scansFrom(0), adopts, func(p *recovery.Plan) { p.TrustState = false }},
		},
		"corrupt state": {given{noState, corruptState}, want{distrusts, scansFrom(0)}},
		"corrupt state, killed": {
			given{noState, corruptState, killed},
			want{distrusts, scansFrom(0), unclean, trims, rewrites(recovery.RewriteScanned)},
		},

		"incomplete table":            {given{incompleteTable}, nil},
		"incomplete table, whole log": {given{incompleteTable, checkBytes(-1)}, want{scansFrom(0), lowersState}},
		"repair":                      {given{repairing, checkBytes(1)}, want{scansFrom(0), lowersState, mendsAll}},
		"repair, killed": {
			given{repairing, killed}, want{scansFrom(0), lowersState, mendsAll, unclean, neverSaves, trims},
		},

		"RocketMQ wrote since":  {given{writtenByRocketMQ}, want{distrusts, scansFrom(0)}},
		"RocketMQ, CheckBytes":  {given{noState, checkBytes(2000)}, want{distrusts, scansFrom(1000)}},
		"RocketMQ, whole log":   {given{noState, checkBytes(-1)}, want{distrusts, scansFrom(0)}},
		"RocketMQ, AcceptLoss":  {given{noState, acceptLoss}, want{distrusts, scansFrom(0), trims}},
		"read-only, CheckBytes": {given{readOnly, checkBytes(1)}, want{distrusts, scansFrom(2000)}},
		"read-only, killed":     {given{readOnly, killed}, want{unclean, neverSaves}},
		"RocketMQ killed": {
			given{noState, killed, checkBytes(1)}, want{distrusts, scansFrom(2000), unclean, trims},
		},
		"RocketMQ killed before its last segment was flushed": {
			given{noState, killed, checkBytes(1), flushedEarlier}, want{distrusts, scansFrom(1000), unclean, trims},
		},

		"log older than the state": {
			given{zerosAtCheckpoint}, want{distrusts, scansFrom(0), unclean, trims, formerEnd(2500)},
		},
		"last segment lost, AcceptLoss": {
			given{segmentsLeft(2), acceptLoss}, want{lostLastSegment, distrusts, scansFrom(0), unclean, trims},
		},
		"whole log lost, AcceptLoss": {given{segmentsLeft(0), acceptLoss}, want{func(p *recovery.Plan) {
			*p = recovery.Plan{LogMissing: true, ClearQueues: true, Unclean: true, Adopting: true}
		}}},

		"truncation above the checkpoint": {given{truncating(2700)}, want{completesAt(2700)}},
		"truncation below the checkpoint": {
			given{truncating(1500), checkBytes(1)}, want{scansFrom(1000), lowersState, completesAt(1500)},
		},
		"truncation, then RocketMQ wrote": {
			given{truncating(1500), writtenByRocketMQ}, want{distrusts, scansFrom(0), cutsIndex, cancels},
		},

		"watermark above the checkpoint": {given{watermark(2600)}, want{func(p *recovery.Plan) {
			p.Scan.Watermark = 2600
		}}},
		"watermark below the scan": {
			given{noState, checkBytes(1), watermark(1500)},
			want{distrusts, scansFrom(1000), func(p *recovery.Plan) {
				p.Scan.Watermark = 1500
				p.Scan.Durable = 1500
			}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			want := planOfClosedStore()
			for _, apply := range row.want {
				apply(&want)
			}
			if got := planFor(row.given); got != want {
				t.Errorf("\n got %+v\nwant %+v", got, want)
			}
		})
	}
}

func planFor(given []finding) recovery.Plan {
	f := closedStore()
	for _, apply := range given {
		apply(f)
	}
	return recovery.MakePlan(f)
}

func TestPlanRefusesOnlyLogsThatItWouldDamage(t *testing.T) {
	type given = []finding
	requestLarger := func(f *recovery.Findings) {
		f.SegmentSize = 2000
		f.FullSize = 2000
	}
	const none, missing, size = recovery.NoRefusal, recovery.RefuseMissingLog, recovery.RefuseSegmentSize
	for name, row := range map[string]struct {
		given given
		want  recovery.Refusal
	}{
		"last segment lost":               {given{segmentsLeft(2)}, missing},
		"and RocketMQ's checkpoint":       {given{segmentsLeft(2), noCheckpoint}, missing},
		"and the state":                   {given{segmentsLeft(2), noState}, missing},
		"and the queues":                  {given{segmentsLeft(2), noQueueFiles}, missing},
		"only queues are left":            {given{segmentsLeft(0), noState, noCheckpoint}, missing},
		"new store":                       {given{segmentsLeft(0), noState, noCheckpoint, noQueueFiles}, none},
		"segment removed by a truncation": {given{segmentsLeft(2), truncating(1500)}, none},
		"segment below a truncation lost": {given{segmentsLeft(1), truncating(1500)}, missing},
		"segment removed by RocketMQ":     {given{segmentsLeft(2), writtenByRocketMQ}, none},
		"read-only":                       {given{segmentsLeft(2), readOnly}, none},
		"only segment has another size":   {given{segmentsLeft(1), acceptLoss, requestLarger}, size},
	} {
		if got := planFor(row.given).Refusal; got != row.want {
			t.Errorf("%s: refusal %d, want %d", name, got, row.want)
		}
	}
}
