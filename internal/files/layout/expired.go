package layout

import (
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"os"
)

// The file warmlog/expired has the physical offset below which retention may have deleted the log. Without it, a
// snapshot cannot tell retention from a lost first segment, and would drop the only copy of that segment.
//
//	0   8  "warmexp1"
//	8   8  physical offset
//	16  8  xxhash64 of the bytes before; all integers are big endian
//	24  8  physical offset after the last record below it; optional
//	32  8  xxhash64 of the bytes before
//
// A missing file means that the offset is unknown, as in a store that RocketMQ writes.
const (
	expiredMagic = "warmexp1"
	expiredSize  = 24
)

// Expired returns the path of the file that [RecordExpired] writes.
func (s Store) Expired() string { return s.in("warmlog/expired") }

// ForgetExpired is called before retention deletes a segment, because an outdated offset would report a loss. Unlike a
// write, it needs no disk space. RecordExpired or the next Open creates the file again.
func ForgetExpired(s Store) { _ = os.Remove(s.Expired()) }

// RecordExpired records that retention has deleted the log below a physical offset. If that fails, the offset is
// unknown.
func RecordExpired(s Store, below int64) { RecordExpiredRecords(s, below, below) }

// RecordExpiredRecords is RecordExpired with the physical offset at which the deleted records end.
func RecordExpiredRecords(s Store, below, recordsEnd int64) {
	if writeExpired(s.Expired(), below, recordsEnd) != nil {
		ForgetExpired(s)
	}
}

// ExpiredRecordsEnd returns the physical offset from which on no record was deleted of a log that begins at logMin. It
// returns logMin if that is not known.
func ExpiredRecordsEnd(s Store, logMin int64) int64 {
	f, err := os.Open(s.Expired())
	if err != nil {
		return logMin
	}
	defer f.Close()
	const hashAt = expiredSize + 8
	b := make([]byte, hashAt+8)
	if _, err := io.ReadFull(f, b); err != nil || fields(b, expiredMagic, hashAt) == nil || writtenByOther(s) {
		return logMin
	}
	if below, _ := decodeOffset(b, expiredMagic); below != logMin {
		return logMin
	}
	return int64(binary.BigEndian.Uint64(b[expiredSize:]))
}

func writeExpired(path string, below, recordsEnd int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(appendHash(binary.BigEndian.AppendUint64(encodeOffset(expiredMagic, below), uint64(recordsEnd))))
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// BeginExpired records the beginning of the log, unless the store has an offset already.
func BeginExpired(s Store, logMin int64) {
	if info, err := os.Stat(s.Expired()); err != nil || info.Size() == 0 {
		RecordExpired(s, logMin)
	}
}

// ReadExpired returns the offset of [RecordExpired]. known is false if the last writer has not recorded it. A corrupt
// file counts as the offset 0, so that no missing segment passes for expired.
func ReadExpired(s Store) (below int64, known bool, err error) {
	f, err := os.Open(s.Expired())
	if errors.Is(err, fs.ErrNotExist) {
		return 0, false, nil
	}
	if err != nil {
		return 0, false, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, expiredSize))
	if err != nil || len(b) == 0 || writtenByOther(s) {
		return 0, false, err
	}
	below, _ = decodeOffset(b, expiredMagic)
	return below, true, nil
}
