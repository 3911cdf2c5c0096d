// Package timesearch finds messages of a queue by their times, which mostly rise with their offsets.
//
// Invariant: the result equals that of a linear search, if the caller's limit covers the disorder of the times.
package timesearch

// Search is a search among the messages between two queue offsets.
type Search struct {
	Min, Max int64
	// TimeAt returns the time of a message, or false to ignore the message. An error ends the search.
	TimeAt func(off int64) (time int64, ok bool, err error)
}

// Lower returns the first message with a time of at least t, or Max. All messages before one that is older than limit
// must be older than t.
func (s Search) Lower(t, limit int64) (int64, error) {
	off, err := s.bisect(func(time int64) bool { return time < limit })
	for ; err == nil && off < s.Max; off++ {
		var time int64
		if off, time, err = s.next(off, s.Max); off == s.Max || time >= t {
			break
		}
	}
	return off, err
}

// Upper returns the last message with a time of at most t, or Min. All messages after one that is younger than limit
// must be younger than t.
func (s Search) Upper(t, limit int64) (int64, error) {
	end, err := s.bisect(func(time int64) bool { return time <= limit })
	if err != nil {
		return 0, err
	}
	for off := end - 1; off >= s.Min; off-- {
		time, ok, err := s.TimeAt(off)
		if isFound := ok && time <= t; isFound || err != nil {
			return off, err
		}
	}
	return s.Min, nil
}

// bisect returns an offset between a message for which before is true and the next one for which it is false.
func (s Search) bisect(before func(time int64) bool) (int64, error) {
	low, high := s.Min, s.Max
	for low < high {
		mid := low + (high-low)/2
		at, time, err := s.next(mid, high)
		switch {
		case err != nil:
			return 0, err
		case at < high && before(time):
			low = at + 1
		default:
			high = mid
		}
	}
	return low, nil
}

// next returns the first message from off on and below end that has a time, or end if there is none.
func (s Search) next(off, end int64) (at, time int64, err error) {
	for at = off; at < end; at++ {
		time, ok, err := s.TimeAt(at)
		if err != nil {
			return end, 0, err
		}
		if ok {
			return at, time, nil
		}
	}
	return end, 0, nil
}
