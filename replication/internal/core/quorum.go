package core

import "slices"

// Quorum tells which slaves must have a record before it is confirmed. The append path evaluates it with each
// acknowledgement, outside of Step.
type Quorum struct {
	Acks int // the minimum number of slaves
	// Rises is set if a higher number can follow while the store is open. Appends then depend on the quorum even if it
	// needs no slave.
	Rises bool
	// From is where the epoch begins. Slaves confirm the records before it only together: see History.Reached.
	From int64

	// With a lease, a record needs each of Sets: the in-sync sets that may be in force. Members is the number of slaves
	// in the set that was stored last, and Live the number of those that keep up.
	Elected       bool
	Sets          []Set
	Members, Live int
	// Until is the end of the lease. Slaves promise for the time Promise with each acknowledgement.
	Until, Promise Time
}

// Set is an in-sync set without its leader. Spare is how many of its members may lack a confirmed record.
type Set struct {
	Slaves []Member
	Spare  int
}

// Confirmed returns the physical offset up to which the connected slaves confirm the log, or -1.
func (q *Quorum) Confirmed(slaves []Slave) int64 {
	held := q.reached(slaves, func(s *Slave) int64 { return s.Held })
	if held < q.From || q.Elected && q.Members < q.Acks {
		return -1
	}
	return held
}

// Unreplaced returns a time at which no later term had begun, or -1. The slaves that could confirm a record have all
// answered a frame from that time or later. A take-over fences one of them first, which ends its answers.
func (q *Quorum) Unreplaced(slaves []Slave) Time {
	return Time(q.reached(slaves, func(s *Slave) int64 { return int64(s.Echo) }))
}

// ValidUntil returns the time until which an elected leader accepts messages: the end of the lease, or of the promises
// of the slaves that a record needs. So a leader continues while the lease cannot be renewed.
func (q *Quorum) ValidUntil(slaves []Slave) Time {
	promised := q.reached(slaves, func(s *Slave) int64 { return int64(s.Promised) })
	if promised == Never {
		return q.Until
	}
	return max(q.Until, Time(promised))
}

// reached returns the highest value that enough of the connected slaves have reached to confirm a record. It is -1 if
// too few are connected, and Never if a record needs no slave.
func (q *Quorum) reached(slaves []Slave, value func(*Slave) int64) int64 {
	values := make([]int64, 0, 8)
	if !q.Elected {
		if q.Acks == 0 && q.Rises {
			return Never
		}
		for i := range slaves {
			values = append(values, value(&slaves[i]))
		}
		return nthHighest(q.Acks, values)
	}
	if len(q.Sets) == 0 { // a leader is always in a set, so this quorum is incomplete
		return -1
	}
	lowest := Never
	for _, set := range q.Sets {
		values = values[:0]
		for _, m := range set.Slaves {
			if s := findSlave(slaves, m); s != nil {
				values = append(values, value(s))
			}
		}
		if needed := min(len(set.Slaves), max(len(set.Slaves)-set.Spare, q.Acks)); needed > 0 {
			lowest = min(lowest, nthHighest(needed, values))
		}
	}
	return lowest
}

func findSlave(slaves []Slave, m Member) *Slave {
	for i := range slaves {
		if slaves[i].is(m) {
			return &slaves[i]
		}
	}
	return nil
}

// nthHighest returns the n-th highest offset, or -1 if there are fewer. It sorts them.
func nthHighest(n int, offsets []int64) int64 {
	if n < 1 || n > len(offsets) {
		return -1
	}
	slices.Sort(offsets)
	return offsets[len(offsets)-n]
}
