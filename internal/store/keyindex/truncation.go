package keyindex

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sort"
	"syscall"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/base/iosched"
	"github.com/warmlog/warmlog/message"
)

// Truncate removes the entries of records at or above a physical offset, after the log was truncated there.
// After a power cut, the caller passes the offset up to which the index was synced, to remove entries that
// may be incomplete.
//
// Files that begin at or above end are removed, the newest first. The file that contains end is shortened in
// place. If that file is corrupt, or the disk has no space for the change, it is removed as well, so that the store
// can be opened: see [WriterOptions.Lost]. Other corrupt files stay.
//
// After an error the writer accepts no more keys. A new writer can repeat the truncation.
func (w *Writer) Truncate(end int64) error {
	if w.err == nil {
		w.err = w.truncate(end)
	}
	return w.err
}

func (w *Writer) truncate(end int64) error {
	if err := w.syncFiles(); err != nil {
		return err
	}
	w.closeFiles()
	w.buf.truncate(end)
	if info, err := os.Stat(w.index.dir); err == nil && !info.IsDir() { // a search takes that for an empty index
		return fmt.Errorf("keyindex: %s: %w", w.index.dir, syscall.ENOTDIR)
	}
	files, _, err := w.index.Files()
	if err != nil {
		return err
	}
	behind := false // there is a corrupt file after the current one
	for ; len(files) > 0; files = files[:len(files)-1] {
		f := &files[len(files)-1]
		if f.Err != nil {
			behind = true
			continue
		}
		if f.usable() && f.Header.BeginOffset < end {
			err := w.resume(f, end)
			if err == nil {
				break
			}
			if !errors.Is(err, message.ErrCorrupt) && !fsutil.NoSpace(err) || w.o.Lost == nil {
				return err
			}
			w.closeFiles()
			end = f.Header.BeginOffset
			if err := w.o.Lost(end); err != nil {
				return err
			}
		}
		if err := w.remove(f.Path); err != nil {
			return err
		}
	}
	w.prev, w.buf.last = Header{}, -1
	if i := slices.IndexFunc(files, func(f File) bool { return f.usable() }); i >= 0 {
		w.firstKey = min(w.firstKey, files[i].Header.BeginOffset)
	}
	if w.cur != nil {
		w.buf.last = w.cur.Header.EndOffset
		if behind || w.cur.full() {
			w.leave()
		}
	}
	if n := w.buf.Len(); n > 0 {
		w.buf.last = w.buf.keys[n-1].offset
	}
	if err := w.syncFull(files); err != nil {
		return err
	}
	return w.syncFiles()
}

// syncFull syncs the files that are full, because another process may have written them, and finds the layout of new
// files.
func (w *Writer) syncFull(files []File) error {
	var paths []string
	newest, filled := Layout{defaultSlots, defaultEntries}, int64(0)
	for _, f := range files {
		if f.usable() {
			newest = f.Layout
		}
		if f.full() {
			paths, filled = append(paths, f.Path), f.Header.EndTimestamp
		}
	}
	if w.o.Layout == (Layout{}) {
		w.o.Layout = w.limit(newest)
	}
	if err := fsutil.SyncEach(paths); err != nil {
		return fmt.Errorf("keyindex: %w", err)
	}
	w.filledTime.Store(filled)
	return nil
}

// limit applies WriterOptions.MaxEntries to a layout.
func (w *Writer) limit(l Layout) Layout {
	if w.o.MaxEntries > 0 && int(l.Entries) > w.o.MaxEntries {
		return LayoutOf(w.o.MaxEntries)
	}
	return l
}

// resume makes a file the current one. It removes the entries of records at or above end, and of an unfinished batch.
func (w *Writer) resume(f *File, end int64) error {
	fd, err := os.OpenFile(f.Path, os.O_RDWR, 0)
	if err != nil {
		return fmt.Errorf("keyindex: %w", err)
	}
	fsutil.NoReadAhead(fd)
	w.cur = &file{File: *f, fd: fd, data: fd}
	head := f.Header
	keys := int32(sort.Search(int(head.Keys()), func(i int) bool {
		e, bad := w.cur.entry(int32(i) + 1)
		err = errors.Join(err, bad)
		return bad != nil || e.Offset >= end
	}))
	if err != nil {
		return err
	}
	last, err := w.cur.entry(keys)
	if err != nil {
		return err
	}
	if last.Offset < head.BeginOffset {
		return w.cur.corruption(f.Layout.EntryAt(keys)+4, ErrPlace, "entry %d names %d", keys, last.Offset)
	}
	head.EndOffset = last.Offset // a killed RocketMQ leaves the offset of the previous entry
	if keys < head.Keys() {
		head.Count = keys + 1
		head.endWith(last)
	}
	err = w.rollback(head)
	f.Header = w.cur.Header
	return err
}

