package retention

import (
	"slices"

	"github.com/warmlog/warmlog/commitlog"
)

const (
	// sightingsPerAge is the number of sightings within MaxAge while records from the future keep arriving, as at a
	// slave whose clock is behind.
	sightingsPerAge = 8
	maxSightings    = 2 * sightingsPerAge
)

// sighting notes that the log had records with store times in the future. Either their clock was ahead, or the present
// one is behind. In both cases they existed at the sighting, so their age counts from it. Times are in ms since 1970.
type sighting struct {
	End   int64 `json:"end"` // of the log
	Time  int64 `json:"time"`
	Stamp int64 `json:"storeTime"`
}

// sightings are in the order of the log.
type sightings []sighting

// update returns the sightings that still count, and a present one if it is of use. logMin is the beginning of the log,
// and age is Limits.MaxAge in ms.
func (all sightings) update(present sighting, logMin, age int64) sightings {
	now, gap := present.Time, maxClockGap.Milliseconds()
	all = slices.DeleteFunc(slices.Clone(all), func(s sighting) bool {
		isGone := s.End <= logMin || s.End > present.End // deleted or truncated
		// Once the clock has reached the store times, they count: it may have been behind, and set forward since.
		return isGone || !isFuture(s.Stamp, now) || isFuture(s.Time, now) || now-s.Time > age+gap
	})
	if present.Stamp <= now+max(min(age, gap), commitlog.MaxTimeLead) {
		return all // the clock reaches the store times before the sighting has its age
	}
	if n := len(all); n > 0 {
		last := all[n-1]
		if n >= maxSightings || last.End == present.End || now-last.Time < age/sightingsPerAge {
			return all
		}
	}
	return append(all, present)
}

// timeOf returns the first time at which the log is known to have reached a physical offset, or 0.
func (all sightings) timeOf(end int64) int64 {
	for _, s := range all {
		if s.End >= end {
			return s.Time
		}
	}
	return 0
}

// addBlank extends the sightings that end where a blank begins to its end.
func (all sightings) addBlank(from, to int64) {
	for i := range all {
		if all[i].End == from {
			all[i].End = to
		}
	}
}
