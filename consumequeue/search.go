package consumequeue

import (
	"cmp"
	"context"
	"math"
)

// Bound selects the result of a search by time.
type Bound int

const (
	Lower Bound = iota // the first message with a store time of at least t
	Upper              // the last message with a store time of at most t
)

// Disorder is the largest difference between a store time and an earlier one, in ms. Store times increase, except after
// the clock was set back. math.MaxInt64 means that it is not limited.
type Disorder int64

// Before returns the minimum store time of a message after one with store time t.
func (d Disorder) Before(t int64) int64 {
	if d == math.MaxInt64 || t < math.MinInt64+int64(d) {
		return math.MinInt64
	}
	return t - int64(d)
}

// After returns the maximum store time of a message before one with store time t.
func (d Disorder) After(t int64) int64 {
	if d == math.MaxInt64 || t > math.MaxInt64-int64(d) {
		return math.MaxInt64
	}
	return t + int64(d)
}

// OffsetByTime searches the messages that are in the log by store time t, in ms since 1970. Lower returns the end of
// the queue if all messages are older, and Upper returns its beginning if all are younger. time returns the store time
// of an entry, or false to ignore the message. The queues of a store need no such function.
//
// The result equals that of a linear search. The cost is that of a binary search, plus the messages within disorder of
// t. If the search meets a missing or wrong entry, it waits for [Queue.Rebuild]. It ignores corrupt records.
func (q *Queue) OffsetByTime(ctx context.Context, t int64, bound Bound, disorder Disorder, time func(Entry) (int64, bool)) (int64, error) {
	rebuilt := map[int64]bool{}
	for {
		st, err := q.current()
		if err != nil {
			return 0, err
		}
		s := timeSearch{ctx: ctx, reader: q.reader(st), time: time, min: st.min, max: st.max}
		s.reader.cold, s.rebuilt, s.wrong = true, rebuilt, noOffset
		var off int64
		if bound == Lower {
			off = s.lower(t, disorder.Before(t))
		} else {
			off = s.upper(t, disorder.After(t))
		}
		if err := cmp.Or(ctx.Err(), s.reader.err); err != nil {
			return 0, err
		}
		if s.wrong == noOffset {
			return off, nil
		}
		if err := q.Rebuild(ctx, s.wrong, true); err != nil {
			return 0, err
		}
		rebuilt[s.wrong] = true
	}
}

const noOffset = -1

type timeSearch struct {
	ctx      context.Context
	reader   *reader
	time     func(Entry) (int64, bool) // can be nil
	min, max int64

	rebuilt map[int64]bool // offsets that earlier attempts have rebuilt
	wrong   int64          // offset of the entry that has ended this attempt, or noOffset
}

// active reports whether the attempt can still give a result.
func (s *timeSearch) active() bool {
	return s.wrong == noOffset && s.reader.err == nil && s.ctx.Err() == nil
}

// next returns the first message from off on and below end that has a store time, or end if there is none.
func (s *timeSearch) next(off, end int64) (at, time int64) {
	for at = off; at < end && s.active(); at++ {
		if time, ok := s.timeAt(at); ok {
			return at, time
		}
	}
	return end, 0
}

func (s *timeSearch) timeAt(off int64) (time int64, ok bool) {
	e := s.reader.at(off)
	time, ok, err := s.reader.examine(off)
	s.reader.fail(err)
	switch {
	case ok && s.time != nil:
		return s.time(e)
	case !ok && !s.rebuilt[off] && (!e.Real() || !e.IsLost()):
		s.wrong = off
	}
	return time, ok
}

// bisect returns an offset between a message for which before is true and the next one for which it is false.
func (s *timeSearch) bisect(before func(time int64) bool) int64 {
	low, high := s.min, s.max
	for low < high && s.active() {
		mid := low + (high-low)/2
		if at, time := s.next(mid, high); at < high && before(time) {
			low = at + 1
		} else {
			high = mid
		}
	}
	return low
}

// lower returns the first message with a store time of at least t. All messages before one older than limit are older
// than t.
func (s *timeSearch) lower(t, limit int64) int64 {
	off, time := s.next(s.bisect(func(time int64) bool { return time < limit }), s.max)
	for off < s.max && time < t {
		off, time = s.next(off+1, s.max)
	}
	return off
}

// upper returns the last message with a store time of at most t. All messages after one younger than limit are younger
// than t.
func (s *timeSearch) upper(t, limit int64) int64 {
	end := s.bisect(func(time int64) bool { return time <= limit })
	for off := end - 1; off >= s.min && s.active(); off-- {
		if time, ok := s.timeAt(off); ok && time <= t {
			return off
		}
	}
	return s.min
}
