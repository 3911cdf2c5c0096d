package age

import (
	"cmp"
	"math"
	"slices"

	"github.com/warmlog/warmlog/internal/files/commitlog"
)

const (
	// sightingsPerAge is the number of sightings within the shortest age while records from the future keep arriving,
	// as at a slave whose clock is behind.
	sightingsPerAge = 8
	maxSightings    = 64
)

// sighting notes that the log had reached an offset at a time, because its store times there do not tell. If they lie
// in the future, either their clock was ahead, or the present one is behind. In both cases the records existed at the
// sighting, so their age counts from it.
type sighting struct {
	End   int64 `json:"end"`
	Time  int64 `json:"time"`      // 0: the clock of the sighting was corrected since
	Stamp int64 `json:"storeTime"` // of the records before End
	// Back is set if store times fall at End, by this many ms. The sighting then also tells of the records after it.
	Back int64 `json:"back,omitempty"`
}

// isFall reports whether the sighting was taken at a fall of store times.
func (s sighting) isFall() bool { return s.Back > 0 }

// isOvertaken reports whether the clock has reached store times that were ahead of it. They then count instead of the
// sighting: the clock may have been behind, and set forward since.
func (s sighting) isOvertaken(now int64) bool {
	return isFuture(s.Stamp, s.Time) && !isFuture(s.Stamp, now)
}

// counts reports whether the time of the sighting belongs to the present clock.
func (s sighting) counts(now int64) bool {
	return s.Time != 0 && !s.isOvertaken(now) && !isFuture(s.Time, now) && areNear(s.Time, now)
}

// sightings are in the order of the log. Methods that return a list may change their receiver.
type sightings []sighting

// timeOf returns the first time at which the log is known to have reached an offset, or 0.
func (all sightings) timeOf(end, now int64) (first int64) {
	for _, s := range all {
		if s.End >= end && s.counts(now) && (first == 0 || s.Time < first) {
			first = s.Time
		}
	}
	return first
}

// correct compares the store time of a record with the falls before it. earliest is the highest store time before it
// that the clock has reached, or its own. likely is its store time without those falls.
func (all sightings) correct(end, stored, now int64) (earliest, likely int64) {
	earliest, likely = stored, stored
	for _, s := range all {
		if !s.isFall() || s.End >= end || s.Stamp <= stored || isFuture(s.Stamp, now) {
			continue
		}
		earliest = max(earliest, s.Stamp)
		likely = max(likely, stored+min(s.Back, math.MaxInt64-s.Stamp))
	}
	return earliest, likely
}

// behindSince returns the time of the first sighting of records that are still ahead of the clock, or 0.
func (all sightings) behindSince(now int64) int64 {
	for _, s := range all {
		if s.counts(now) && isFuture(s.Stamp, now) {
			return s.Time
		}
	}
	return 0
}

// withFall adds a fall that was found at a time, unless it is known.
func (all sightings) withFall(f Fall, now int64) sightings {
	for i, s := range all {
		if s.isFall() && s.End == f.Physical && s.Stamp >= f.From {
			return all
		}
		if s.End < f.Physical && s.isOvertaken(f.From) { // no check may have seen the clock between the two falls
			all[i].Time = 0
		}
	}
	back := f.From - f.To
	if back < 0 { // an overflow
		back = math.MaxInt64
	}
	return all.with(sighting{End: f.Physical, Time: now, Stamp: f.From, Back: back})
}

// with adds a sighting. If there are too many, it removes one.
func (all sightings) with(added sighting) sightings {
	all = append(all, added)
	slices.SortStableFunc(all, func(a, b sighting) int { return cmp.Compare(a.End, b.End) })
	if len(all) <= maxSightings {
		return all
	}
	// The places of the removed one are dated by the next. Choose the one for which that adds the least to their age.
	removed, least := 0, math.Inf(1)
	for i := 1; i < len(all)-1; i++ {
		delay := float64(all[i+1].Time-all[i-1].Time) / float64(max(added.Time-all[i].Time, 1))
		if delay = math.Abs(delay); delay < least {
			removed, least = i, delay
		}
	}
	return slices.Delete(all, removed, removed+1)
}

// isDue reports whether records from the future need a further sighting. shortest is the shortest age in ms.
func (all sightings) isDue(present sighting, shortest int64) bool {
	if present.Stamp <= present.Time+max(min(shortest, maxClockGap.Milliseconds()), commitlog.MaxTimeLead) {
		return false // the clock reaches the store times before the sighting has its age
	}
	for _, s := range slices.Backward(all) {
		if s.counts(present.Time) {
			return s.End < present.End && present.Time-s.Time >= shortest/sightingsPerAge
		}
	}
	return true
}

// pruned removes the sightings that no longer tell anything. logMin is the beginning of the log, and longest is the
// longest age in ms.
func (all sightings) pruned(now, logMin, longest int64) sightings {
	for i, s := range all {
		if !s.counts(now) {
			all[i].Time = 0
		}
	}
	return slices.DeleteFunc(all, func(s sighting) bool {
		isInLog := s.End > logMin
		// The records after a fall stay in the log when those before it are deleted.
		datesLaterRecords := s.isFall() && (isInLog || !isFuture(s.Stamp, now) && now-s.Stamp <= longest)
		return !datesLaterRecords && (s.Time == 0 || !isInLog)
	})
}

// withoutTimes makes no sighting date a place. The clock was set forward, and the step would count as their age.
func (all sightings) withoutTimes() sightings {
	for i := range all {
		all[i].Time = 0
	}
	return all
}

// upTo removes the sightings beyond an offset.
func (all sightings) upTo(off int64) sightings {
	return slices.DeleteFunc(all, func(s sighting) bool { return s.End > off })
}

// withBlank extends the sightings that end where a blank begins to its end.
func (all sightings) withBlank(from, to int64) sightings {
	for i := range all {
		if all[i].End == from {
			all[i].End = to
		}
	}
	return all
}
