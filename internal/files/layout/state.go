package layout

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/cespare/xxhash/v2"
	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/kinds"
	"github.com/warmlog/warmlog/message"
)

// ErrState is the corruption of a state file without a valid slot.
var ErrState = kinds.New("bad-state", "no copy of the state matches its checksum")

// Mode is the way in which a run of the store writes its log.
type Mode uint8

const (
	// Written: records are copied into a mapping and synced in the background.
	Written Mode = iota
	// Flushed: records are written and synced before readers see them.
	Flushed
)

// State is persisted in addition to RocketMQ's checkpoint. All offsets are physical.
type State struct {
	Durable    int64 // the log is on disk up to here: corruption below is no torn write
	Dispatched int64 // the queue entries of all records below are on disk
	Indexed    int64 // the index entries of all records below are on disk
	// Truncating is set while log and queues are truncated to TruncateTo. The next start completes it.
	Truncating bool
	TruncateTo int64
	// StartingOver is set while all data of the store is deleted. The next start completes it.
	StartingOver bool
	// SyncFailed is set after a failed sync of the log: the kernel may keep pages as clean that are not on disk.
	SyncFailed bool
	// Adopting is set from the first start after another engine wrote to the store until a checkpoint: the queue
	// files may have entries past the end of the log, or be unsynced.
	Adopting bool
	Mode     Mode // of the run that wrote the state
	Keyless  bool // the index has no file, because no record has a key
	// Checkpoint is the digest of the checkpoint that this store wrote last. If the file has another one, a
	// RocketMQ broker has written to the store since, and the state is invalid.
	Checkpoint uint64
	Fall       TimeFall
	// Archived is set if the log may have an archive. The store then has format 3 at least.
	Archived bool
	// HasTables is set if the log may have tables. The store then has format 4.
	HasTables bool
	// Inherited is the last value of Durable in a state without the part "warmold1", or 0. Retention deletes less of
	// the log below it, because an upgrade must delete nothing: see spared.go in package retention.
	Inherited int64
}

// TimeFall describes where store times decreased last, because the clock was set back.
type TimeFall struct {
	Highest int64 // store time before the decrease, ms since 1970
	Back    int64 // the largest difference between a store time and an earlier one, ms
	Pos     int64 // physical offset from which on store times increase
}

// The file has sectors of 512 bytes. The first two hold the state and are written in turn, so that a torn write
// corrupts the older one at most. They are overwritten in place, which succeeds on a full disk.
//
//	0   8  "warmlog2"
//	8   8  sequence number: the sector with the higher one counts
//	16  8  durable
//	24  8  dispatched
//	32  8  indexed
//	40  8  truncate to
//	48  8  digest of the checkpoint
//	56  1  mode
//	57  1  flags: 1 truncating, 2 sync failed, 4 keyless, 8 starting over, 16 adopting, 32 archived (format 4)
//	58  6  0
//	64  8  highest store time before a decrease
//	72  8  largest decrease of store times
//	80  8  physical offset from which on store times increase
//	88  8  xxhash64 of the bytes before
//	96  288 the fields of [Derived] in their order, or zeros
//	384 8  xxhash64 of all bytes before
//	392 8  "warmold1", or zeros from here on
//	400 8  inherited
//	408 8  xxhash64 of the 16 bytes before
//
// The third sector holds what changes with each message: the limit that replication sets for the high watermark, and
// for read-only stores the offset of [StateFile.SetSynced].
//
//	0   8  "warmsee1"
//	8   8  physical offset
//	16  8  xxhash64 of the bytes before
//	32  8  "warmsyn1"
//	40  8  physical offset
//	48  8  xxhash64 of the 16 bytes before
//
// All integers are big endian. The digit in "warmlog2" is the format of the whole store. A release that stores anything
// which earlier ones would misread raises it in both slots first, so that they refuse the store. Format 3 has the same
// fields. It keeps releases without archives from deleting segments before their upload. Format 4 keeps releases
// without tables from deleting their values.
const (
	sector         = 512
	stateMagic     = "warmlog2"
	archivedMagic  = "warmlog3"
	tablesMagic    = "warmlog4"
	watermarkMagic = "warmsee1"
	inheritedMagic = "warmold1"
	inheritedAt    = derivedHashAt + 8
)

func appendHash(b []byte) []byte { return binary.BigEndian.AppendUint64(b, xxhash.Sum64(b)) }

// fields returns the bytes between a magic number and the hash at offset n, or nil if either is wrong.
func fields(b []byte, magic string, n int) []byte {
	if string(b[:8]) != magic || binary.BigEndian.Uint64(b[n:]) != xxhash.Sum64(b[:n]) {
		return nil
	}
	return b[8:n]
}

// flags returns the fields that are stored as bits, from the lowest one on.
func (s *State) flags() []*bool {
	all := []*bool{&s.Truncating, &s.SyncFailed, &s.Keyless, &s.StartingOver, &s.Adopting}
	if s.HasTables { // the format no longer tells
		all = append(all, &s.Archived)
	}
	return all
}

