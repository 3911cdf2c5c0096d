package consumequeue

import (
	"context"
	"errors"
	"math"
)

// location is a message of a queue.
type location struct {
	off      int64
	physical int64 // 0 if it is not known, or if off is the end of the queue
}

// boundary returns the first message of the reader's state at or above a physical offset, or the end of the queue.
//
// A binary search in wrong entries can end anywhere. Its result therefore counts only if the log confirms the entries
// on both sides of it. Otherwise the log is searched.
func (r *reader) boundary(pos int64) (location, error) {
	st := r.st
	if st.min < st.max && st.firstAt > 0 && pos <= st.firstAt {
		return location{st.min, st.firstAt}, nil
	}
	if st.min == st.max || pos <= st.logMin && r.at(st.min) != Filler {
		return location{off: st.min}, r.err
	}
	first := r.firstFrom(pos, r.firstStored(), st.max)
	switch {
	case r.err != nil:
		return location{}, r.err
	case !r.precedes(first-1, pos) || first < st.max && (r.at(first).Offset < pos || !r.confirmed(first)):
	case first == st.max:
		return location{off: first}, nil
	case first == st.min || first%r.q.files.per != 0 || r.confirmed(first-1):
		// The log cannot confirm an expired entry. It counts beside a confirmed one of the same file.
		return location{first, r.at(first).Offset}, r.err
	}
	if r.err != nil {
		return location{}, r.err
	}
	return r.boundaryInLog(pos)
}

// firstStored returns the first offset of the state that has a file or is in memory. The state can be older than the
// files: it comes from the table of a checkpoint, or another process expires the files.
func (r *reader) firstStored() int64 {
	if r.at(r.st.min).Real() || len(r.files()) == 0 {
		return r.st.min
	}
	return max(r.st.min, min(r.firsts[0], r.st.flushed()))
}

// confirmed reports whether the log does not contradict the entry of an offset. An entry in memory needs no read,
// because dispatch has made it from its record. An entry with an unreadable record counts, or one bad block of the log
// would leave the queue without bounds.
func (r *reader) confirmed(off int64) bool {
	if e := r.at(off); off >= r.st.flushed() && e.Real() && !e.IsLost() {
		return true
	}
	_, valid, err := r.examine(off)
	return valid || err != nil
}

// precedes reports whether the messages of the state up to an offset lie below a physical offset.
func (r *reader) precedes(off, pos int64) bool {
	if off < r.st.min {
		return true
	}
	e := r.at(off)
	if e == Filler { // among the known messages of a queue, it is corruption
		return r.beforeFirst && r.at(r.st.min) == Filler
	}
	hasExpired := e.Real() && e.Offset >= r.st.logMin && e.End() <= r.q.o.Log.Min()
	return e.Offset < pos && (hasExpired || r.confirmed(off))
}

// boundaryInLog is boundary by a scan of the log. The first message that it finds may belong to an earlier numbering of
// the queue, so the scan continues up to a message whose entry is right.
func (r *reader) boundaryInLog(pos int64) (location, error) {
	q, st := r.q, r.st
	// Dispatch appends entries before it moves its offset, so the scan can miss the newest messages.
	inMemory := r.firstFrom(pos, max(st.min, st.flushed()), st.max)
	first, end, previous := location{off: inMemory}, q.o.Log.Dispatched(), int64(math.MaxInt64)
	found := errors.New("found")
	all := &section{low: -1, high: st.max, from: pos, to: end}
	err := q.messages(context.Background(), all, func(off int64, e Entry) error {
		if off <= previous {
			first, end = location{off: min(max(st.min, off), inMemory)}, e.Offset
			if first.off == off && off < st.max {
				first.physical = e.Offset
			}
		}
		if previous = off; off < st.max && r.at(off).Real() && r.at(off).Offset == e.Offset {
			return found
		}
		return nil
	})
	if err != nil && !errors.Is(err, found) {
		return location{}, err
	}
	// The scan has skipped corrupt records. Their entries lie between pos and the message that it has found.
	isFileRight := first.physical == 0 || r.at(first.off).Offset == first.physical
	before := first
	for off := r.previous(first.off-1, st.min); off >= st.min; off = r.previous(off-1, st.min) {
		e := r.at(off)
		if e.Offset < pos || e.Offset > end {
			break
		}
		before, end = location{off: off}, e.Offset
	}
	if before != first && (r.at(before.off).IsLost() || isFileRight && r.precedes(before.off-1, pos)) {
		first = before
	}
	return first, r.err
}
