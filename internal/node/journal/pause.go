package journal

import (
	"context"
	"fmt"

	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/repair"
)

// A master that goes on without a record of the journal repeats messages or loses them, and its next snapshot makes
// that final. So the journal pauses while another node may have the record intact: see repair.Repairer.PausesWork.

// errPaused is the error of all calls during that time. It is no warmlog.ErrCorrupt, for which callers give work up.
var errPaused = fmt.Errorf("%w: a record of the journal is corrupt, and %w", parts.ErrTooFew, parts.ErrAwaited)

// awaitsNode reports whether a node that has not answered may repair a corrupt record. A gap does not tell which one
// it needs.
func (j *Journal) awaitsNode() bool { return j.parts.Repair.PausesWork(repair.Anywhere) }

// replayWhole is the replay of a master. It fails with errPaused instead of leaving out a record that may be repaired.
func (j *Journal) replayWhole(ctx context.Context, term int64) (*replay, error) {
	if j.pausedAt == (pausePoint{term, j.parts.Repair.Patches(), true}) && j.awaitsNode() {
		return nil, errPaused // saves each call a replay with the same result
	}
	for {
		patches := j.parts.Repair.Patches()
		j.pausedAt = pausePoint{}
		r, err := j.replayNewest(ctx, term, true)
		if err == nil {
			err = r.findLostJournal()
		}
		if err == nil {
			err = r.findUnlistedEnd(ctx)
		}
		if err != nil {
			return nil, err
		}
		mayLackEnd := r.s.end > 0 && j.parts.Repair.AwaitsUnknown(ctx, r.s.end)
		if mayLackEnd || r.needsSnapshot && j.awaitsNode() {
			j.pausedAt = pausePoint{term, patches, true}
			return nil, errPaused
		}
		if j.parts.Repair.Patches() == patches || !r.needsSnapshot { // else a missing record may just have returned
			return r, nil
		}
	}
}

// pausePoint identifies the log in which a replay has met a record that may be repaired.
type pausePoint struct {
	term, patches int64
	isSet         bool
}
