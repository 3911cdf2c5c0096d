package dispatch

import (
	"math"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
)

// TimeFall returns the last place where store times fell. Checkpoints save it.
func (d *Dispatcher) TimeFall() layout.TimeFall { return *d.fall.Load() }

// Disorder returns the largest difference by which a store time can lie below an earlier one. Searches by time depend
// on it. A fall counts while the log contains records from before it.
func (d *Dispatcher) Disorder() consumequeue.Disorder {
	if fall := d.fall.Load(); fall.Pos > d.log.Min() {
		return consumequeue.Disorder(fall.Back)
	}
	return 0
}

// recordTimeFall records that the store time of a record is lower than that of the previous record, because the clock
// was set back. It is called before the record is visible. The caller holds mu.
func (d *Dispatcher) recordTimeFall(from, to, pos int64) {
	next := layout.TimeFall{Highest: from, Pos: pos}
	if before := d.fall.Load(); before.Pos > d.log.Min() {
		next.Highest = max(from, before.Highest)
		next.Back = before.Back
	}
	back := next.Highest - to
	if back < 0 { // an implausible time
		back = math.MaxInt64
	}
	next.Back = max(next.Back, back)
	d.fall.Store(&next)
}
