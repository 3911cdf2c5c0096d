package age

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/files/commitlog"
)

const (
	hour = int64(time.Hour / time.Millisecond)
	year = 365 * 24 * hour
	now  = 50 * year
)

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
		doubt := doubtOf(clockFindings{now: time.UnixMilli(now), trial: row.trial, newest: row.newest}, time.Hour)
		if (doubt != nil) != (row.doubt != "") || doubt != nil && !strings.Contains(doubt.Error(), row.doubt) {
			t.Errorf("%s: doubt %v, want %q", name, doubt, row.doubt)
		}
		if got := latestPlausible(now, row.newest); row.latest != 0 && got != row.latest+commitlog.MaxTimeLead {
			t.Errorf("%s: the latest plausible time is %d, want %d", name, got, row.latest)
		}
	}
}

func TestVoteIgnoresImplausibleRecords(t *testing.T) {
	const latest = now + commitlog.MaxTimeLead
	first := []int64{now - 2*hour}
	for name, row := range map[string]struct {
		last []int64
		want int64
	}{
		"rising times":       {[]int64{now - hour - 1, now - hour}, now - hour},
		"one in the future":  {[]int64{now - hour, latest + 1}, now - hour},
		"one too low":        {[]int64{now - hour, now - 3*hour}, now - hour},
		"all in the future":  {[]int64{latest + 1}, 0},
		"before the first":   {[]int64{now - 3*hour}, 0},
		"negative or absent": {[]int64{-1, 0}, 0},
	} {
		if got := voteFor(row.last, first, now, latest); got != row.want {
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
