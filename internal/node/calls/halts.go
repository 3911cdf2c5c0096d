package calls

import (
	"errors"
	"maps"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/store/parts"
)

// A pipeline has made further calls by the time that it learns of a refusal. If the master stored those, their queue
// would have a gap. So the refusal of a call of [Client.Go] halts its queues: each later append to one of them fails,
// unless it was made after the callback of that refusal. Such a failure halts the other queues of its batch, too.
//
// Only the master fails a call, because only its log tells whether an earlier attempt is stored. It remembers the halts
// of one connection. The caller remembers those that it has been told of, and marks the calls behind them for the next
// connection. If an answer is lost, the refused call is sent again before those behind it, and is judged anew.

var (
	errHalts  = Carry("halts", errors.New("the calls behind it for the same queue fail, too"))
	errBehind = Carry("behind", errors.New("an earlier call for the same queue was refused"))
)

// Appending is a request whose place in the ordered lane matters to its queues.
type Appending interface{ Queues() []consumequeue.Named }

// order follows such a request in the ordered lane. Release 0.8 neither sends nor reads it.
type order struct {
	told     uint64 // see callbacks.told
	isAsync  bool
	isBehind bool // a halt of the caller applies

	// Each end has these from the call.
	number uint64
	queues []consumequeue.Named
}

func (o *order) Code(c *Codec) {
	Int(c, &o.told)
	c.Bool(&o.isAsync)
	c.Bool(&o.isBehind)
}

// halt is the first refusal in a queue that some caller may not know.
type halt struct {
	number uint64
	cause  error
}

func (h halt) appliesTo(o *order) bool { return o.told < h.number && h.number < o.number }

// haltSpan is the number of later calls for which a halt is kept at least. A lane takes only half as many before the
// callback of the refusal.
const haltSpan = 4 * maxCalls

// halts has the last halt of each queue. The zero value has none.
type halts struct {
	all      map[consumequeue.Named]halt
	prunedAt uint64 // the number of a call
}

// cause returns the cause of a halt that applies to a call, or nil.
func (h *halts) cause(o *order) error {
	for _, q := range o.queues {
		if last := h.all[q]; last.appliesTo(o) {
			return last.cause
		}
	}
	return nil
}

// add halts the queues of a refused call, except those that an earlier halt has made it fail in.
func (h *halts) add(o *order, cause error) {
	if h.all == nil {
		h.all = map[consumequeue.Named]halt{}
	}
	if o.number > h.prunedAt+haltSpan {
		maps.DeleteFunc(h.all, func(_ consumequeue.Named, old halt) bool { return old.number+haltSpan < o.number })
		h.prunedAt = o.number
	}
	for _, q := range o.queues {
		if !h.all[q].appliesTo(o) {
			h.all[q] = halt{o.number, cause}
		}
	}
}

// wouldLeaveGap reports whether the calls behind one with an error must fail. A conflict is what its caller has asked
// for, unless it is only assumed because the true reason is lost.
func wouldLeaveGap(err error) bool {
	if errors.Is(err, warmlog.ErrConflict) || errors.Is(err, warmlog.ErrMoved) {
		return errors.Is(err, parts.ErrPassed)
	}
	return !IsPassing(err) && !errors.Is(err, ErrUnknownOutcome)
}
