package age

import (
	"slices"

	"github.com/warmlog/warmlog/internal/files/commitlog"
)

// Reading dates places by their records, for one reading of the clock. It reads the log, and is not safe for concurrent
// use.
type Reading struct {
	// Now is the reading of the clock.
	Now int64

	timeline *Timeline
	log      *commitlog.Log
	end      int64   // the high watermark at the reading
	latest   int64   // later store times are implausible
	newest   []int64 // store times of the newest records, in the order of the log

	first     []int64 // store times at firstBase
	firstBase int64
	dated     datedPlace
}

// datedPlace is the highest place that IsOlder has found old. It saves the reads for the places below it, which are
// about as many as the store has queues.
type datedPlace struct{ end, time int64 }

// Read reads the clock. Unlike Check it does not ask whether the clock can be trusted.
func (t *Timeline) Read() *Reading { return t.readAt(t.options.Clock().UnixMilli()) }

func (t *Timeline) readAt(now int64) *Reading {
	log := t.options.Log
	r := &Reading{Now: now, timeline: t, log: log, end: log.Max()}
	for _, seg := range slices.Backward(log.Segments()) {
		if r.end > seg.Base && len(r.newest) < commitlog.MinStoreTimes {
			r.newest = append(log.LastTimes(min(seg.End(), r.end)), r.newest...)
		}
	}
	r.latest = latestPlausible(now, r.newest)
	return r
}

// latestPlausible returns the latest store time that a log with some newest ones can have.
func latestPlausible(now int64, newest []int64) int64 {
	if middle := median(newest); areNear(middle, now) {
		now = max(now, middle) // if most records are ahead of the clock, the clock is behind
	}
	return now + commitlog.MaxTimeLead
}

// HasRecords reports whether the log has a record with which the clock could be compared.
func (r *Reading) HasRecords() bool { return len(r.newest) > 0 }

// IsOlder reports whether the log had reached an offset before a time. A visible record or blank must end there.
func (r *Reading) IsOlder(end, before int64) bool {
	if end <= r.dated.end && r.dated.time < before {
		return true
	}
	time := r.TimeAt(end)
	if time < before && (end > r.dated.end || r.dated.time >= before) {
		r.dated = datedPlace{end, time}
	}
	return time < before
}

// TimeAt returns the time from which the age of a place counts. A visible record or blank must end there, or the log
// begin.
//
// If the records before the place cannot date it, a later place does, which is not older, or a sighting.
func (r *Reading) TimeAt(end int64) int64 {
	t, last := r.timeline, r.log.LastTimes(end)
	if len(last) == 0 {
		return min(r.laterTime(end), t.sightingOf(end, 0, r.Now))
	}
	// The records before a message from the future may be much older than it. At the end of a segment they outvote it
	// all the same, or one damaged time would keep the whole log.
	own := last[len(last)-1]
	mayVote := !isFuture(own, r.Now) || end%r.log.SegmentSize() == 0
	if stored := r.vote(last); stored > 0 && mayVote {
		return t.TimeOf(end, stored, r.Now)
	}
	return min(r.laterTime(end), t.sightingOf(end, own, r.Now))
}

// laterTime returns the time of the first place after an offset that its records can date, or Now. It tries the next
// few records, and then the end of each segment.
func (r *Reading) laterTime(end int64) int64 {
	next := r.log.FirstTimes(end)
	if stored := r.vote(next); stored > 0 && len(next) == commitlog.MinStoreTimes {
		return r.timeline.TimeOf(end+1, stored, r.Now)
	}
	for _, seg := range r.log.Segments() {
		later := min(seg.End(), r.log.Max())
		if later <= max(end, seg.Base) {
			continue
		}
		// An outvoted message from the future may be much younger than the vote, and may be the one in question.
		last := r.log.LastTimes(later)
		if stored := r.vote(last); stored > 0 && !endsInFuture(last, r.Now) {
			return r.timeline.TimeOf(later, stored, r.Now)
		}
	}
	return r.Now
}

// vote is voteFor with the present log.
func (r *Reading) vote(last []int64) int64 {
	if base := r.log.Min(); r.first == nil || r.firstBase != base {
		r.first, r.firstBase = r.log.FirstTimes(base), base
	}
	return voteFor(last, r.first, r.Now, r.latest)
}

// voteFor returns the store time of a place, or 0 if its records cannot tell. last are the store times up to the place,
// and first those at the beginning of the log. The highest plausible time counts, so a single one that is too low does
// not.
func voteFor(last, first []int64, now, latest int64) int64 {
	if len(last) == 0 {
		return 0
	}
	own := last[len(last)-1]
	if isFuture(own, now) && isFuture(median(lastFew(last)), now) { // more than a single wrong time
		return 0
	}
	stored := highestUpTo(last, latest)
	hasFallen := isFuture(highestUpTo(first, latest), stored) // it comes from a clock that was behind
	switch {
	case !hasFallen && !isFuture(stored, now):
		return stored
	case hasFallen && !areFuture(first, now):
		return 0
	}
	// The log has times from the future, so only a last record of the present clock dates the place.
	if isFuture(own, now) || !areNear(own, now) {
		return 0
	}
	return highestUpTo(last, now+commitlog.MaxTimeLead)
}

// areFuture reports whether there are store times, and all are in the future.
func areFuture(times []int64, now int64) bool {
	return len(times) > 0 && isFuture(slices.Min(times), now)
}

// endsInFuture reports whether the last of some store times is in the future.
func endsInFuture(times []int64, now int64) bool {
	return len(times) > 0 && isFuture(times[len(times)-1], now)
}

// highestUpTo returns the highest of some store times that does not exceed a limit, or 0.
func highestUpTo(times []int64, limit int64) (highest int64) {
	for _, t := range times {
		if t <= limit {
			highest = max(highest, t)
		}
	}
	return highest
}

// HadRecordBefore reports whether a segment is known to have had a record before a time. A single store time is enough:
// the answer only decides whether the segment is ended early.
func (r *Reading) HadRecordBefore(seg *commitlog.Segment, before int64) bool {
	times := r.log.FirstTimes(seg.Base)
	if areFuture(times, r.Now) {
		sighted := r.timeline.sightings.Load().timeOf(seg.Base+1, r.Now)
		times = append(r.log.LastTimes(min(seg.End(), r.log.Max())), sighted)
	}
	return slices.ContainsFunc(times, func(t int64) bool { return t > 0 && t < before })
}
