package retention

import (
	"fmt"
	"slices"
	"time"

	"github.com/warmlog/warmlog/commitlog"
)

const (
	// maxClockGap is the longest time without records that is trusted at once. A longer one is a leap. A clock that is
	// ahead by less at the start cannot be told from a store that was closed for so long.
	maxClockGap = 365 * 24 * time.Hour
	// maxClockStep is the largest step forward of the clock that is trusted at once. After a larger one, and after a
	// leap, segments do not expire by age for clockTrial, which leaves time to correct a wrong clock.
	maxClockStep = time.Hour
	clockTrial   = 24 * time.Hour
)

// clockWatch detects steps of the clock.
type clockWatch struct {
	wall     time.Time     // last reading of the clock
	elapsed  time.Duration // monotonic time of that reading
	trialEnd time.Duration // monotonic time until which the clock is not trusted; 0: no trial
	// confirmed is the reading at the end of the last trial, in ms since 1970, or 0.
	confirmed int64
}

// observe compares the clock with the monotonic time. It returns the time for which the clock will not be trusted.
func (w *clockWatch) observe(wall time.Time, elapsed time.Duration) time.Duration {
	step := wall.Sub(w.wall) - (elapsed - w.elapsed)
	if w.wall.IsZero() {
		step = 0
	}
	switch {
	case step > maxClockStep:
		w.trialEnd = elapsed + clockTrial
	case step < -maxClockStep: // usually set back to the right time
		w.trialEnd = 0
	case w.trialEnd != 0 && elapsed >= w.trialEnd:
		w.trialEnd = 0
		w.confirmed = wall.UnixMilli()
	}
	if w.confirmed > wall.Add(maxClockStep).UnixMilli() { // that clock was corrected
		w.confirmed = 0
	}
	w.wall = wall
	w.elapsed = elapsed
	return w.trialLeft()
}

// trialLeft returns the rest of the trial at the last reading.
func (w *clockWatch) trialLeft() time.Duration { return max(0, w.trialEnd-w.elapsed) }

// resumeTrial continues the trial of an earlier process. moved is the change of the clock since then.
func (w *clockWatch) resumeTrial(left, moved, elapsed time.Duration) {
	switch {
	case moved > maxClockGap:
		w.trialEnd = elapsed + clockTrial
	case moved >= -maxClockStep:
		w.trialEnd = elapsed + left
	}
}

// clockFindings are the input of planExpiry.
type clockFindings struct {
	now    time.Time
	trial  time.Duration // result of clockWatch.observe
	newest []int64       // store times of the newest records, in the order of the log
	// isConfirmed is set if the clock has passed a trial, so that it need not agree with the newest records.
	isConfirmed bool
	// behindFor is the time since which records are known to be ahead of the clock.
	behindFor time.Duration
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
	if f.trial > 0 {
		return nil, fmt.Errorf("clock at %s was set forward by more than %v, or follows more than a year without "+
			"records: no segment expires by age for %v; correct the clock if it is wrong",
			f.now.UTC().Format(time.DateTime), maxClockStep, f.trial.Round(time.Second))
	}
	now := f.now.UnixMilli()
	// The last record decides, or the majority if the last one is wrong.
	last := f.newest[len(f.newest)-1]
	median := median(f.newest)
	hasWaited := f.isConfirmed || f.behindFor > min(maxAge/2, clockTrial)
	if !areNear(last, now) && !areNear(median, now) && !hasWaited {
		return nil, fmt.Errorf("clock at %s, newest record at %s: no segment expires by age while they are more than "+
			"a year apart; if the clock is right, append a message",
			f.now.UTC().Format(time.DateTime), time.UnixMilli(last).UTC().Format(time.DateTime))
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

// isLeap reports whether a time is more than maxClockGap after another one.
func isLeap(from, to int64) bool { return to > from && !areNear(from, to) }

// isFuture reports whether a time is further ahead of the clock than store times can be.
func isFuture(t, now int64) bool { return t > now+commitlog.MaxTimeLead }

// median returns the middle one of some store times, so that a single wrong one does not count. It is 0 without any.
func median(times []int64) int64 {
	if len(times) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(times))[(len(times)-1)/2]
}

// lastFew returns the last store times of a list, as many as outvote a wrong one.
func lastFew(times []int64) []int64 { return times[max(0, len(times)-commitlog.MinStoreTimes):] }

// areFuture reports whether there are store times, and all are in the future.
func (e *expiry) areFuture(times []int64) bool {
	return len(times) > 0 && isFuture(slices.Min(times), e.now)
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

// pastEndTime is like endTime, but returns no time in the future. If the log has such times, only a last record of the
// present clock dates the segment.
func (e *expiry) pastEndTime(first, last []int64) int64 {
	if len(last) == 0 || e.areFuture(lastFew(last)) {
		return 0
	}
	t := e.endTime(first, last)
	if !isFuture(t, e.now) && (t > 0 || !e.areFuture(first)) {
		return t
	}
	present := expiry{latest: e.now + commitlog.MaxTimeLead}
	if newest := last[len(last)-1]; newest <= present.latest && areNear(newest, e.now) {
		return present.newestPlausible(last)
	}
	return 0
}

// isRollDue reports whether to end the current segment, so that it can expire. first are its first store times.
func (e *expiry) isRollDue(first []int64) bool {
	return slices.ContainsFunc(first, func(t int64) bool { return t > 0 && t < e.now-e.age/2 })
}
