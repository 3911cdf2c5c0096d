package age

import (
	"context"
	"math"
	"slices"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/store/segments"
	"github.com/warmlog/warmlog/message"
)

// survey has the store times of a part of the log that lie next to the clock. Without it, each check would read a
// segment that stays.
type survey struct {
	from, to int64 // physical offsets
	reached  int64 // the highest store time that is not in the future, or 0
	next     int64 // the lowest one that is, or math.MaxInt64
}

// TimeOfSegment returns the time from which the age of all records between two offsets counts. The range begins with a
// segment, and does not leave it. The result is exact only if it lies before a time. Only retention may call it.
//
// Usually the last record is the newest. But around a wrong clock, the end can be dated by a clock that was behind, and
// records of a right clock can lie anywhere before it. The records are then read, so that none goes before the age that
// its own store time gives it.
func (r *Reading) TimeOfSegment(ctx context.Context, records segments.Reader, from, to, before int64) (int64, error) {
	time := r.TimeAt(to)
	if time >= before || r.IsOrdered(from, to) {
		return time, nil
	}
	known := &r.timeline.survey
	isCurrent := known.reached >= before || isFuture(known.next, r.Now)
	if known.from != from || known.to != to || isFuture(known.reached, r.Now) || !isCurrent {
		found := survey{from: from, to: to, next: math.MaxInt64}
		err := records.Read(ctx, from, to, func(v *message.View, _ int64) error {
			found.add(v.StoreTimestamp(), r.Now)
			return nil
		}, nil)
		if err != nil {
			return r.Now, err
		}
		*known = found
	}
	return max(time, known.reached), nil
}

// Renew makes TimeOfSegment read the records again, because some were repaired.
func (t *Timeline) Renew() { t.survey = survey{} }

func (s *survey) add(stored, now int64) {
	if isFuture(stored, now) {
		s.next = min(s.next, stored)
	} else {
		s.reached = max(s.reached, stored)
	}
}

// IsOrdered reports whether the last record between two offsets is known to be the newest that the clock has reached.
// Only the last fall of store times is certain to be known, so any range before it may have others.
func (r *Reading) IsOrdered(from, to int64) bool {
	fall := r.timeline.options.LastFall()
	mayHaveFall := fall.Pos > from && fall.Back > commitlog.MaxTimeLead
	return !mayHaveFall && !endsInFuture(r.log.LastTimes(to), r.Now)
}

// HasStep reports whether the clock is known to have stepped within a segment, up to an offset: back, or to a time that
// is still in the future. The time of its end then does not tell of the records before the step.
func (r *Reading) HasStep(from, to int64) bool {
	hasFall := slices.ContainsFunc(*r.timeline.sightings.Load(), func(s sighting) bool {
		return s.isFall() && s.End > from && s.End < to
	})
	return hasFall || endsInFuture(r.log.LastTimes(to), r.Now) && !areFuture(r.log.FirstTimes(from), r.Now)
}
