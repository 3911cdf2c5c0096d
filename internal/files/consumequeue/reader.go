package consumequeue

import (
	"errors"
	"math"
	"slices"
	"sort"

	"github.com/warmlog/warmlog/message"
)

// reader reads single entries of a state by system call. It is not safe for concurrent use. An entry that
// cannot be read is returned as zero.
type reader struct {
	q    *Queue
	st   *state
	cold bool  // leave no page in the page cache
	bulk bool  // read large blocks as background I/O
	err  error // the first one
	// beforeFirst is set if the state begins with the first file, so that fillers may precede its first message.
	beforeFirst bool

	buf      []byte
	from, to int64 // offsets that were read into buf

	firsts []int64 // see files
	listed bool
}

const readerBlock = 64 // entries

func (q *Queue) reader(st *state) *reader { return &reader{q: q, st: st} }

// fileReader returns a reader of the files alone, which also reads entries after the end of the queue.
func (q *Queue) fileReader() *reader { return q.reader(&state{max: math.MaxInt64}) }

// at returns the entry of an offset, or the zero Entry if there is none.
func (r *reader) at(off int64) Entry {
	if first := r.st.flushed(); off >= first && len(r.st.tail) > 0 {
		if off >= r.st.max {
			return Entry{}
		}
		return Decode(r.st.tail[(off-first)*EntrySize:])
	}
	if off < 0 {
		return Entry{}
	}
	if off < r.from || off >= r.to {
		r.fill(off)
	}
	if i := (off - r.from) * EntrySize; i+EntrySize <= int64(len(r.buf)) {
		return Decode(r.buf[i:])
	}
	return Entry{}
}

// fill reads the block that has the entry of an offset.
func (r *reader) fill(off int64) {
	files := &r.q.files
	first := off - off%files.per
	var err error
	if r.bulk {
		r.from = off - (off-first)%bulkBlock
		r.to = min(r.from+bulkBlock, first+files.per)
		r.buf, err = files.readBulk(r.from, r.to, r.buf)
	} else {
		r.from = max(off-off%readerBlock, first)
		r.to = min(r.from+readerBlock, first+files.per)
		r.buf, err = files.read(r.from, readerBlock, r.buf, r.cold)
	}
	r.fail(err)
}

func (r *reader) fail(err error) {
	if r.err == nil {
		r.err = err
	}
}

// examiner is a [Log] that tells a wrong entry from a failed read.
type examiner interface {
	// Examine is Holds with the store time of the record, in ms since 1970.
	Examine(topic string, id int32, off int64, e Entry) (stored int64, holds bool, err error)
}

// examine compares the entry of an offset with the log. The store time is 0 unless the log is an examiner.
func (r *reader) examine(off int64) (stored int64, valid bool, err error) {
	q, e := r.q, r.at(off)
	if !e.Real() {
		return 0, false, nil
	}
	if log, ok := q.o.Log.(examiner); ok {
		return log.Examine(q.topic, q.id, off, e)
	}
	return 0, q.o.Log.Holds(q.topic, q.id, off, e), nil
}

// valid reports whether the entry of an offset refers to its message. A failed read of the log fails the reader. A
// corrupt segment does not: the queue must stay usable around it.
func (r *reader) valid(off int64) bool {
	_, valid, err := r.examine(off)
	if !errors.Is(err, message.ErrCorrupt) {
		r.fail(err)
	}
	return valid
}

// next returns the first offset with a real entry, from off on and below end, or end if there is none.
func (r *reader) next(off, end int64) int64 {
	for off < end && !r.at(off).Real() {
		off++
		if len(r.buf) > 0 || off > r.st.flushed() {
			continue
		}
		// The file is missing: continue with the next one, which can be far away.
		i, _ := slices.BinarySearch(r.files(), off)
		if off = r.st.flushed(); i < len(r.firsts) {
			off = min(off, r.firsts[i])
		}
	}
	return min(off, end)
}

// previous returns the last offset with a real entry, from off down to low, or low-1 if there is none.
func (r *reader) previous(off, low int64) int64 {
	for off >= low && !r.at(off).Real() {
		if len(r.buf) > 0 || off >= r.st.flushed() {
			off--
			continue
		}
		i, _ := slices.BinarySearch(r.files(), off-off%r.q.files.per)
		if off = low - 1; i > 0 {
			off = r.firsts[i-1] + r.q.files.per - 1
		}
	}
	return max(off, low-1)
}

// files returns the offsets at which the files of the queue begin.
func (r *reader) files() []int64 {
	if !r.listed {
		r.listed = true
		var err error
		r.firsts, _, err = r.q.files.list()
		r.fail(err)
	}
	return r.firsts
}

// firstFrom returns the offset of the first message at or above a physical offset, between low and high. It
// returns high if there is none. An unknown entry is treated like the entry after it, except before the first
// message of the queue.
func (r *reader) firstFrom(pos, low, high int64) int64 {
	first := low + int64(sort.Search(int(high-low), func(i int) bool {
		off := low + int64(i)
		if head := max(low, off-off%r.q.files.per); head == low && r.at(off) == Filler && r.at(head) == Filler {
			return false
		}
		off = r.next(off, high)
		return off == high || r.at(off).Offset >= pos
	}))
	if first == high {
		if last := r.previous(high-1, low); last < low || r.at(last).Offset < pos {
			return max(first, high)
		}
	}
	// A corrupt entry can lead the search past valid ones. Step back over entries below the physical offset that are
	// out of order or follow unknown ones.
	const window = 256
	for off, n := first-1, 0; off >= low && n < window; off, n = off-1, n+1 {
		e := r.at(off)
		if !e.Real() {
			continue
		}
		before := r.previous(off-1, low)
		if e.Offset >= pos || before < off-1 && r.at(off-1) != Filler ||
			before >= low && r.at(before).Offset > e.Offset {
			first, off, n = before+1, before+1, 0
		}
	}
	return first
}
