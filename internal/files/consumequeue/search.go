package consumequeue

import (
	"cmp"
	"context"
	"errors"
	"math"

	"github.com/warmlog/warmlog/internal/files/timesearch"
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
		r := q.reader(st)
		r.cold = true
		var wrong int64 // the offset at which the attempt has ended with errWrongEntry
		search := timesearch.Search{Min: st.min, Max: st.max, TimeAt: func(off int64) (int64, bool, error) {
			e := r.at(off)
			stored, ok, err := r.examine(off)
			isSettled := rebuilt[off] || e.Real() && e.IsLost()
			switch err = cmp.Or(ctx.Err(), r.err, err); {
			case err != nil:
			case ok && time != nil:
				stored, ok = time(e)
			case !ok && !isSettled:
				wrong, err = off, errWrongEntry
			}
			return stored, ok, err
		}}
		var off int64
		if bound == Lower {
			off, err = search.Lower(t, disorder.Before(t))
		} else {
			off, err = search.Upper(t, disorder.After(t))
		}
		switch err = cmp.Or(ctx.Err(), err); {
		case err == nil:
			return off, nil
		case !errors.Is(err, errWrongEntry):
			return 0, err
		}
		if err := q.Rebuild(ctx, wrong, true); err != nil {
			return 0, err
		}
		rebuilt[wrong] = true
	}
}

// errWrongEntry ends an attempt of OffsetByTime.
var errWrongEntry = errors.New("the entry must be rebuilt")
