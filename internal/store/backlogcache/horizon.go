package backlogcache

import (
	"cmp"

	"github.com/warmlog/warmlog/internal/files/mapfile"
)

const (
	// minHorizon is the least distance in bytes from the end of the log at which a range is copied. A group that is
	// less than half as far behind counts as keeping up, however little memory there is.
	minHorizon = 32 << 20
	// maxSpan limits the length of a range, and so the time and the space that one run takes.
	maxSpan = 256 << 20
	// After an eviction has lowered the horizon, it rises by one byte for this many of the log.
	riseShare = 64
)

// eviction is the last measurement that has found evicted pages.
type eviction struct {
	horizon int64 // 0: there was none
	logEnd  int64
}

func (c *Cache) minHorizon() int64 { return cmp.Or(c.store.MinHorizon, minHorizon) }

func (c *Cache) maxHorizon() int64 { return max(c.store.Threshold(), c.minHorizon()) }

// horizon returns the distance from the end of the log at which records are copied. That is the threshold, or half of
// the distance at which the kernel evicts pages, if other users of the memory leave less. The other half is the time
// for the copy.
//
// The kernel evicts in bursts, so that distance varies by a factor of three within seconds. A horizon that followed it
// upwards would lose an eighth of the records to the next burst, and reading those from the log would halve the rate of
// a backlog. So the horizon falls at once, but rises slowly.
func (c *Cache) horizon(end int64) int64 {
	// Pages from before Open can be absent because the machine was restarted.
	oldest, limit := max(c.opened, c.store.Log.Min()), c.maxHorizon()
	if last := c.evicted; last.horizon > 0 {
		limit = min(limit, last.horizon+max(end-last.logEnd, 0)/riseShare)
	}
	for h := c.minHorizon(); h < limit && end-2*h >= oldest; h += h/4 + 1 {
		if at := end - 2*h; c.isAbsent(at) && at < c.recordsEnd(at) {
			c.evicted = eviction{horizon: h, logEnd: end}
			return h
		}
	}
	return limit
}

// span returns the length of a range. Longer ones put more records of each queue side by side, but their newest records
// are copied for groups that lag less. A run is written whole or not at all, so it should fit into the user's limit.
func (c *Cache) span(horizon int64) int64 {
	return max(min(horizon/2, maxSpan, c.maxBytes), c.minHorizon()/2, 1)
}

// recordsEnd returns the physical offset at which the records in the segment of another one end. A segment that was
// rolled early has no pages after them.
func (c *Cache) recordsEnd(physical int64) int64 {
	if segment := c.store.Log.Segment(physical); segment != nil {
		return c.store.Log.Blank(segment)
	}
	return physical
}

// isAbsent reports whether a byte of the log is known not to be in the page cache.
func (c *Cache) isAbsent(physical int64) bool {
	base, _, mapping, err := c.store.Log.Map(physical)
	if err != nil {
		return false
	}
	defer mapping.Release()
	file, ok := mapping.(*mapfile.File)
	return ok && mapfile.IsAbsent(file, physical-base)
}

// isEvicted reports whether a range has left the page cache, as far as some samples show.
func (c *Cache) isEvicted(from, to int64) bool {
	const samples = 4
	for i := range int64(samples) {
		if !c.isAbsent(to - 1 - (to-from)/samples*i) {
			return false
		}
	}
	return true
}