func (s State) encode(seq uint64) []byte {
	be := binary.BigEndian
	b := append(make([]byte, 0, sector), stateMagic...)
	if s.HasTables {
		copy(b, tablesMagic)
	} else if s.Archived {
		copy(b, archivedMagic)
	}
	b = be.AppendUint64(b, seq)
	for _, v := range []int64{s.Durable, s.Dispatched, s.Indexed, s.TruncateTo, int64(s.Checkpoint)} {
		b = be.AppendUint64(b, uint64(v))
	}
	flags := byte(0)
	for i, on := range s.flags() {
		if *on {
			flags |= 1 << i
		}
	}
	b = append(b, byte(s.Mode), flags, 0, 0, 0, 0, 0, 0)
	for _, v := range []int64{s.Fall.Highest, s.Fall.Back, s.Fall.Pos} {
		b = be.AppendUint64(b, uint64(v))
	}
	b = appendHash(b)[:sector]
	copy(b[inheritedAt:], encodeOffset(inheritedMagic, s.Inherited))
	return b
}

// magicOf returns the magic number that a slot must have, unless it has format 1.
func magicOf(slot []byte) string {
	for _, magic := range [...]string{tablesMagic, archivedMagic} {
		if bytes.HasPrefix(slot, []byte(magic)) {
			return magic
		}
	}
	return stateMagic
}

// decodeState returns a state and its sequence number, which is 0 if the sector is not valid.
func decodeState(b []byte) (s State, seq uint64) {
	f := fields(b, magicOf(b), 88)
	if f == nil {
		return s, 0
	}
	at := func(i int) int64 { return int64(binary.BigEndian.Uint64(f[i:])) }
	s = State{Durable: at(8), Dispatched: at(16), Indexed: at(24), TruncateTo: at(32), Checkpoint: uint64(at(40)),
		Mode: Mode(f[48]), Fall: TimeFall{at(56), at(64), at(72)}, Archived: magicOf(b) == archivedMagic,
		HasTables: magicOf(b) == tablesMagic}
	for i, on := range s.flags() {
		*on = f[49]&(1<<i) != 0
	}
	s.Inherited = s.Durable
	if off, ok := decodeOffset(b[inheritedAt:], inheritedMagic); ok {
		s.Inherited = off
	}
	if s.Durable < 0 || s.Dispatched < 0 || s.Indexed < 0 || s.TruncateTo < 0 {
		return s, 0
	}
	return s, uint64(at(0))
}

// decodeSlot is decodeState for all formats.
func decodeSlot(b []byte) (s State, seq uint64, format1 bool) {
	if s, seq = decodeFormat1(b); seq > 0 {
		return s, seq, true
	}
	s, seq = decodeState(b)
	return s, seq, false
}

func encodeWatermark(off int64) []byte {
	b := make([]byte, sector)
	copy(b, encodeOffset(watermarkMagic, off))
	return b
}

// decodeWatermark returns math.MaxInt64 if no watermark was ever written, and 0 if it is corrupt.
func decodeWatermark(b []byte) int64 {
	if len(bytes.TrimLeft(b, "\x00")) == 0 {
		return math.MaxInt64
	}
	off, _ := decodeOffset(b, watermarkMagic)
	return off
}

// decodeOffset returns the physical offset between a magic number and its hash, or 0 and false.
func decodeOffset(b []byte, magic string) (off int64, ok bool) {
	const hashAt = 16
	if len(b) < hashAt+8 {
		return 0, false
	}
	f := fields(b, magic, hashAt)
	if f == nil {
		return 0, false
	}
	off = int64(binary.BigEndian.Uint64(f))
	return max(off, 0), off >= 0
}

// StateFile is the open state file of a store that is written. All methods may be called concurrently.
type StateFile struct {
	file    *os.File
	format1 bool // the state that was read had that format
	locked  bool // see SetSynced, which alone uses it

	mu      sync.Mutex // guards the next four fields
	seq     uint64
	last    State
	derived Derived
	unsure  bool // a write failed: the file may have another state than last

	// watermarkMu is taken after mu. A slave sets the watermark for each message, and must not wait for the sync of an
	// Update.
	watermarkMu sync.Mutex
	watermark   int64 // guarded by watermarkMu
}

// OpenState opens or creates the state file. known is false if there was none. If the file is corrupt, OpenState
// returns an empty state and an [ErrState]. It migrates format 1, and refuses a later format with a [NewerError].
func OpenState(path string) (f *StateFile, known bool, err error) {
	if err := fsutil.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		return nil, false, err
	}
	file, err := fsutil.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o640)
	if err != nil {
		return nil, false, err
	}
	f = &StateFile{file: file}
	err = f.read()
	if err == nil && f.format1 {
		err = f.migrate()
	}
	switch {
	case errors.Is(err, io.EOF):
		return f, false, nil
	case errors.Is(err, ErrState):
		return f, false, err
	case err != nil:
		file.Close()
		return nil, false, err
	}
	removeFormat1(filepath.Dir(path))
	return f, true, nil
}

