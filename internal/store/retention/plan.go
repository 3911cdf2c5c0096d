package retention

import (
	"fmt"
	"time"
)

// step is the next thing to do with the oldest segment.
type step uint8

const (
	// After these steps the findings have changed, and the plan is made again.
	inspectReaders step = iota
	writeCheckpoint
	inspectJournal

	// These steps are final.
	keepWithinLimits
	keepShared
	keepUnread
	keepUndispatched
	keepForJournal
	keepForUnknownGroups
	deleteSegment
)

// plan is the decision about the oldest segment.
type plan struct {
	step step
	// why names the limit that the segment exceeds.
	why string
	// forced is set if the segment has not reached its age.
	forced bool
}

// makePlan decides about the oldest segment. A segment is deleted if it exceeds a limit and no holder needs it.
func makePlan(f *findings) plan {
	var p plan
	switch {
	case f.segments < 2: // the last one is in use
		return plan{step: keepWithinLimits}
	case f.isExpired():
		p.why = fmt.Sprintf("older than %v", f.limits.MaxAge)
	case f.exceedsBytes:
		p = plan{why: fmt.Sprintf("log larger than %d bytes", f.limits.MaxBytes), forced: true}
	case f.diskExcess > 0:
		p = plan{why: fmt.Sprintf("disk use above %d %%", f.limits.DeleteAbove), forced: true}
		if f.noGain != nil {
			p.step = keepShared
			return p
		}
	default:
		return plan{step: keepWithinLimits}
	}
	p.step = f.checkHolders(p.forced)
	return p
}

// checkHolders returns the step for a segment that exceeds a limit. Inspecting a holder calls the user or writes to the
// log, so each is inspected only after the earlier ones have released the segment.
func (f *findings) checkHolders(forced bool) step {
	end := f.oldest.end()
	switch {
	// Consumer groups hold their unread messages, but not beyond MaxAge.
	case !f.readersKnown:
		return inspectReaders
	case forced && f.limits.KeepUnread && len(f.oldest.Unread) > 0:
		return keepUnread

	// The next Open reads the log from the checkpoint.
	case end > f.checkpointed && !f.checkpointWritten:
		return writeCheckpoint
	case end > f.checkpointed:
		return keepUndispatched

	// The floor of the journal covers timers, delay levels, open transactions and the state of groups.
	case f.journal == nil:
		return inspectJournal
	case f.journal.exists && f.journal.floor < end:
		return keepForJournal
	case forced && f.limits.KeepUnread && f.journal.mayHaveGroups() && !f.groupsKnown:
		return keepForUnknownGroups
	}
	return deleteSegment
}

// mayExpire reports whether the oldest segment can expire by age.
func (f *findings) mayExpire() bool { return f.expiry != nil && !f.isJustRolled() }

// isExpired reports whether the last record of the oldest segment exceeds MaxAge.
func (f *findings) isExpired() bool {
	return f.mayExpire() && f.endTime > 0 && f.endTime < f.expiry.now-f.expiry.age
}

// maxRollGrace limits the time for which a rolled segment is kept for slaves.
const maxRollGrace = time.Minute

// isJustRolled reports whether slaves may still need the blank of the oldest segment. Without it they could not
// continue their logs.
func (f *findings) isJustRolled() bool {
	since := f.expiry.now - f.lastRoll.at
	recent := since >= 0 && since < min(f.expiry.age/2, maxRollGrace.Milliseconds())
	return recent && f.hasReplicas && f.oldest.end() == f.lastRoll.end
}
