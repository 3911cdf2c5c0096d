package turns

import "math/rand/v2"

// Round visits each of the queues 0 to n-1 once, until one of them has a batch:
//
//	for round := order.Round(turn, n); round.Next(); {
//		if read(round.Queue) {
//			turn = round.End(place)
//			break
//		}
//	}
type Round struct {
	// Queue is the queue to read.
	Queue int

	order   *Order
	n       int
	turn    int          // the queue whose turn it is
	left    int          // turns, with the present one
	isBegun bool         // Queue is set
	early   map[int]bool // the queues that were read before their turn
}

// Round returns a round of n queues. turn is the result of the last [Round.End]. Any number outside of 1 to n selects
// a random queue, so that a reader without a memory is fair, too.
func (o *Order) Round(turn, n int) Round {
	if n > 1 && (turn <= 0 || turn > n) {
		turn = rand.IntN(n)
	} else if n <= 1 || turn == n {
		turn = 0
	}
	return Round{order: o, n: n, turn: turn, left: n}
}

// Next sets Queue, or returns false at the end of the round. The queue of the last call has had no batch.
func (r *Round) Next() bool {
	if r.n == 1 { // saves a resident pull 20 ns
		isFirst := !r.isBegun
		r.isBegun = true
		return isFirst
	}
	if r.isBegun {
		r.pass(r.Queue)
	}
	for r.isBegun = true; r.left > 0; {
		r.Queue = r.turn
		if !r.early[r.turn] {
			r.Queue = r.order.Pick(r.turn)
		}
		if r.isDue(r.Queue) {
			return true
		}
		r.pass(r.Queue)
	}
	return false
}

// isDue reports whether a queue exists, and has not been read in this round. The order can be of an earlier list of
// queues, or be changed by another reader.
func (r *Round) isDue(queue int) bool {
	return queue < r.n && (queue-r.turn+r.n)%r.n < r.left && !r.early[queue]
}

// pass notes that a queue has no batch.
func (r *Round) pass(queue int) {
	r.order.Set(queue, Resident)
	if queue == r.turn {
		r.turn, r.left = (r.turn+1)%r.n, r.left-1
		return
	}
	if r.early == nil {
		r.early = map[int]bool{}
	}
	r.early[queue] = true
}

// End ends the round at a queue that has had a batch, or has failed. place is as for [Order.Set]. End returns the turn
// for the next round.
func (r *Round) End(place int64) (turn int) {
	r.order.Set(r.Queue, place)
	return r.turn + 1
}
