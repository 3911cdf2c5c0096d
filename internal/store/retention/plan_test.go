package retention

import (
	"testing"
	"time"
)

const (
	hour = int64(time.Hour / time.Millisecond)
	year = 365 * 24 * hour
	now  = 50 * year
)

// youngSegment returns the findings of a segment from offset 1000 to 2000 that exceeds no limit and has no holder.
func youngSegment() *findings {
	return &findings{
		limits:    &Limits{MaxAge: time.Hour, MaxBytes: 5000, DeleteAbove: 85},
		agesApply: true, now: now,
		segments: 2, oldest: Expired{From: 1000, Bytes: 1000}, endTime: now - hour,
		readersKnown: true, checkpointed: 2000, journal: &journal{},
	}
}

type finding func(*findings) // changes youngSegment

func old(f *findings)            { f.endTime = now - hour - 1 }
func logTooLarge(f *findings)    { f.exceedsBytes = true }
func diskTooFull(f *findings)    { f.diskExcess = 1 }
func onlySegment(f *findings)    { f.segments = 1 }
func doubtfulClock(f *findings)  { f.agesApply = false }
func implausibleEnd(f *findings) { f.endTime = now }
func replicated(f *findings)     { f.hasReplicas = true }
func unread(f *findings)         { f.oldest.Unread = []Unread{{Messages: 1}} }
func keepsUnread(f *findings)    { f.limits.KeepUnread = true }
func readersUnknown(f *findings) { f.readersKnown = false }
func journalUnknown(f *findings) { f.journal = nil }
func oldCheckpoint(f *findings)  { f.checkpointed = 1999 }
func saved(f *findings)          { f.checkpointWritten = true }

func rolled(ago int64) finding {
	return func(f *findings) { f.lastRoll = roll{end: 2000, at: now - ago} }
}
func keepPoint(off int64) finding {
	return func(f *findings) { f.journal = &journal{exists: true, keepPoint: off} }
}

func TestPlan(t *testing.T) {
	type given = []finding
	within := plan{step: keepWithinLimits}
	byAge := func(s step) plan { return plan{s, "older than 1h0m0s", false} }
	byBytes := func(s step) plan { return plan{s, "log larger than 5000 bytes", true} }
	byDisk := func(s step) plan { return plan{s, "disk use above 85 %", true} }
	for name, row := range map[string]struct {
		given given
		want  plan
	}{
		"within all limits":     {nil, within},
		"old":                   {given{old}, byAge(deleteSegment)},
		"log too large":         {given{logTooLarge}, byBytes(deleteSegment)},
		"disk too full":         {given{diskTooFull}, byDisk(deleteSegment)},
		"age comes first":       {given{old, logTooLarge, diskTooFull}, byAge(deleteSegment)},
		"last segment":          {given{old, logTooLarge, diskTooFull, onlySegment}, within},
		"implausible end":       {given{implausibleEnd}, within},
		"doubtful clock":        {given{old, doubtfulClock}, within},
		"doubtful clock, large": {given{old, doubtfulClock, logTooLarge}, byBytes(deleteSegment)},

		"just rolled, with slaves":    {given{old, rolled(59_999), replicated}, within},
		"just rolled, without slaves": {given{old, rolled(0)}, byAge(deleteSegment)},
		"rolled a minute ago":         {given{old, rolled(60_000), replicated}, byAge(deleteSegment)},
		"rolled by a later clock":     {given{old, rolled(-1), replicated}, byAge(deleteSegment)},

		"readers are inspected first": {given{old, readersUnknown, oldCheckpoint}, byAge(inspectReaders)},
		"unread":                      {given{diskTooFull, unread}, byDisk(deleteSegment)},
		"unread, KeepUnread":          {given{diskTooFull, unread, keepsUnread, oldCheckpoint}, byDisk(keepUnread)},
		"unread, KeepUnread, old":     {given{old, unread, keepsUnread}, byAge(deleteSegment)},
		"read, KeepUnread":            {given{diskTooFull, keepsUnread}, byDisk(deleteSegment)},

		"above the checkpoint":         {given{old, oldCheckpoint, journalUnknown}, byAge(writeCheckpoint)},
		"above a new checkpoint":       {given{old, oldCheckpoint, saved}, byAge(keepUndispatched)},
		"journal is not known":         {given{old, journalUnknown}, byAge(inspectJournal)},
		"keep point in the segment":    {given{diskTooFull, keepPoint(1999)}, byDisk(keepForJournal)},
		"keep point in an old segment": {given{old, keepPoint(1000)}, byAge(keepForJournal)},
		"keep point after the segment": {given{old, keepPoint(2000)}, byAge(deleteSegment)},
	} {
		f := youngSegment()
		for _, apply := range row.given {
			apply(f)
		}
		if got := makePlan(f); got != row.want {
			t.Errorf("%s: %+v, want %+v", name, got, row.want)
		}
	}
}

func TestSegmentSizeIsAQuarterOfMaxBytes(t *testing.T) {
	for maxBytes, want := range map[int64]int64{1: 64 << 10, 1<<20 + 5: 256 << 10, 1 << 40: 1 << 30} {
		if got := (Limits{MaxBytes: maxBytes}).chooseSegmentSize(); got != want {
			t.Errorf("MaxBytes %d: segments of %d bytes, want %d", maxBytes, got, want)
		}
	}
}
