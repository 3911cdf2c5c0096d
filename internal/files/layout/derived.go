package layout

import (
	"encoding/binary"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/warmlog/warmlog/internal/base/fsutil"
)

// Derived describes the queue and index files in the state file, so that Open notices a loss that the remaining files
// do not show. It is zero in a state file without these fields.
type Derived struct {
	QueueFileSize int64 // bytes
	// FirstKey and LastKey are the physical offsets of the first and the last record with keys in the index. Without
	// keys, FirstKey is math.MaxInt64.
	FirstKey, LastKey int64
	// CorruptFrom is the physical offset from which on the next Open must rebuild the index, or math.MaxInt64.
	CorruptFrom int64
	Keyless     Keyless
}

// The positions of Derived and its hash in a slot of the state file.
const (
	derivedAt     = 96
	keylessAt     = 128
	derivedHashAt = keylessAt + keylessSize
)

// put adds the description to an encoded slot.
func (d Derived) put(slot []byte) {
	if d == (Derived{}) {
		return
	}
	b := slot[:derivedAt]
	for _, v := range []int64{d.QueueFileSize, d.FirstKey, d.LastKey, d.CorruptFrom} {
		b = binary.BigEndian.AppendUint64(b, uint64(v))
	}
	appendHash(d.Keyless.appendTo(b))
}

func decodeDerived(slot []byte) Derived {
	if fields(slot, magicOf(slot), derivedHashAt) == nil {
		return Derived{}
	}
	at := func(i int) int64 { return int64(binary.BigEndian.Uint64(slot[derivedAt+8*i:])) }
	state, _ := decodeState(slot)
	return Derived{at(0), at(1), at(2), at(3), decodeKeyless(slot[keylessAt:], state.Indexed)}
}

// RecordedQueueFileSize returns the size of the queue files that the last checkpoint of a store has recorded, or 0 if
// it is not known.
func RecordedQueueFileSize(s Store) int64 {
	f, err := readStateFile(s.State())
	if err != nil {
		return 0
	}
	if last, err := ReadCheckpoint(s.Checkpoint()); err == nil && last.Digest() != f.last.Checkpoint {
		return 0 // a RocketMQ broker may have created the files since
	}
	return f.derived.QueueFileSize
}

// MoveAside frees the path of a derived file or directory if something of another type has it, also a dangling link.
// That gets the suffix ".aside". The type of a regular file is 0.
func MoveAside(path string, wanted fs.FileMode) error {
	if info, err := os.Stat(path); err == nil && info.Mode().Type() == wanted {
		return nil
	}
	if info, err := os.Lstat(path); err != nil || info.Mode().Type() == wanted {
		return nil // the next write reports an error
	}
	to, err := fsutil.FreeName(filepath.Dir(path), filepath.Base(path)+".aside")
	if err != nil {
		return err
	}
	return os.Rename(path, to)
}