// ReadState reads a state file. The error of a missing file is fs.ErrNotExist.
func ReadState(path string) (State, error) {
	f, err := readStateFile(path)
	return f.last, err
}

// readStateFile returns the content of a state file, which is empty after an error. The file is closed.
func readStateFile(path string) (*StateFile, error) {
	file, err := os.Open(path)
	if err != nil {
		return &StateFile{}, err
	}
	defer file.Close()
	f := &StateFile{file: file}
	if err := f.read(); err != nil {
		return &StateFile{}, err
	}
	return f, nil
}

// read reads the newest valid state and the watermark. The error of an empty file is io.EOF.
func (f *StateFile) read() error {
	b := make([]byte, 3*sector)
	n, err := f.file.ReadAt(b, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	f.watermark = decodeWatermark(b[2*sector : min(len(b), 2*sector+syncedAt)])
	if n == 0 {
		return io.EOF
	}
	slots := [2][]byte{b[:sector], b[sector : 2*sector]}
	if err := checkSlots(f.file.Name(), slots); err != nil {
		return err
	}
	for _, slot := range slots {
		if s, seq, format1 := decodeSlot(slot); seq > f.seq {
			f.last, f.derived, f.seq, f.format1 = s, decodeDerived(slot), seq, format1
		}
	}
	if f.seq == 0 {
		return &message.CorruptionError{File: f.file.Name(), Err: ErrState}
	}
	if f.format1 {
		return f.readFormat1()
	}
	return nil
}

// Last returns the state that was read or written last.
func (f *StateFile) Last() State {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.last
}

// Derived returns the description of the derived files that was read or written last.
func (f *StateFile) Derived() Derived {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.derived
}

// Update changes the state. It is on disk when Update returns.
func (f *StateFile) Update(change func(*State)) error {
	return f.UpdateAll(func(st *State, _ *Derived) { change(st) })
}

// UpdateAll is Update for the state and the description of the derived files.
func (f *StateFile) UpdateAll(change func(*State, *Derived)) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	next, before := f.last, f.derived
	if change(&next, &f.derived); next == f.last && f.derived == before && f.seq > 0 && !f.unsure {
		return nil
	}
	err := f.write(next)
	if err != nil {
		f.derived = before
	}
	return err
}

// SetArchived sets [State.Archived].
func (f *StateFile) SetArchived() error { return f.raiseFormat(func(st *State) { st.Archived = true }) }

// SetHasTables sets [State.HasTables].
func (f *StateFile) SetHasTables() error {
	return f.raiseFormat(func(st *State) { st.HasTables = true })
}

// raiseFormat changes both slots, so that the format outlasts the corruption of either.
func (f *StateFile) raiseFormat(change func(*State)) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	next := f.last
	if change(&next); next == f.last {
		return nil
	}
	if err := f.write(next); err != nil {
		return err
	}
	return f.write(next)
}

// write writes a state to the older slot, and syncs it. The caller holds mu, or is OpenState.
func (f *StateFile) write(next State) error {
	f.unsure = true
	if err := f.writeSlot(next); err != nil {
		return fmt.Errorf("write state: %w", err)
	}
	if err := f.file.Sync(); err != nil {
		return fmt.Errorf("write state: %w", err)
	}
	f.seq, f.last, f.unsure = f.seq+1, next, false
	return nil
}

// writeSlot is write without the sync.
func (f *StateFile) writeSlot(next State) error {
	b, at := next.encode(f.seq+1), int64(f.seq+1)%2*sector
	f.derived.put(b)
	if f.seq == 0 { // write the whole file: later writes need no more space, however small the blocks of the disk are
		f.watermarkMu.Lock()
		defer f.watermarkMu.Unlock()
		b, at = slices.Concat(make([]byte, at), b, encodeWatermark(f.watermark)), 0
	}
	_, err := f.file.WriteAt(b, at)
	return err
}

// Watermark returns the physical offset below which a follower's readers see the log: math.MaxInt64 if it was never
// set, or 0 if it is corrupt.
func (f *StateFile) Watermark() int64 {
	f.watermarkMu.Lock()
	defer f.watermarkMu.Unlock()
	return f.watermark
}

// SetWatermark sets the physical offset below which readers see the log. The value survives a crash of the process. A
// power cut can undo an increase, but no decrease: readers must not see what is appended after that.
func (f *StateFile) SetWatermark(off int64) error {
	f.watermarkMu.Lock()
	defer f.watermarkMu.Unlock()
	if off == f.watermark {
		return nil
	}
	_, err := f.file.WriteAt(encodeOffset(watermarkMagic, off), 2*sector)
	if err == nil && off < f.watermark {
		err = errors.Join(f.file.Sync(), fsutil.SyncDir(filepath.Dir(f.file.Name())))
	}
	if err != nil {
		return fmt.Errorf("write state: %w", err)
	}
	f.watermark = off
	return nil
}

// Close releases the lock of [StateFile.SetSynced], and closes the file.
func (f *StateFile) Close() error { return unlockAndClose(f.file) }
