package keyindex

import (
	"bytes"
	"errors"
	"math"
	"os"
	"slices"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/mapfile"
)

// surveyBytes limits what a survey reads of the files that a crash cannot have torn. Searches check the others.
const surveyBytes = 32 << 20

// Survey is the part of an index that a writer can continue.
type Survey struct {
	// Kept are the headers of the files that passed the checks, in the order of the log. They do not overlap.
	Kept []Header
	// Refused are the other files, with the reason in Err. It is nil for a file without keys.
	Refused []File
}

// Survey checks the files before a writer opens them. The caller removes the refused ones, and adds the keys that are
// missing then.
//
// unsynced is the physical offset from which on a crash may have left any subset of the index's pages on disk, or
// math.MaxInt64. The file with that offset is read in full. If it is torn, Survey cuts it back to its valid entries. It
// ignores later files, which [OpenWriter] removes.
func (x *Index) Survey(records Records, unsynced int64) (Survey, error) {
	files, _, err := x.open()
	if err != nil {
		return Survey{}, err
	}
	defer closeAll(files)
	mayBeTorn, budget := unsynced != math.MaxInt64, int64(surveyBytes)
	for _, f := range slices.Backward(files) {
		if f.Header.Keys() == 0 || f.Header.BeginOffset >= unsynced {
			continue
		}
		if f.Err == nil && (mayBeTorn || f.usedBytes() <= budget) {
			budget -= f.usedBytes()
			f.Err = f.checkLinks()
		}
		if f.Err != nil && mayBeTorn && f.Layout != (Layout{}) {
			f.Err = f.relink(unsynced)
		}
		if f.Err == nil {
			// An error of the log shows nothing about the file.
			if _, err := f.checkOrigin(records, unsynced); isCorruption(err) {
				f.Err = err
			}
		}
		mayBeTorn = mayBeTorn && f.Err != nil
	}
	return sortOut(files, unsynced)
}

// sortOut divides checked files into those to keep and those to remove.
func sortOut(files []*file, unsynced int64) (s Survey, _ error) {
	end := int64(0)
	for _, f := range files {
		if f.usable() && f.Header.BeginOffset < end {
			const text = "the file begins at %d, the one before it ends at %d"
			f.Err = f.corruption(16, ErrPlace, text, f.Header.BeginOffset, end)
		}
		switch {
		case mapfile.AtLimit(f.Err):
			return Survey{}, f.Err
		case !f.usable():
			s.Refused = append(s.Refused, f.File)
		case f.Header.BeginOffset < unsynced:
			s.Kept, end = append(s.Kept, f.Header), f.Header.EndOffset
		}
	}
	return s, nil
}

// usedBytes returns the most bytes that checkLinks reads.
func (f *file) usedBytes() int64 {
	keys := int64(f.Header.Keys())
	return keys*entrySize + min(keys*minBlock, f.Layout.EntryAt(0))
}

// relink cuts a torn file back to its leading valid entries below a physical offset, and computes slots and header from
// them. Undoing the later entries is not enough: a slot can have reached the disk without its entry, and so without the
// link to the rest of its chain. After a crash, relink can be repeated. It holds one slot table in memory.
func (f *file) relink(end int64) error {
	table := make([]byte, f.Layout.EntryAt(0))
	head, last := f.Header, Entry{Offset: f.Header.BeginOffset}
	head.Count, head.SlotsUsed = 1, 0
	err := f.eachEntry(func(n int32, e Entry) bool {
		slot := table[f.Layout.SlotAt(max(e.Hash, 0)%f.Layout.Slots):]
		if e.Hash < 0 || e.Prev != int32(be.Uint32(slot)) || e.Offset < last.Offset || e.Offset >= end {
			return false
		}
		if e.Prev == 0 {
			head.SlotsUsed++
		}
		be.PutUint32(slot, uint32(n))
		head.Count, last = n+1, e
		return true
	})
	if err != nil || head.Keys() == 0 {
		return errors.Join(f.Err, err)
	}
	head.endWith(last)
	head.Append(table[:0])
	if err := f.replace(table, f.Layout.EntryAt(head.Count)); err != nil {
		return err
	}
	f.Header = head
	return f.check()
}

// endWith sets the end of a header to its last entry. The time is the latest that the entry allows, since that has only
// seconds.
func (h *Header) endWith(last Entry) {
	h.EndOffset, h.EndTimestamp = last.Offset, h.BeginTimestamp
	if h.Keys() > 1 {
		h.EndTimestamp += 1000*int64(last.Seconds) + 999
	}
}

// replace writes header and slot table, zeroes the file from a position on, and syncs it.
func (f *file) replace(table []byte, zerosFrom int64) error {
	out, err := os.OpenFile(f.Path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer out.Close()
	buf, zeros := make([]byte, maxBlock), make([]byte, maxBlock)
	for at := 0; at < len(table) && err == nil; at += maxBlock {
		err = f.writeChanges(out, table[at:min(at+maxBlock, len(table))], int64(at), buf)
	}
	for at := zerosFrom; at < f.Size && err == nil; at = fsutil.DataFrom(f.fd, at+maxBlock) {
		err = f.writeChanges(out, zeros[:min(maxBlock, f.Size-at)], at, buf)
	}
	if err != nil {
		return err
	}
	return out.Sync()
}

// writeChanges writes the pages of b that differ from the file at a position. The holes of the file stay.
func (f *file) writeChanges(out *os.File, b []byte, at int64, buf []byte) error {
	if err := f.read(buf[:len(b)], at); err != nil {
		return err
	}
	for from, to := 0, 0; from < len(b); from = to {
		to = min(len(b), from+minBlock-int((at+int64(from))%minBlock))
		if bytes.Equal(b[from:to], buf[from:to]) {
			continue
		}
		if _, err := out.WriteAt(b[from:to], at+int64(from)); err != nil {
			return err
		}
	}
	return nil
}
