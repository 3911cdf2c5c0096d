package recovery

import (
	"fmt"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/kinds"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/dispatch"
)

// errTornBatch is the reason for the end of a log whose last batch lacks records.
var errTornBatch = kinds.New("torn-batch", "the last batch is incomplete")

// newHorizon returns the horizon of a scan. It applies the scan's own rules for the end of the log.
func (s *logScan) newHorizon() *dispatch.Horizon {
	return &dispatch.Horizon{
		Log: s.Log, To: s.To, DropBehind: s.dropBelow(),
		Limit: func() (int64, error) {
			if s.findings.ReadOnly { // the writer can lower it during the scan
				return layout.ReadVisible(s.Paths)
			}
			return s.Watermark, nil
		},
		IsTorn: func(ahead *commitlog.Scanner) bool {
			_ = s.pipe.Drain() // the scan gets the error, too
			return s.plan.Unclean && s.replay.IsTornWrite(ahead)
		},
		IsCorrupt: func(ahead *commitlog.Scanner) bool {
			_ = s.pipe.Drain() // likewise
			// A closed store has dispatched the batch, so it was complete. Its last entries cannot prove that yet.
			wasComplete := !s.plan.Unclean && !ahead.Unwritten() && s.replay.HasQueueEntry(s.scanner.View())
			return wasComplete || s.skipCorruption(ahead)
		},
	}
}

// mayBeginInOpenBatch reports whether a scan from the beginning of a segment would find no whole batch up to the
// watermark. The first record may then continue a batch of the segment before.
func mayBeginInOpenBatch(log *commitlog.Log, plan ScanPlan) bool {
	scan := log.Scan(plan.From, plan.To, true)
	defer scan.Close()
	for scan.Next() && scan.Offset() <= plan.Watermark {
		if v := scan.View(); !v.BatchContinues() && !v.Torn() {
			return false
		}
	}
	return true
}

// includeOpenBatch makes a scan that does not begin at a checkpoint begin before the last batch, if that may be open.
func (r *run) includeOpenBatch() {
	scan := &r.plan.Scan
	atCheckpoint := r.plan.Resume && scan.From == r.findings.State.Dispatched
	if len(r.findings.Segments) == 0 || atCheckpoint || scan.From <= r.Log.Min() {
		return
	}
	if mayBeginInOpenBatch(r.Log, *scan) {
		scan.From -= r.Log.SegmentSize()
		r.plan.Index = r.findings.planIndex(scan.From)
	}
}

// dropTornBatch prepares the removal of the intact records of a torn batch, which begins at the end of the log.
func (r *run) dropTornBatch(end int64) error {
	r.Note(fmt.Sprintf("%v: none of its messages is kept", r.result.EndReason))
	if !r.plan.Resume { // another engine may have dispatched them
		r.plan.Trim = true
	}
	if err := r.Dispatcher.Indexer().Truncate(end); err != nil {
		return err
	}
	if r.State.Last().Durable <= end {
		return nil
	}
	// A slave syncs the parts of a batch. Without the mark, the next Open would miss them.
	r.plan.Truncation = CompleteTruncation
	x := r.Checkpoints.Exclusive()
	defer x.Release()
	return x.BeginTruncation(end)
}
