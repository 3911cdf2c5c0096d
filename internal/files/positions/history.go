package positions

import (
	"math"
	"slices"
)

// Epoch is a replication.Epoch. Two masters can use the same number, so only the ID identifies it.
type Epoch struct {
	Number int64  `json:"number"`
	Start  int64  `json:"start"` // physical offset
	ID     string `json:"id"`
}

// History is the newest epochs of a log, in ascending order.
type History []Epoch

// Last returns the newest epoch, or the zero value.
func (h History) Last() Epoch {
	if len(h) == 0 {
		return Epoch{}
	}
	return h[len(h)-1]
}

// At returns the last epoch that begins at a physical offset or below it, or the zero value.
func (h History) At(physical int64) Epoch {
	for _, e := range slices.Backward(h) {
		if e.Start <= physical {
			return e
		}
	}
	return Epoch{}
}

// EndsLike reports whether two histories have the same last epoch. That is fastest for the same slice.
func (h History) EndsLike(other History) bool {
	isSameSlice := len(h) > 0 && len(h) == len(other) && &h[0] == &other[0]
	return isSameSlice || h.Last() == other.Last()
}

// Fork is the place from which on two logs can have different records.
type Fork struct {
	Epoch    int64 `json:"epoch"` // the number of the last epoch that both have, or 0
	Physical int64 `json:"physical"`
}

// Earlier returns a fork that lies at or before two others.
func (f Fork) Earlier(other Fork) Fork {
	return Fork{min(f.Epoch, other.Epoch), min(f.Physical, other.Physical)}
}

// NoFork is the fork of two logs in the same epoch.
var NoFork = Fork{math.MaxInt64, math.MaxInt64}

// ForkFrom returns where this log leaves another one. A log without epochs is compared with none.
//
// Without a common epoch, the logs can only share what this one had before its first epoch. That is all of a restored
// backup, and nothing of a new log.
func (h History) ForkFrom(other History) Fork {
	if len(h) == 0 || len(other) == 0 || h.EndsLike(other) {
		return NoFork
	}
	for i, e := range slices.Backward(other) {
		if j := slices.Index(h, e); j >= 0 {
			return Fork{e.Number, min(other.End(i), h.End(j))}
		}
	}
	return Fork{0, h[0].Start}
}

// End returns the physical offset at which the epoch at an index ends.
func (h History) End(i int) int64 {
	if i+1 < len(h) {
		return h[i+1].Start
	}
	return math.MaxInt64
}
