package work

// Sender is the source of an append. Each one may take more of the disk than those before it.
type Sender uint8

const (
	waiter   Sender = iota // a Producer of waiting messages
	Producer               // adds messages
	Copier                 // appends work again although no segment has to be deleted; has the room of a Producer
	Consumer               // leases, acknowledges, extends, forwards and sends back
	Finisher               // moves a dead letter without which a group cannot finish a queue
	Saver                  // saves the progress that was kept in memory; may take the headroom for that
)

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
	saves     int64 // the part of the headroom for a Saver
	debt      int64
	uncovered int64 // the part of the debt that the headroom does not cover
	limits    Limits
}

func (s space) margin() int64 {
	return min(max(s.all/marginShare, min(minMargin, s.all/tinyMarginShare)), maxMargin)
}

// above returns the part of the disk above a percentage.
func (s space) above(percent int) int64 { return s.all / 100 * int64(100-percent) }

// room returns the space that a sender may take.
//
// Producers leave the debt and two margins. The first margin is for consumers. The second covers whole blocks, new
// files and concurrent appends. Waiting messages leave a third one to other producers.
func (s space) room(sender Sender) int64 {
	free, margin := s.free-s.headroom, s.margin()
	if sender == waiter {
		return free - s.uncovered - 3*margin
	}
	left := s.uncovered + 2*margin
	if s.debt == 0 {
		left = min(left, s.above(s.limits.RefuseAbove))
	}
	if s.limits.DeleteAbove > 0 {
		// Producers that are refused below DeleteAbove would wait for a deletion that never comes. So they may take the
		// space of the debt, and deliveries rely on retention instead.
		left = min(left, s.above(s.limits.DeleteAbove)/2)
	}
	leftByConsumers := left - min(margin, left/2)
	switch sender {
	case Consumer:
		return free - leftByConsumers
	case Finisher:
		return free - min(leftByConsumers, 2*s.debt)
	case Saver:
		return free + s.saves
	}
	return free - left
}