// rollback removes entries from the current file that head does not count, and writes head. It first writes
// the header, then the previous values of the slots, then zeros over the entries, with a sync after each
// step. A reader sees these entries as an unfinished batch, and the rollback can be repeated after a kill. It
// is needed only after a kill, a failed write or a truncation. It holds two slot tables in memory.
func (w *Writer) rollback(head Header) error {
	f, first := w.cur, max(head.Count, 1)
	end, err := f.storedEnd(first)
	if err != nil {
		return err
	}
	if end == first && !w.torn {
		f.Header = head
		return nil
	}
	before := make([]byte, f.Layout.EntryAt(0))
	err = w.o.Disk.Transfer(context.Background(), iosched.Reads, int64(len(before)), func(from, to int64) error {
		return f.read(before[from:to], from)
	})
	if err != nil {
		return err
	}
	after := bytes.Clone(before)
	var b block
	for n := min(end, f.Layout.Entries-1); n >= first; n-- {
		e, err := b.entry(f, n)
		if err != nil {
			return err
		}
		// An entry without a slot may be torn. It is ignored.
		if slot := after[f.Layout.SlotAt(max(e.Hash, 0)%f.Layout.Slots):]; int32(be.Uint32(slot)) == n {
			be.PutUint32(slot, uint32(e.Prev))
		}
	}
	head.SlotsUsed = 0
	for i := range f.Layout.Slots {
		newest := int32(be.Uint32(after[f.Layout.SlotAt(i):]))
		if newest < 0 || newest >= first {
			return f.corruption(f.Layout.SlotAt(i), ErrSlot, "it holds %d of %d entries", newest, first-1)
		}
		if newest > 0 {
			head.SlotsUsed++
		}
	}
	head.Append(after[:0])
	w.dirty = true
	if err := w.writeHeader(head); err != nil {
		return err
	}
	if err := w.sync(f); err != nil {
		return err
	}
	// The files are sparse. Only blocks that have content are written, which a full disk does not prevent.
	const diskBlock = 512
	for at := 0; at < len(after); at += diskBlock {
		to := min(at+diskBlock, len(after))
		if !bytes.Equal(before[at:to], after[at:to]) {
			if err := w.write(after[at:to], int64(at)); err != nil {
				return err
			}
		}
	}
	inTurns := func() iosched.Urgency { return iosched.InTurns }
	if err := w.o.Disk.WriteBack(context.Background(), []string{f.Path}, inTurns); err != nil {
		return err
	}
	if err := w.sync(f); err != nil {
		return err
	}
	clear(w.block)
	for at, to := f.Layout.EntryAt(first), f.Layout.EntryAt(end); at < to; at += int64(len(w.block)) {
		if err := w.write(w.block[:min(int64(len(w.block)), to-at)], at); err != nil {
			return err
		}
	}
	return nil
}

// storedEnd returns the number after the last stored entry, searching from number n on. It stops at two
// entries of zeros: a single one can be valid, for a key with hash 0 in the first record of the log.
func (f *file) storedEnd(n int32) (int32, error) {
	const readSize = 64 << 10 // the kernel does not read ahead in index files
	r := bufio.NewReaderSize(io.NewSectionReader(f.data, f.Layout.EntryAt(n), f.Size), readSize)
	end := n
	for ; n < f.Layout.Entries && n < end+2; n++ {
		var e [entrySize]byte
		if _, err := io.ReadFull(r, e[:]); err != nil {
			return 0, f.corruption(f.Layout.EntryAt(n), ErrShort, "%w", err)
		}
		if e != [entrySize]byte{} {
			end = n + 1
		}
	}
	return end, nil
}

func (w *Writer) remove(path string) error {
	err := w.step()
	if err == nil {
		err = os.Remove(path)
	}
	if err != nil {
		return fmt.Errorf("keyindex: %w", err)
	}
	w.names = true
	return nil
}
