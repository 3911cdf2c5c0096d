package keyindex

import (
	"bufio"
	"cmp"
	"io"
	"math"
	"slices"

	"github.com/warmlog/warmlog/internal/files/kinds"
	"github.com/warmlog/warmlog/message"
)

// Summary is the result of a [Checker].
type Summary struct {
	Files   int   // files that were compared with the log
	Entries int64 // entries that match their record
	Behind  int64 // keys of records after the last entry: the index is behind the log
	Ahead   int64 // entries of records after the end of the log
	Outside int64 // keys of records that no file covers, because it is missing or corrupt
}

// Checker compares the index with the log, in one pass over both. It reports the first mismatch of each file and skips
// the rest of that file, because a repair rebuilds the whole index in any case. It holds one slot table in memory.
type Checker struct {
	report  func(*message.CorruptionError)
	files   []*file // open; Close closes them
	waiting []*file // not checked yet, in the order of the log
	cur     *comparison
	begun   bool // a part of the log was given
	corrupt bool // a mismatch was reported

	keys, all, found []int32 // hashes
	sum              Summary
}

// comparison is the state of the check of one file.
type comparison struct {
	*file
	entries *bufio.Reader
	next    int32   // number of the next entry
	newest  []int32 // content of the slots before the next entry was added
	offset  int64   // physical offset of the previous entry
	follows bool    // the file begins with the last record of the previous file
}

// NewChecker starts a check of the index. It ignores entries that a writer adds later. The caller passes the
// log to Record and Gap, from its minimum to its present end or further, and then calls Finish. report is
// called with the first mismatch of each corrupt file. Close must be called in any case.
func (x *Index) NewChecker(report func(*message.CorruptionError)) (*Checker, error) {
	files, _, err := x.open()
	if err != nil {
		return nil, err
	}
	c := &Checker{report: report, files: files}
	for _, f := range files {
		if f.Err != nil {
			c.fail(f, f.Err)
		} else if f.usable() {
			c.waiting = append(c.waiting, f)
		}
	}
	slices.SortStableFunc(c.waiting, func(a, b *file) int { return cmp.Compare(a.Header.BeginOffset, b.Header.BeginOffset) })
	return c, nil
}

// Close closes the files.
func (c *Checker) Close() {
	for _, f := range c.files {
		f.close()
	}
	c.files = nil
}

// Record compares the next record of the log with its entries.
//
// A record may have more entries than keys. RocketMQ 4.9 repeats the keys of the last records at a restart, and since
// 5.4 it adds the tag. But all keys must be there once, in order.
func (c *Checker) Record(v *message.View) {
	at := v.PhysicalOffset()
	c.skip(at, c.begun)
	c.begun = true
	c.keys, c.all, c.found = KeyHashes(c.keys[:0], v, false), KeyHashes(c.all[:0], v, true), c.found[:0]
	partial := false // other keys may be in a file that is missing or corrupt
	e, ok := c.peek()
	for ; ok && e.Offset == at; e, ok = c.peek() {
		f := c.cur
		switch {
		case f.next > 1 && e.Seconds != Seconds(f.Header.BeginTimestamp, v.StoreTimestamp()):
			partial = true
			c.mismatch(12, ErrTime, "entry %d has %d s, the record at %d has %d ms", f.next, e.Seconds, at, v.StoreTimestamp())
		case f.next == 1 && f.Header.BeginTimestamp != v.StoreTimestamp():
			partial = true
			c.mismatch(0, ErrHeader, "begin timestamp %d, the first record has %d", f.Header.BeginTimestamp, v.StoreTimestamp())
		case !slices.Contains(c.all, e.Hash):
			partial = true
			c.mismatch(0, ErrWrongKey, "entry %d, record at %d, hash %d", f.next, at, e.Hash)
		default:
			partial = partial || f.next == 1 && !f.follows
			c.found = append(c.found, e.Hash)
			c.sum.Entries++
			c.take(e)
		}
	}
	missing := int64(max(0, len(c.keys)-len(c.found)))
	switch {
	case contains(c.found, c.keys):
	case !ok && !partial && !c.corrupt:
		c.sum.Behind += missing
	case !ok || partial || c.cur.next == 1: // the next file begins at a later record
		c.sum.Outside += missing
	default:
		c.mismatch(0, ErrMissingKey, "before entry %d: the record at %d has %d keys and %d entries", c.cur.next, at, len(c.keys), len(c.found))
	}
}

// contains reports whether part occurs in all.
func contains(all, part []int32) bool {
	for i := 0; i+len(part) <= len(all); i++ {
		if slices.Equal(all[i:i+len(part)], part) {
			return true
		}
	}
	return false
}

// Gap reports that the log has no valid records between two physical offsets.
func (c *Checker) Gap(from, to int64) {
	c.skip(from, c.begun)
	c.skip(to, false)
	c.begun = true
}

