package age

import (
	"cmp"
	"time"
)

// Ages are the shortest and the longest age that apply to any record.
type Ages struct{ Shortest, Longest time.Duration }

// With returns the ages with another one. 0 is none.
func (a Ages) With(age time.Duration) Ages {
	if age == 0 {
		return a
	}
	return Ages{min(cmp.Or(a.Shortest, age), age), max(a.Longest, age)}
}

// Check reads the clock, and compares it with the monotonic time and with the log. doubt is the reason why nothing may
// expire by this clock, or nil. The caller ends its use of the reading with [Timeline.Finish].
func (t *Timeline) Check(ages Ages) (r *Reading, doubt error) {
	o := &t.options
	f := clockFindings{now: o.Clock()}
	r = t.readAt(f.now.UnixMilli())
	f.newest = r.newest
	t.noteLastFall(r.Now)
	t.pruneCopies(r.Now)
	if o.Elapsed != nil {
		f.trial = t.watchClock(f)
		f.isConfirmed = t.clock.confirmed != 0 && areNear(t.clock.confirmed, r.Now)
	}
	present := sighting{End: r.end, Time: r.Now, Stamp: r.newestStamp()}
	t.change(func(all sightings) sightings {
		if f.trial > 0 {
			all = all.withoutTimes()
		}
		all = all.pruned(r.Now, o.Log.Min(), ages.Longest.Milliseconds())
		if f.trial == 0 && all.isDue(present, ages.Shortest.Milliseconds()) {
			all = all.with(present)
		}
		return all
	})
	if since := t.sightings.Load().behindSince(r.Now); since != 0 {
		f.behindFor = time.Duration(r.Now-since) * time.Millisecond
	}
	return r, doubtOf(f, ages.Shortest)
}

// newestStamp returns the store time of the last record, or a higher one on which the newest records agree, or the
// first ones in their segment.
func (r *Reading) newestStamp() int64 {
	if !r.HasRecords() {
		return 0
	}
	stamp := max(r.newest[len(r.newest)-1], median(r.newest), median(lastFew(r.newest)))
	if seg := r.log.Segment(r.end - 1); seg != nil {
		stamp = max(stamp, median(r.log.FirstTimes(seg.Base)))
	}
	return stamp
}

// Finish makes a result of Check a sighting, if a place has lacked one since the last.
func (t *Timeline) Finish(r *Reading) {
	stamp := t.unsighted.Swap(0)
	if stamp == 0 || t.clock.trialLeft() > 0 || r.end > t.options.End() {
		return
	}
	t.change(func(all sightings) sightings {
		if all.timeOf(r.end, r.Now) != 0 { // the place is hidden, or newer than the reading
			return all
		}
		return all.with(sighting{End: r.end, Time: r.Now, Stamp: max(stamp, r.newestStamp())})
	})
}

// watchClock returns the rest of the clock's trial. It begins one if the log does not lead up to the clock.
func (t *Timeline) watchClock(f clockFindings) time.Duration {
	w := &t.clock
	trial := w.observe(f.now.Round(0), t.options.Elapsed())
	if trial > 0 || len(f.newest) == 0 {
		return trial
	}
	now := f.now.UnixMilli()
	newest := max(w.confirmed, f.newest[len(f.newest)-1], median(f.newest))
	if isLeap(newest, now) || isLeap(t.followLog(now, f.newest), now) {
		w.trialEnd = w.elapsed + clockTrial
	}
	return w.trialLeft()
}

// reach is the latest store time to which the log leads from its beginning without a leap. Records of a clock that has
// leapt do not raise it, however many they are.
type reach struct {
	time int64 // ms since 1970
	base int64 // of the segment at which the search continues
}

func (c *reach) add(t int64) {
	if !isLeap(c.time, t) {
		c.time = max(c.time, t)
	}
}

// followLog returns the time of the reach. It stops reading once that is near the clock, usually at the oldest segment.
func (t *Timeline) followLog(now int64, newest []int64) int64 {
	log, c := t.options.Log, &t.reach
	c.time = max(c.time, t.clock.confirmed, median(log.FirstTimes(log.Min())))
	for _, seg := range log.Segments() {
		if seg.Base >= c.base && isLeap(c.time, now) {
			c.base = seg.Base
			c.add(median(log.FirstTimes(seg.Base)))
		}
	}
	c.add(median(newest))
	return c.time
}
