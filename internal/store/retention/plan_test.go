package retention

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/commitlog"
)

const (
	hour = int64(time.Hour / time.Millisecond)
	year = 365 * 24 * hour
	now  = 50 * year
)

// youngSegment returns the findings of a segment from offset 1000 to 2000 that exceeds no limit and has no holder.
func youngSegment() *findings {
	return &findings{
		limits:   &Limits{MaxAge: time.Hour, MaxBytes: 5000, DeleteAbove: 85},
		expiry:   &expiry{now: now, age: hour, latest: now},
		segments: 2, oldest: Expired{From: 1000, Bytes: 1000}, endTime: now - hour,
		readersKnown: true, checkpointed: 2000, journal: &journal{},
	}
}

type finding func(*findings) // changes youngSegment

func old(f *findings)            { f.endTime = now - hour - 1 }
func logTooLarge(f *findings)    { f.exceedsBytes = true }
func diskTooFull(f *findings)    { f.diskExcess = 1 }
func onlySegment(f *findings)    { f.segments = 1 }
func doubtfulClock(f *findings)  { f.expiry = nil }
func implausibleEnd(f *findings) { f.endTime = 0 }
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
func floor(off int64) finding {
	return func(f *findings) { f.journal = &journal{exists: true, floor: off} }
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

		"above the checkpoint":    {given{old, oldCheckpoint, journalUnknown}, byAge(writeCheckpoint)},
		"above a new checkpoint":  {given{old, oldCheckpoint, saved}, byAge(keepUndispatched)},
		"journal is not known":    {given{old, journalUnknown}, byAge(inspectJournal)},
		"floor in the segment":    {given{diskTooFull, floor(1999)}, byDisk(keepForJournal)},
		"floor in an old segment": {given{old, floor(1000)}, byAge(keepForJournal)},
		"floor after the segment": {given{old, floor(2000)}, byAge(deleteSegment)},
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

func TestExpiryNeedsAClockThatAgreesWithTheLog(t *testing.T) {
	for name, row := range map[string]struct {
		newest []int64
		trial  time.Duration
		latest int64 // 0: no segment expires
		doubt  string
	}{
		"empty log":              {},
		"recent records":         {newest: []int64{now - 2, now - 1, now}, latest: now},
		"a year without records": {newest: []int64{now - year}, latest: now},
		"more than a year":       {newest: []int64{now - year - 1}, doubt: "a year apart"},
		"clock years behind":     {newest: []int64{now + 2*year}, doubt: "a year apart"},
		"clock an hour behind":   {newest: []int64{now + hour}, latest: now + hour},
		"last record is wrong":   {newest: []int64{now, now, now + 2*year}, latest: now},
		"only the last is right": {newest: []int64{now + 2*year, now + 2*year, now}, latest: now},
		"difference overflows":   {newest: []int64{math.MinInt64}, doubt: "a year apart"},
		"clock was set forward":  {newest: []int64{now}, trial: time.Hour, doubt: "set forward"},
	} {
		e, doubt := planExpiry(time.Hour, clockFindings{now: time.UnixMilli(now), trial: row.trial, newest: row.newest})
		if (doubt != nil) != (row.doubt != "") || doubt != nil && !strings.Contains(doubt.Error(), row.doubt) {
			t.Errorf("%s: doubt %v, want %q", name, doubt, row.doubt)
		}
		want := expiry{now: now, age: hour, latest: row.latest + commitlog.MaxTimeLead}
		if (e != nil) != (row.latest != 0) || e != nil && *e != want {
			t.Errorf("%s: expiry %+v, want the latest time %d", name, e, row.latest)
		}
	}
}

func TestEndTimeIgnoresImplausibleRecords(t *testing.T) {
	e := &expiry{now: now, age: hour, latest: now}
	first := []int64{now - 2*hour}
	for name, row := range map[string]struct {
		last []int64
		want int64
	}{
		"rising times":       {[]int64{now - hour - 1, now - hour}, now - hour},
		"one in the future":  {[]int64{now - hour, now + 1}, now - hour},
		"all in the future":  {[]int64{now + 1}, 0},
		"before the first":   {[]int64{now - 3*hour}, 0},
		"negative or absent": {[]int64{-1, 0}, 0},
	} {
		if got := e.endTime(first, row.last); got != row.want {
			t.Errorf("%s: %d, want %d", name, got, row.want)
		}
	}
}

func TestClockIsOnTrialForADayAfterAStepForward(t *testing.T) {
	var watch clockWatch
	wall := time.UnixMilli(now)
	var elapsed time.Duration
	for i, row := range []struct{ passes, step, want time.Duration }{
		{},
		{step: time.Hour},
		{step: time.Hour + 1, want: 24 * time.Hour},
		{passes: 23 * time.Hour, want: time.Hour},
		{passes: time.Hour},
		{step: 2 * time.Hour, want: 24 * time.Hour},
		{step: -2 * time.Hour},
	} {
		wall = wall.Add(row.passes + row.step)
		elapsed += row.passes
		if got := watch.observe(wall, elapsed); got != row.want {
			t.Errorf("reading %d: on trial for %v, want %v", i, got, row.want)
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
