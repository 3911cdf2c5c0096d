package storetest

import (
	"encoding/binary"
	"os"
	"path/filepath"

	"github.com/warmlog/warmlog/internal/store/keyindex"
)

// IndexFile is an index file in memory. It is the reference for package keyindex: keys are added one by one, as
// RocketMQ does (IndexFile.putKey).
type IndexFile struct {
	Layout keyindex.Layout
	Header keyindex.Header
	Image  []byte

	path  string
	dirty bool
}

// NewIndexFile returns a file without keys. prev is the header of the file before, nil for the first one: its end values
// are the begin and end of the new file until the first key.
func NewIndexFile(l keyindex.Layout, prev *keyindex.Header) *IndexFile {
	f := &IndexFile{Layout: l, Image: make([]byte, l.Size())}
	if prev != nil {
		f.Header = keyindex.Header{BeginTimestamp: prev.EndTimestamp, EndTimestamp: prev.EndTimestamp, BeginOffset: prev.EndOffset, EndOffset: prev.EndOffset}
	}
	f.Header.Append(f.Image[:0])
	return f
}

// Add adds a key, given its hash and the physical offset and store time of its record. It returns false if the file is
// full.
func (f *IndexFile) Add(hash int32, offset, store int64) bool {
	h, n := &f.Header, max(f.Header.Count, 1)
	if n >= f.Layout.Entries {
		return false
	}
	slot := f.Image[f.Layout.SlotAt(hash%f.Layout.Slots):]
	e := keyindex.Entry{Hash: hash, Offset: offset, Seconds: keyindex.Seconds(h.BeginTimestamp, store), Prev: int32(binary.BigEndian.Uint32(slot))}
	e.Append(f.Image[:f.Layout.EntryAt(n)])
	binary.BigEndian.PutUint32(slot, uint32(n))
	if n == 1 {
		h.BeginOffset, h.BeginTimestamp = offset, store
	}
	if e.Prev == 0 {
		h.SlotsUsed++
	}
	h.Count, h.EndOffset, h.EndTimestamp = n+1, offset, store
	h.Append(f.Image[:0])
	f.dirty = true
	return true
}

func (f *IndexFile) flush() error {
	if !f.dirty {
		return nil
	}
	f.dirty = false
	if err := os.MkdirAll(filepath.Dir(f.path), 0o755); err != nil {
		return err
	}
	// In place: a reader may have the file open.
	w, err := os.OpenFile(f.path, os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer w.Close()
	_, err = w.WriteAt(f.Image, 0)
	return err
}
