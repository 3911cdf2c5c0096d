package layout

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
)

// The state file of format 1 has the same two slots, with fewer fields:
//
//	0   8  "warmlog1"
//	8   8  sequence number
//	16  8  durable
//	24  8  dispatched, and indexed
//	32  1  mode
//	33  1  1: keyless
//	34  6  0
//	40  8  digest of the checkpoint
//	48  8  xxhash64 of the bytes before
//
// The rest of its state is in files beside the state file. Those with a physical offset have the layout of the
// watermark, with a magic number of their own.
const (
	format1Magic = "warmlog1"

	cutFile    = "cut" // the offset of a truncation that is under way
	cutMagic   = "warmcut\x01"
	shownFile  = "shown" // the high watermark of a follower
	shownMagic = "warmsee\x01"
	endsFile   = "queues" // the ends of the queues, which Open finds in the queue files instead
	tempDir    = "temp"   // unfinished files
)

// decodeFormat1 is decodeState for a slot of format 1.
func decodeFormat1(b []byte) (s State, seq uint64) {
	f := fields(b, format1Magic, 48)
	if f == nil {
		return s, 0
	}
	at := func(i int) int64 { return int64(binary.BigEndian.Uint64(f[i:])) }
	s = State{
		Durable: at(8), Dispatched: at(16), Indexed: at(16), Mode: Mode(f[24]), Keyless: f[25] == 1,
		Checkpoint: uint64(at(32)),
		Adopting:   true, // its queue files can have entries above the dispatched position
	}
	if s.Durable < 0 || s.Dispatched < 0 {
		return s, 0
	}
	return s, uint64(at(0))
}

// readFormat1 adds the truncation and the watermark to a state of format 1.
//
// These files count only beside such a state. A migration can have left them, so beside a later state they
// are outdated.
func (f *StateFile) readFormat1() error {
	dir := filepath.Dir(f.file.Name())
	cut, err := readIfExists(filepath.Join(dir, cutFile))
	if err != nil {
		return err
	}
	// A follower with a corrupt marker keeps its log. Its leader truncates it again.
	f.last.TruncateTo, f.last.Truncating = decodeOffset(cut, cutMagic)

	shown, err := readIfExists(filepath.Join(dir, shownFile))
	if err != nil {
		return err
	}
	f.watermark = math.MaxInt64
	if len(shown) > 0 {
		f.watermark, _ = decodeOffset(shown, shownMagic)
	}
	return nil
}

func readIfExists(path string) ([]byte, error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return b, err
}

// migrate rewrites a state of format 1 in the present format. After a crash at any point, the file has the same state
// in one of the two formats.
func (f *StateFile) migrate() error {
	// The watermark is on disk before a slot that makes it count.
	_, err := f.file.WriteAt(encodeWatermark(f.watermark), 2*sector)
	if err == nil {
		err = f.file.Sync()
	}
	for slot := 0; slot < 2 && err == nil; slot++ {
		err = f.write(f.last)
	}
	if err != nil {
		return fmt.Errorf("migrate the state of format 1: %w", err)
	}
	return nil
}

// removeFormat1 removes the files of format 1 that a migrated store does not need. Its quarantine, "aside", stays.
// Errors are ignored: the files are never read again, and the next start repeats the attempt.
func removeFormat1(dir string) {
	for _, name := range []string{cutFile, shownFile, endsFile, tempDir} {
		_ = os.RemoveAll(filepath.Join(dir, name))
	}
}