// Finish ends the check. Entries of records after the end of the log are a mismatch, unless truncated is set: after an
// unclean stop, recovery removes them.
func (c *Checker) Finish(truncated bool) Summary {
	for e, ok := c.peek(); ok && (truncated || !c.begun); e, ok = c.peek() {
		c.sum.Ahead++
		c.take(e)
	}
	c.skip(math.MaxInt64, true)
	return c.sum
}

// skip skips the entries of records below a physical offset. If given is set, the caller has passed the log
// up to there, and the entries are a mismatch.
func (c *Checker) skip(to int64, given bool) {
	for e, ok := c.peek(); ok && e.Offset < to; e, ok = c.peek() {
		if given {
			c.mismatch(4, ErrNoRecord, "entry %d names %d", c.cur.next, e.Offset)
		} else {
			c.take(e)
		}
	}
}

// peek returns the next entry that fits into its file. It continues with the next file as needed.
func (c *Checker) peek() (e Entry, ok bool) {
	for c.open() {
		f := c.cur
		b, err := f.entries.Peek(entrySize)
		if err != nil {
			c.mismatch(0, ErrShort, "entry %d: %w", f.next, err)
			continue
		}
		e = ParseEntry(b)
		switch {
		case e.Hash < 0 || e.Prev != f.newest[e.Hash%f.Layout.Slots]:
			c.mismatch(16, ErrChain, "entry %d with hash %d links to %d", f.next, e.Hash, e.Prev)
		case e.Offset < f.offset || e.Offset > f.Header.EndOffset && f.next < f.Header.Keys():
			c.mismatch(4, ErrPlace, "entry %d names %d", f.next, e.Offset)
		default:
			return e, true
		}
	}
	return e, false
}

// take moves on to the next entry.
func (c *Checker) take(e Entry) {
	f := c.cur
	f.newest[e.Hash%f.Layout.Slots] = f.next
	f.offset = e.Offset
	f.next++
	_, _ = f.entries.Discard(entrySize) // it was peeked
}

// open makes the next file current if the current one is complete. It returns false after the last file.
func (c *Checker) open() bool {
	for c.cur == nil || c.cur.next > c.cur.Header.Keys() {
		end := int64(-1)
		if f := c.cur; f != nil {
			if err := f.checkSlots(); err != nil {
				c.fail(f.file, err)
			} else {
				end = f.Header.EndOffset
			}
			c.cur = nil
		}
		if len(c.waiting) == 0 {
			return false
		}
		f := c.waiting[0]
		c.waiting = c.waiting[1:]
		c.sum.Files++
		entries := f.section(f.Layout.EntryAt(1), entrySize*int64(f.Header.Keys()))
		c.cur = &comparison{file: f, entries: entries, next: 1,
			newest: make([]int32, f.Layout.Slots), offset: f.Header.BeginOffset, follows: end == f.Header.BeginOffset}
	}
	return true
}

// section returns a reader of n bytes at a position in the file.
func (f *file) section(at, n int64) *bufio.Reader {
	return bufio.NewReaderSize(io.NewSectionReader(f.data, at, n), int(min(n, maxBlock)))
}

// checkSlots compares the slots with the newest entries of their chains.
func (f *comparison) checkSlots() error {
	slots := f.section(HeaderSize, slotSize*int64(f.Layout.Slots))
	var b [slotSize]byte
	used := int32(0)
	for i, newest := range f.newest {
		used += min(newest, 1)
		if _, err := io.ReadFull(slots, b[:]); err != nil {
			return f.corruption(f.Layout.SlotAt(int32(i)), ErrShort, "slot %d: %w", i, err)
		}
		if int32(be.Uint32(b[:])) == newest {
			continue
		}
		c, err := newChain(f.file, int32(i), new(block)) // a writer may have added entries
		if err != nil {
			return err
		}
		if c.number != newest {
			return f.corruption(f.Layout.SlotAt(int32(i)), ErrSlot, "slot %d leads to entry %d, its newest is %d", i, c.number, newest)
		}
	}
	// RocketMQ counts a slot before it counts the entry.
	if more := f.Header.SlotsUsed - used; more != 0 && (more != 1 || f.full()) {
		return f.corruption(32, ErrHeader, "%d slots used, the entries use %d", f.Header.SlotsUsed, used)
	}
	return nil
}

// mismatch reports a position in the next entry, and ends the check of the current file.
func (c *Checker) mismatch(at int64, kind *kinds.Kind, format string, args ...any) {
	f := c.cur
	c.cur = nil
	c.fail(f.file, f.corruption(f.Layout.EntryAt(f.next)+at, kind, format, args...))
}

// fail reports a corrupt file, unless a writer truncated it since the check began.
func (c *Checker) fail(f *file, err error) {
	c.corrupt = true
	if corrupt, ok := err.(*message.CorruptionError); ok && !f.truncated() {
		c.report(corrupt)
	}
}
