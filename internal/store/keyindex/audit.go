package keyindex

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/message"
)

// The checks here find corruption that the chain of a key does not show. They read no more than two records of the log.

// record returns the record of entry n, after comparing the two. The view is empty if the log does not contain the
// offset. The error is a *[message.CorruptionError] only if the entry is wrong.
func (f *file) record(records Records, n int32, e Entry) (message.View, error) {
	v, err := records.Record(e.Offset)
	at := f.Layout.EntryAt(n)
	var hashes [8]int32
	switch {
	case errors.Is(err, ErrGone):
		return message.View{}, nil
	case isNoRecord(err):
		return v, f.corruption(at+4, ErrNoRecord, "entry %d names %d: %w", n, e.Offset, err)
	case err != nil:
		return v, fmt.Errorf("keyindex: record at %d: %w", e.Offset, err)
	case v.Size() == 0 || v.PhysicalOffset() != e.Offset:
		return v, f.corruption(at+4, ErrNoRecord, "entry %d names %d", n, e.Offset)
	case n > 1 && e.Seconds != Seconds(f.Header.BeginTimestamp, v.StoreTimestamp()):
		const text = "entry %d has %d s, the record at %d has %d ms"
		return v, f.corruption(at+12, ErrTime, text, n, e.Seconds, e.Offset, v.StoreTimestamp())
	case !slices.Contains(KeyHashes(hashes[:0], &v, true), e.Hash):
		return v, f.corruption(at, ErrWrongKey, "entry %d, record at %d", n, e.Offset)
	}
	return v, nil
}

// isCorruption reports whether an error is the corruption of an index file. errors.As would also find that of a log
// file, within the error of a failed read.
func isCorruption(err error) bool {
	_, ok := err.(*message.CorruptionError)
	return ok
}

// edge is the first or the last record of a file. Some of its keys may be in an adjacent file, which may be lost. So a
// search has to read it, unless the hashes exclude its key.
type edge struct {
	offset int64   // physical
	hashes []int32 // of all its keys; empty if it was not read
}

// checkOrigin compares the first and the last entry with their records, if those lie below a physical offset. A file of
// another log is consistent in itself, and would hide the keys of its whole range.
func (f *file) checkOrigin(records Records, end int64) (edges [2]edge, _ error) {
	for i, n := range []int32{1, f.Header.Keys()} {
		e, err := f.entry(n)
		if err != nil || e.Offset >= end {
			return edges, err
		}
		v, err := f.record(records, n, e)
		switch {
		case errors.Is(err, ErrUnreadable):
		case err != nil:
			return edges, err
		case v.Size() == 0:
		case n == 1 && v.StoreTimestamp() != f.Header.BeginTimestamp:
			const text = "begin timestamp %d, the first record has %d"
			return edges, f.corruption(0, ErrHeader, text, f.Header.BeginTimestamp, v.StoreTimestamp())
		case v.Check() == nil:
			edges[i] = edge{e.Offset, KeyHashes(nil, &v, false)}
		}
	}
	return edges, nil
}

// eachSlot calls visit for the slots that are not 0. It does not read the holes of the file.
func (f *file) eachSlot(visit func(slot, newest int32)) error {
	end := f.Layout.EntryAt(0)
	buf := make([]byte, min(end, maxBlock))
	for at := f.Layout.SlotAt(0); at < end; at = fsutil.DataFrom(f.fd, at) {
		b := buf[:min(end-at, int64(len(buf)), max(fsutil.HoleFrom(f.fd, at)-at, minBlock))&^(slotSize-1)]
		if err := f.read(b, at); err != nil {
			return err
		}
		for ; len(b) > 0; b, at = b[slotSize:], at+slotSize {
			if newest := int32(be.Uint32(b)); newest != 0 {
				visit(int32((at-HeaderSize)/slotSize), newest)
			}
		}
	}
	return nil
}

// checkSlotsUsed finds slots that were zeroed: each looks like a chain without keys. A writer can have used more slots
// than the header counts.
func (f *file) checkSlotsUsed() error {
	used := int32(0)
	if err := f.eachSlot(func(_, _ int32) { used++ }); err != nil {
		return err
	}
	if used < f.Header.SlotsUsed {
		return f.corruption(32, ErrSlot, "the header counts %d used slots, the table has %d", f.Header.SlotsUsed, used)
	}
	return nil
}

// mayBeZeroed reports whether an empty slot calls for checkSlotsUsed: its whole page is empty, or the check is cheap.
func (f *file) mayBeZeroed(slot int32) (bool, error) {
	const smallTable = 16 * minBlock
	if f.Layout.EntryAt(0) <= smallTable {
		return true, nil
	}
	from := pageOf(f.Layout, slot) * minBlock
	page := make([]byte, min(from+minBlock, f.Layout.EntryAt(0))-max(from, HeaderSize))
	err := f.read(page, max(from, HeaderSize))
	return isZero(page), err
}

func isZero(b []byte) bool { return !slices.ContainsFunc(b, func(c byte) bool { return c != 0 }) }

// eachEntry calls visit for the entries that the header counts, until it returns false.
func (f *file) eachEntry(visit func(n int32, e Entry) bool) error {
	keys := min(f.Header.Keys(), f.Layout.Entries-1)
	entries := f.section(f.Layout.EntryAt(1), entrySize*int64(keys))
	var b [entrySize]byte
	for n := int32(1); n <= keys; n++ {
		if _, err := io.ReadFull(entries, b[:]); err != nil {
			return &message.CorruptionError{File: f.Path, Offset: f.Layout.EntryAt(n), Err: err}
		}
		if !visit(n, ParseEntry(b[:])) {
			break
		}
	}
	return nil
}

// checkLinks reads the whole file, and checks that each entry is the target of exactly one link of its chain: of the
// slot, or of a later entry. It compares sums of hashes, and so needs no copy of the slot table.
func (f *file) checkLinks() error {
	var sum uint64
	var wrong int32
	previous := f.Header.BeginOffset
	err := f.eachEntry(func(n int32, e Entry) bool {
		if e.Hash < 0 || e.Prev < 0 || e.Prev >= n || e.Offset < previous || e.Seconds < 0 {
			wrong = n
			return false
		}
		slot := e.Hash % f.Layout.Slots
		sum += linkHash(slot, n) - linkHash(slot, e.Prev)
		previous = e.Offset
		return true
	})
	if err == nil && wrong == 0 {
		err = f.eachSlot(func(slot, newest int32) { sum -= linkHash(slot, newest) })
	}
	switch {
	case err != nil:
		return err
	case wrong != 0:
		return f.corruption(f.Layout.EntryAt(wrong), ErrChain, "number %d is not an entry", wrong)
	case sum != 0:
		return f.corruption(HeaderSize, ErrSlot, "slots and links do not lead to each entry once")
	}
	return nil
}

// linkHash returns the hash of a link to entry n in the chain of a slot, or 0 for no link.
func linkHash(slot, n int32) uint64 {
	if n == 0 {
		return 0
	}
	const odd = 0x9E3779B97F4A7C15
	h := (uint64(uint32(slot))<<32 | uint64(uint32(n))) * odd
	h = (h ^ h>>32) * odd
	return h ^ h>>32
}
