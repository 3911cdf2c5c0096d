package layout

import "encoding/binary"

// Keyless are the largest ranges of the log in which no record with keys begins, as physical offsets. A search skips
// them, so that the first one after Open does not read all of the log around the index files. Unused ranges are empty.
type Keyless [16]struct{ From, To int64 }

// keylessSize is the number of bytes of an encoded Keyless.
const keylessSize = 16 * len(Keyless{})

func (k *Keyless) appendTo(b []byte) []byte {
	for _, r := range k {
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, uint64(r.From)), uint64(r.To))
	}
	return b
}

// decodeKeyless decodes the ranges below the indexed offset of their state. The log above it may not have been on disk,
// and a truncation or repair lowers that offset without a change of the ranges.
func decodeKeyless(b []byte, indexed int64) (k Keyless) {
	for i := range k {
		from, to := int64(binary.BigEndian.Uint64(b[16*i:])), int64(binary.BigEndian.Uint64(b[16*i+8:]))
		if to = min(to, indexed); from >= 0 && from < to {
			k[i].From, k[i].To = from, to
		}
	}
	return k
}

// ReadKeyless returns the ranges that the last checkpoint of a store has recorded. There are none if the state cannot
// be read, or may not describe the log.
func ReadKeyless(s Store) Keyless {
	f, err := readStateFile(s.State())
	if err != nil || f.last.Truncating || f.last.StartingOver {
		return Keyless{}
	}
	if last, err := ReadCheckpoint(s.Checkpoint()); err != nil || last.Digest() != f.last.Checkpoint {
		return Keyless{} // a RocketMQ broker may have changed the log since
	}
	return f.derived.Keyless
}
