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
	inspectTopics

	// These steps are final.
	keepWithinLimits
	keepShared
	keepUnarchived
	keepForLaggard
	keepUnread
	keepSpared
	keepUndispatched
	keepForJournal
	keepForSlaves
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

// isForDisk reports whether only the use of the disk makes the segment go.
func (p plan) isForDisk(f *findings) bool { return p.forced && !f.isTooLarge() }

// isTooLarge reports whether Limits.MaxBytes applies to the oldest segment.
func (f *findings) isTooLarge() bool { return f.exceedsBytes && !f.spared.bytes }

// needsSpace reports whether the oldest segment cannot wait for a save or a slave, whatever the reason of its plan is.
func (f *findings) needsSpace() bool {
	return f.isTooLarge() || f.diskExcess > 0 && f.noGain == nil || f.isShortOfSpace || f.lacksRoom
}

// These are the reasons for deleting a segment that exceeds no limit.
const (
	whyUnused   = "all its messages were trimmed or have expired, or their queues were deleted"
	whyArchived = "disk space is short, and the archive has its remaining messages"
)

// isWithinLimits reports whether the segment would go although it exceeds no limit.
func (p plan) isWithinLimits() bool { return p.why == whyUnused || p.why == whyArchived }

// whyOlder returns the reason for removing what exceeds an age.
func whyOlder(age time.Duration) string { return fmt.Sprintf("older than %v", age) }

// makePlan decides about the oldest segment. A segment is deleted if no holder needs it, and if it exceeds a
// limit or has no live record.
func makePlan(f *findings) plan {
	var p plan
	// If the segment also exceeds a limit of size or disk, that one is the reason, and its failure is reported.
	isForced := f.isTooLarge() || f.diskExcess > 0 && f.noGain == nil
	switch {
	case f.segments < 2: // the last one is in use
		return plan{step: keepWithinLimits}
	case f.removesMessages && f.topics == nil:
		return plan{step: inspectTopics}
	case f.isExpired() && !f.isOutlived():
		p.why = whyOlder(f.limits.MaxAge)
	case f.topics != nil && f.topics.isUnused && !isForced:
		if p.why = whyUnused; f.topics.isLeftToArchive {
			p.why = whyArchived
		}
	case f.isTooLarge():
		p = plan{why: fmt.Sprintf("log larger than %d bytes", f.limits.MaxBytes), forced: true}
	case f.diskExcess > 0:
		p = plan{why: fmt.Sprintf("disk use above %d %%", f.limits.DeleteAbove), forced: true}
		if f.noGain != nil {
			p.step = keepShared
			return p
		}
		if f.spared.disk {
			p.step = keepSpared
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
	case f.awaitsArchive():
		return keepUnarchived

	// A record is confirmed before each slave has it. Without this segment, such a slave would start over with a gap.
	case f.isNeededByLaggard:
		return keepForLaggard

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

	// The keep point of the journal covers timers, delay levels, open transactions and the state of groups.
	case f.journal == nil:
		return inspectJournal
	case f.journal.keeps(end):
		return keepForJournal
	case f.journal.isUncopied && !f.needsSpace():
		return keepForSlaves
	case forced && f.limits.KeepUnread && f.journal.mayHaveGroups() && !f.groupsKnown:
		return keepForUnknownGroups
	}
	return deleteSegment
}

// exceeds reports whether the last record of the oldest segment exceeds an age. 0 is no limit.
func (f *findings) exceeds(age time.Duration) bool {
	return f.agesApply && age > 0 && f.endTime < f.now-age.Milliseconds() && !f.isJustRolled()
}

// isExpired reports whether the oldest segment exceeds MaxAge.
func (f *findings) isExpired() bool { return f.exceeds(f.limits.MaxAge) }

// isOutlived reports whether the oldest segment exceeds MaxAge, but has live records of a topic that lives longer.
func (f *findings) isOutlived() bool {
	return f.isExpired() && f.topics != nil && f.topics.keeper != ""
}

// hasExpired reports whether the messages of a topic in the oldest segment can go with it, although readers get them.
//
// Within MaxAge a topic waits for the trim record of its master, so that all nodes show the same messages. A disk that
// is short of space may never get that record.
func (f *findings) hasExpired(topic string) bool {
	age, hasOwn := f.limits.TopicMaxAge[topic]
	if !hasOwn {
		return f.isExpired()
	}
	needsNoRecord := f.isExpired() || f.isShortOfSpace
	return needsNoRecord && f.exceeds(age)
}

// haveAllExpired reports whether hasExpired is true for each topic.
func (f *findings) haveAllExpired() bool {
	for topic := range f.limits.TopicMaxAge {
		if !f.hasExpired(topic) {
			return false
		}
	}
	return f.isExpired()
}

// maxRollGrace limits the time for which a rolled segment is kept for slaves.
const maxRollGrace = time.Minute

// isJustRolled reports whether slaves may still need the blank of the oldest segment. Without it they could not
// continue their logs.
func (f *findings) isJustRolled() bool {
	since := f.now - f.lastRoll.at
	recent := since >= 0 && since < min(f.limits.MaxAge.Milliseconds()/2, maxRollGrace.Milliseconds())
	return recent && f.hasReplicas && f.oldest.end() == f.lastRoll.end
}
