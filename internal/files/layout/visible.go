package layout

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"

	"golang.org/x/sys/unix"
)

// syncedAt is the position of the synced offset in the third sector of the state file.
const (
	syncedAt    = 32
	syncedMagic = "warmsyn1"
)

func encodeOffset(magic string, off int64) []byte {
	return appendHash(binary.BigEndian.AppendUint64([]byte(magic), uint64(off)))
}

// SetSynced tells read-only stores the physical offset up to which a Flushed store has synced its log, or math.MaxInt64
// for a Written one. It waits neither for the disk nor for an Update. The calls must not overlap. Before the
// first Update of a new file, they do nothing.
//
// The first call locks the file until it is closed. The offset counts only while that lock is held: it is never synced,
// and other engines do not update it.
func (f *StateFile) SetSynced(off int64) error {
	if !f.locked && f.isEmpty() {
		return nil
	}
	if _, err := f.file.WriteAt(encodeOffset(syncedMagic, off), 2*sector+syncedAt); err != nil {
		return fmt.Errorf("write state: %w", err)
	}
	if f.locked {
		return nil
	}
	_, set := lockCommands()
	if err := unix.FcntlFlock(f.file.Fd(), set, firstByte()); err != nil {
		return fmt.Errorf("lock %s: %w", f.file.Name(), err)
	}
	f.locked = true
	return nil
}

func (f *StateFile) isEmpty() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.seq == 0
}

// maxVisibleReads is the number of attempts of ReadVisible. A read that overlaps a write can return a mixture.
const maxVisibleReads = 8

// ReadVisible returns the physical offset above which the writer of a store hides records, or math.MaxInt64. The writer
// lowers it before it writes such records, so the caller reads it after them.
//
// The limit of replication outlasts its writer, unless a RocketMQ broker has written to the store since. A missing or
// corrupt state file hides nothing.
func ReadVisible(s Store) (int64, error) {
	file, err := os.Open(s.State())
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return math.MaxInt64, nil
	}
	if err != nil {
		return 0, err
	}
	defer file.Close()
	for range maxVisibleReads {
		off, valid, err := readVisible(s, file)
		if valid || err != nil {
			return off, err
		}
	}
	return math.MaxInt64, nil
}

func readVisible(s Store, file *os.File) (off int64, valid bool, err error) {
	// The lock first: a writer sets its synced offset before it takes that.
	get, _ := lockCommands()
	lock := firstByte()
	live := unix.FcntlFlock(file.Fd(), get, lock) == nil && lock.Type != unix.F_UNLCK
	b := make([]byte, 3*sector)
	if _, err := file.ReadAt(b, 0); err != nil && !errors.Is(err, io.EOF) {
		return 0, false, err
	}
	limit, valid := decodeOffset(b[2*sector:], watermarkMagic)
	if !valid {
		return 0, false, nil
	}
	state, seq := decodeState(b[:sector])
	if other, newer := decodeState(b[sector:]); newer > seq {
		state = other
	}
	limit = max(limit, state.Dispatched) // a power cut can undo an increase of the limit
	if live {
		synced, valid := decodeOffset(b[2*sector+syncedAt:], syncedMagic)
		return min(limit, synced), valid, nil
	}
	if limit == math.MaxInt64 {
		return limit, true, nil
	}
	if last, err := ReadCheckpoint(s.Checkpoint()); err != nil || last.Digest() != state.Checkpoint {
		return math.MaxInt64, true, nil
	}
	return limit, true, nil
}
