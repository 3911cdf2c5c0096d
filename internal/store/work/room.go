package work

// A margin is this part of the disk, within the following bounds in bytes. A tiny disk has smaller ones.
const (
	marginShare     = 64
	minMargin       = 256 << 10
	maxMargin       = 256 << 20
	tinyMarginShare = 8
)

// Limits are the user's limits of disk use in percent. 0 is none.
type Limits struct{ DeleteAbove, RefuseAbove int }

// space is a measurement of the log's file system, in bytes.
type space struct {
	free, all int64 // free includes the headroom
	headroom  int64 // that must stay allocated
	saves     int64 // the part of the headroom for Saving
	debt      int64
	uncovered int64 // the part of the debt that the headroom does not cover
	limits    Limits
}

func (s space) margin() int64 {
	return min(max(s.all/marginShare, min(minMargin, s.all/tinyMarginShare)), maxMargin)
}

// above returns the part of the disk above a percentage.
func (s space) above(percent int) int64 { return s.all / 100 * int64(100-percent) }

// The following methods return the space that a kind of write may take: see rules.
//
// Producers leave the debt and two margins. The first margin is for consumers. The second covers whole blocks, new
// files and concurrent appends. Waiting messages leave a third one to other producers.

// ofWaiting is for producers of waiting messages.
func (s space) ofWaiting() int64 { return s.free - s.headroom - s.uncovered - 3*s.margin() }

func (s space) ofProducers() int64 { return s.free - s.headroom - s.leftByProducers() }

func (s space) ofConsumers() int64 { return s.free - s.headroom - s.leftByConsumers() }

func (s space) ofLastLetters() int64 { return s.free - s.headroom - min(s.leftByConsumers(), 2*s.debt) }

func (s space) ofSaves() int64 { return s.free - s.headroom + s.saves }

func (s space) leftByProducers() int64 {
	left := s.uncovered + 2*s.margin()
	if s.debt == 0 {
		left = min(left, s.above(s.limits.RefuseAbove))
	}
	if s.limits.DeleteAbove > 0 {
		// Producers that are refused below DeleteAbove would wait for a deletion that never comes. So they may take the
		// space of the debt, and deliveries rely on retention instead.
		left = min(left, s.above(s.limits.DeleteAbove)/2)
	}
	return left
}

func (s space) leftByConsumers() int64 {
	left := s.leftByProducers()
	return left - min(s.margin(), left/2)
}
