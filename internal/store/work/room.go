package work

// A margin is this part of the disk, within the following bounds in bytes. A tiny disk has smaller ones.
const (
	marginShare     = 64
	minMargin       = 256 << 10
	maxMargin       = 256 << 20
	tinyMarginShare = 8
)

// drainShare is the largest part of the disk that is left for draining the oldest segment.
const drainShare = 16

// Limits are the user's limits. 0 is none.
type Limits struct {
	DeleteAbove, RefuseAbove int   // of disk use, in percent
	MaxBytes                 int64 // of the log
}

// space is a measurement of the log's file system, in bytes.
type space struct {
	free, all int64 // free includes the headroom
	headroom  int64 // that must stay allocated
	saves     int64 // the part of the headroom for Saving
	debt      int64
	uncovered int64 // the part of the debt that the headroom does not cover, and TableCosts.Deletes
	log       int64 // the length of the log
	segment   int64
	mayOwe    bool // see [Ledger.mayOwe]
	limits    Limits
}

func (s space) margin() int64 {
	return min(max(s.all/marginShare, min(minMargin, s.all/tinyMarginShare)), maxMargin)
}

// drain returns the space for the results of the oldest segment. More would not help, because results that are larger
// than their input gain nothing. Neither do those that are appended to the segment of their input.
func (s space) drain() int64 {
	if s.log <= s.segment {
		return s.margin()
	}
	return max(s.margin(), min(s.segment, s.all/drainShare))
}

// above returns the part of the disk above a percentage.
func (s space) above(percent int) int64 { return s.all / 100 * int64(100-percent) }

// The following methods return the space that a kind of write may take: see rules.
//
// Producers leave the debt, a margin and the drain. The margin is for all consumers. The drain is for those of the
// oldest segment, and also covers whole blocks, new files and concurrent appends. Waiting messages leave a second
// margin to other producers.

// ofWaiting is for producers of waiting messages.
func (s space) ofWaiting() int64 { return s.free - s.headroom - s.uncovered - 2*s.margin() - s.drain() }

func (s space) ofProducers() int64 { return s.free - s.headroom - s.leftByProducers() }

func (s space) ofConsumers() int64 { return s.free - s.headroom - s.leftByConsumers() }

// ofDrains leaves a part of the drain to deliveries, whose cost is only an estimate.
func (s space) ofDrains() int64 {
	return s.ofConsumers() + min(s.leftByConsumers(), s.drain()-min(2*s.debt, s.margin()/2))
}

func (s space) ofSaves() int64 { return s.free - s.headroom + s.saves }

func (s space) leftByProducers() int64 {
	// Producers that are refused before a limit deletes would wait for a deletion that never comes. So they leave at
	// most half of the space that is free at that limit.
	left := s.margin() + s.drain()
	if free := s.free - s.headroom + s.log - s.segment - s.limits.MaxBytes; s.limits.MaxBytes > 0 && free > 0 {
		left = min(left, free/2)
	}
	left += s.uncovered
	if s.limits.DeleteAbove > 0 { // they may even take the space of the debt: deliveries then rely on retention
		left = min(left, s.above(s.limits.DeleteAbove)/2)
	}
	if s.debt == 0 {
		left = min(left, s.above(s.limits.RefuseAbove))
	}
	if !s.mayOwe { // a node with a short log still works on a large disk that is nearly full
		left = min(left, 2*s.log)
	}
	return left
}

func (s space) leftByConsumers() int64 {
	left := s.leftByProducers()
	return left - min(s.margin(), left/2)
}
