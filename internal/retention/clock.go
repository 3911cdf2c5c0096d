package retention

import (
	"fmt"
	"slices"
	"time"

	"github.com/warmlog/warmlog/commitlog"
)

const (
	// maxClockGap is the largest difference between the clock and the newest records at which segments expire by age.
	maxClockGap = 365 * 24 * time.Hour
	// maxClockStep is the largest step forward of the clock that is trusted at once. After a larger one, segments do
	// not expire by age for clockTrial, which leaves time to correct a wrong clock.
	maxClockStep = time.Hour
	clockTrial   = 24 * time.Hour
)

// clockWatch detects steps of the clock.
type clockWatch struct {
	wall     time.Time     // last reading of the clock
	elapsed  time.Duration // monotonic time of that reading
	trialEnd time.Duration // monotonic time until which the clock is not trusted
}

// observe compares the clock with the monotonic time. It returns the time for which the clock will not be trusted.
func (w *clockWatch) observe(wall time.Time, elapsed time.Duration) time.Duration {
	step := wall.Sub(w.wall) - (elapsed - w.elapsed)
	switch {
	case w.wall.IsZero():
	case step > maxClockStep:
		w.trialEnd = elapsed + clockTrial
	case step < -maxClockStep: // usually set back to the right time
		w.trialEnd = 0
	}
	w.wall = wall
	w.elapsed = elapsed
	return max(0, w.trialEnd-elapsed)
}

// clockFindings are the input of planExpiry.
type clockFindings struct {
	now    time.Time
	trial  time.Duration // result of clockWatch.observe
	newest []int64       // store times of the newest records, in the order of the log
}

// expiry decides by store times which segments have reached their age. Times are in ms since 1970.
type expiry struct {
	now    int64
	age    int64 // Limits.MaxAge in ms
	latest int64 // later store times are implausible
}

// planExpiry returns the expiry of a run. It returns nil if the log is empty, and nil with the reason if the clock is
// doubtful.
func planExpiry(maxAge time.Duration, f clockFindings) (e *expiry, doubt error) {
	if len(f.newest) == 0 {
		return nil, nil
	}
	now := f.now.UnixMilli()
	// The last record decides, or the majority if the last one is wrong.
	last := f.newest[len(f.newest)-1]
	median := slices.Sorted(slices.Values(f.newest))[(len(f.newest)-1)/2]
	if !areNear(last, now) && !areNear(median, now) {
		return nil, fmt.Errorf("clock at %s, newest record at %s: no segment expires by age while they are more than "+
			"a year apart; if the clock is right, append a message",
			f.now.UTC().Format(time.DateTime), time.UnixMilli(last).UTC().Format(time.DateTime))
	}
	if f.trial > 0 {
		return nil, fmt.Errorf("clock set forward by more than %v: no segment expires by age for %v",
			maxClockStep, f.trial.Round(time.Second))
	}
	latest := now
	if areNear(median, now) {
		latest = max(now, median) // if most records are ahead of the clock, the clock is behind
	}
	return &expiry{now: now, age: maxAge.Milliseconds(), latest: latest + commitlog.MaxTimeLead}, nil
}

// areNear reports whether two times are at most maxClockGap apart.
func areNear(a, b int64) bool {
	apart := max(a, b) - min(a, b)
	return apart >= 0 && apart <= maxClockGap.Milliseconds() // negative after an overflow
}

// newestPlausible returns the highest plausible store time of a list, or 0.
func (e *expiry) newestPlausible(times []int64) int64 {
	var newest int64
	for _, t := range times {
		if t <= e.latest {
			newest = max(newest, t)
		}
	}
	return newest
}

// endTime returns the store time at the end of a segment, or 0 if it is implausible. first are the store times at the
// beginning of the log, and last those at the end of the segment.
func (e *expiry) endTime(first, last []int64) int64 {
	end := e.newestPlausible(last)
	if end < e.newestPlausible(first)-commitlog.MaxTimeLead {
		return 0 // store times that fall come from a clock that was behind
	}
	return end
}

// isRollDue reports whether to end the current segment, so that it can expire. first are its first store times.
func (e *expiry) isRollDue(first []int64) bool {
	return slices.ContainsFunc(first, func(t int64) bool { return t > 0 && t < e.now-e.age/2 })
}
