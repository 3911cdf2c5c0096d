package queuescan

import (
	"math"
	"slices"
	"sort"
)

// span is a part of the log between two physical offsets. A record belongs to the span in which it begins.
type span struct{ from, to int64 }

// spans are parts of the log in ascending order, with gaps between them.
type spans []span

// at reports whether a physical offset lies in a span, and up to which offset that answer holds.
func (s spans) at(pos int64) (isInside bool, until int64) {
	i := sort.Search(len(s), func(i int) bool { return s[i].to > pos })
	switch {
	case i == len(s):
		return false, math.MaxInt64
	case s[i].from > pos:
		return false, s[i].from
	}
	return true, s[i].to
}

// with adds a span, and joins it with those that it touches.
func (s spans) with(next span) spans {
	first := sort.Search(len(s), func(i int) bool { return s[i].to >= next.from })
	end := sort.Search(len(s), func(i int) bool { return s[i].from > next.to })
	if first < end {
		next = span{min(next.from, s[first].from), max(next.to, s[end-1].to)}
	}
	return slices.Replace(s, first, end, next)
}
