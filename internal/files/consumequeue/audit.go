package consumequeue

import (
	"slices"

	"github.com/warmlog/warmlog/message"
)

// Audit compares the files of a queue with the records of a log that the caller reads in physical order. It
// is not safe for concurrent use.
type Audit struct {
	q      *Queue
	reader *reader
	// Corruption has the files with a wrong size.
	Corruption []*message.CorruptionError
	first      int64 // offset of the first entry whose record the log can have
	end        int64 // offset after the last entry
	next       int64 // offset of the first entry that was not compared yet
}

// NewAudit starts an audit of the present files.
func (q *Queue) NewAudit() (*Audit, error) {
	a := &Audit{q: q, reader: q.fileReader()}
	a.reader.bulk = true
	firsts, corrupt, err := q.files.list()
	a.reader.firsts, a.reader.listed, a.Corruption = firsts, true, corrupt
	if err != nil || len(firsts) == 0 {
		return a, err
	}
	a.end = firsts[0]
	for _, first := range slices.Backward(firsts) {
		if n := a.written(first); n > 0 {
			a.end = first + n
			break
		}
	}
	a.first = a.reader.firstFrom(q.o.Log.Min(), firsts[0], a.end)
	if !exists(q.files.path(firsts[0])) { // a writer has removed expired files, whose absence misleads the search
		return q.NewAudit()
	}
	a.next = a.first
	return a, a.reader.err
}

// written returns the number of entries that were written to a file: those before the first zeros, and those after them
// that lead to a message.
func (a *Audit) written(first int64) (n int64) {
	zeros := false
	for i := range a.q.files.bulkEnd(first) - first {
		zeros = zeros || a.reader.at(first+i) == Entry{}
		if !zeros || a.reader.valid(first+i) {
			n = i + 1
		}
	}
	return n
}

// First returns the offset of the first entry whose record the log can have.
func (a *Audit) First() int64 { return a.first }

// End returns the offset after the last entry.
func (a *Audit) End() int64 { return a.end }

// At returns the entry of an offset. ok is false if the file is missing, or has no entry there.
func (a *Audit) At(off int64) (e Entry, ok bool) {
	if off >= a.end || !a.exists(off) {
		return Entry{}, false
	}
	return a.reader.at(off), true
}

// exists reports whether there is a file for an offset.
func (a *Audit) exists(off int64) bool {
	_, ok := slices.BinarySearch(a.reader.firsts, off-off%a.q.files.per)
	return ok
}

// Seen notes that the caller has compared the entry of an offset with a record. It calls unmatched for the entries before
// it that were not compared: no record belongs to them.
func (a *Audit) Seen(off int64, unmatched func(off int64, e Entry)) {
	for ; a.next < min(off, a.end); a.next++ {
		if a.exists(a.next) {
			unmatched(a.next, a.reader.at(a.next))
		}
	}
	a.next = max(a.next, off+1)
}

// Rest calls unmatched for the entries at the end that were not compared.
func (a *Audit) Rest(unmatched func(off int64, e Entry)) { a.Seen(a.end, unmatched) }

// Stray checks the entries that have no record to compare: those of messages that the log has deleted, and
// those after the end. It calls corrupt for each that a store cannot have written: entries out of order,
// fillers between entries, and bytes after the end that are not left from a truncation.
func (a *Audit) Stray(corrupt func(off int64)) error {
	last := int64(-1) // physical offset of the last entry
	for _, first := range a.reader.firsts {
		// The hole at the end of a file has only zeros, which are right after the end of the queue.
		end := max(a.q.files.bulkEnd(first), min(a.end, first+a.q.files.per))
		for off := first; off < end; off++ {
			if compared := max(a.end, a.next); off >= a.first && off < compared {
				off = compared - 1 // with records
				continue
			}
			e := a.reader.at(off)
			switch {
			case off >= a.end:
				if e != (Entry{}) && (!e.Real() || e.Offset == 0) {
					corrupt(off)
				}
			case e == Filler, e == unknown:
				if last >= 0 {
					corrupt(off)
				}
			case !e.Real() || e.Offset <= last && !e.IsLost():
				corrupt(off)
			default:
				last = e.Offset
			}
		}
	}
	return a.reader.err
}
