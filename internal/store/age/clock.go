package age

import (
	"fmt"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/files/commitlog"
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

// clockFindings are the input of doubtOf.
type clockFindings struct {
	now    time.Time
	trial  time.Duration // result of clockWatch.observe
	newest []int64       // store times of the newest records, in the order of the log
	// isConfirmed is set if the clock has passed a trial, so that it need not agree with the newest records.
	isConfirmed bool
	// behindFor is the time since which records are known to be ahead of the clock.
	behindFor time.Duration
}

// doubtOf returns why nothing may expire by a clock, or nil. shortest is the shortest age.
func doubtOf(f clockFindings, shortest time.Duration) error {
	if len(f.newest) == 0 {
		return nil
	}
	if f.trial > 0 {
		return fmt.Errorf("clock at %s was set forward by more than %v, or follows more than a year without "+
			"records: no segment expires by age for %v; correct the clock if it is wrong",
			f.now.UTC().Format(time.DateTime), maxClockStep, f.trial.Round(time.Second))
	}
	now, last := f.now.UnixMilli(), f.newest[len(f.newest)-1]
	// The last record decides, or the majority if the last one is wrong.
	agrees := areNear(last, now) || areNear(median(f.newest), now)
	hasWaited := f.isConfirmed || f.behindFor > min(shortest/2, clockTrial)
	if agrees || hasWaited {
		return nil
	}
	return fmt.Errorf("clock at %s, newest record at %s: no segment expires by age while they are more than "+
		"a year apart; if the clock is right, append a message",
		f.now.UTC().Format(time.DateTime), time.UnixMilli(last).UTC().Format(time.DateTime))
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
