package dedup

import (
	"cmp"
	"slices"
	"sync/atomic"

	"github.com/warmlog/warmlog/internal/files/commitlog"
)

// cut is the time of the newest record whose key the window lacks for one reason, in ms since 1970. Window.mu is held
// to change it.
type cut struct {
	time atomic.Int64 // 0: the window lacks none
	// later are the times that lie in the future of the clock, the highest first.
	later []int64
}

func (c *cut) raise(time int64) {
	if time > c.time.Load() {
		c.time.Store(time)
	}
}

// raiseLater raises the cut once the clock has reached a time. Of times that are close together, the last counts.
func (c *cut) raiseLater(time int64) {
	i, _ := slices.BinarySearchFunc(c.later, time, func(a, b int64) int { return cmp.Compare(b, a) })
	if i < len(c.later) && time-c.later[i] <= commitlog.MaxTimeLead {
		c.later[i] = time
	} else {
		c.later = slices.Insert(c.later, i, time)
	}
}

// follow applies a reading of the clock. If that was set back, the records of the cut are not newer than the reading.
// But it may be the present clock that is wrong, so the former time counts again once the clock has reached it.
func (c *cut) follow(now int64) {
	latest := now + commitlog.MaxTimeLead
	for last := len(c.later) - 1; last >= 0 && c.later[last] <= latest; last-- {
		c.raise(c.later[last])
		c.later = c.later[:last]
	}
	if time := c.time.Load(); time > latest {
		c.raiseLater(time)
		c.time.Store(now)
	}
}
