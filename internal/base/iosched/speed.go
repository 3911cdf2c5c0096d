package iosched

import (
	"cmp"
	"slices"
	"time"
)

const (
	// A turn has the bytes of minTurnTime at the current rate. On a disk with a long latency it lasts turnLatencies
	// times that, or else most of its time would transfer nothing.
	minTurnTime   = 1250 * time.Microsecond
	maxTurnTime   = 25 * time.Millisecond
	turnLatencies = 3
	minTurnBytes  = 128 << 10

	// Rates are in bytes per second.
	firstRate = 100e6
	minRate   = 8e6

	// The rate changes after each round of turns. If the typical one has taken more than fullShare of its time, the
	// disk is at its limit, and the rate falls to backOffShare of that. Busy processors make turns slow, too. So it
	// falls by no more than maxFall at a time.
	roundTurns   = 8
	fullShare    = 0.95
	backOffShare = 0.9
	maxFall      = 1.3
	// After a rest, the rate grows in each round until it meets the limit again. That delays a few syncs. So the rest
	// is long if the limit is within sameLimit of the one before.
	growth    = 1.15
	shortRest = 200 * time.Millisecond
	longRest  = 5 * time.Second
	sameLimit = 1.15
)

// speed finds a rate of background I/O that is a little below what the writes leave of the disk.
//
// The time of a request does not show that rate in advance. A cloud volume answers at once until its budget is used up,
// and then delays all requests, syncs included. So the rate grows until turns become slow, and then backs off.
type speed struct {
	rate    float64       // 0: firstRate
	latency time.Duration // of the fastest sync; 0 if there was none
	resting float64       // the rate after the last fall
	grows   time.Time     // when that rest ends
	limit   float64       // at which the last growth has ended

	round [roundTurns]float64 // speeds of turns, in bytes per second
	turns int                 // in round
}

func (s *speed) current() float64 { return cmp.Or(s.rate, firstRate) }

// turnBytes returns the cost that one turn admits.
func (s *speed) turnBytes() int64 {
	length := min(max(turnLatencies*s.latency, minTurnTime), maxTurnTime)
	return max(int64(s.current()*length.Seconds())/MinCost*MinCost, minTurnBytes)
}

// interval returns the time from one turn to the next.
func (s *speed) interval() time.Duration {
	return time.Duration(float64(s.turnBytes()) / s.current() * float64(time.Second))
}

// bytesIn returns the bytes that the disk is expected to transfer in a time.
func (s *speed) bytesIn(d time.Duration) int64 {
	return int64(s.current() / backOffShare * d.Seconds())
}

// observeLatency records the time of a sync.
func (s *speed) observeLatency(took time.Duration) {
	if s.latency == 0 || took < s.latency {
		s.latency = max(took, 1)
	}
}

// observe records a turn that has kept the disk busy for a time.
func (s *speed) observe(cost int64, busy time.Duration, now time.Time) {
	s.round[s.turns] = float64(cost) / max(busy, 1).Seconds()
	s.turns++
	if s.turns < roundTurns {
		return
	}
	s.turns = 0
	slices.Sort(s.round[:])
	rate, typical := s.current(), s.round[roundTurns/2]
	if rate <= fullShare*typical {
		if !now.Before(s.grows) {
			s.rate = min(rate*growth, typical)
		}
		return
	}
	rest := shortRest
	if rate > s.resting {
		if max(typical, s.limit) < sameLimit*min(typical, s.limit) {
			rest = longRest
		}
		s.limit = typical
	}
	s.rate = max(backOffShare*typical, cmp.Or(s.resting, rate)/maxFall, minRate)
	s.resting, s.grows = s.rate, now.Add(rest)
}
