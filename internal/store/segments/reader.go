package segments

import (
	"context"
	"errors"
	"math"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/corrupt"
	"github.com/warmlog/warmlog/message"
)

// Reader reads the records of a log in physical order, and continues after corruption.
type Reader struct {
	Log *commitlog.Log
	// Corrupt receives the places of corruption as suspects.
	Corrupt *corrupt.List
	// DropBehind leaves no new pages in the page cache.
	DropBehind bool
	// AwaitRepair is called at corruption, unless it is nil. It reports whether to read the bytes once more.
	AwaitRepair func(ctx context.Context, off int64) (again bool, err error)
}

// RecordFunc receives a valid record and its physical offset. An error ends the read.
type RecordFunc func(v *message.View, pos int64) error

// CorruptionFunc receives a corrupt range between two physical offsets. An error ends the read.
type CorruptionFunc func(corruption *message.CorruptionError, from, to int64) error

// Read calls each for the valid records between two physical offsets, and corrupt for the corrupt ranges between them.
// corrupt may be nil. A record or blank must begin at from.
func (r Reader) Read(ctx context.Context, from, to int64, each RecordFunc, corrupt CorruptionFunc) error {
	return r.ReadWith(ctx, r.Log.Scan(from, to, true), to, each, corrupt)
}

// ReadWith is like Read, but reads with a given scanner, which it closes.
func (r Reader) ReadWith(
	ctx context.Context, scan *commitlog.Scanner, to int64, each RecordFunc, corrupt CorruptionFunc,
) error {
	defer scan.Close()
	if r.DropBehind {
		scan.DropBehind(math.MaxInt64)
	}
	for awaited := int64(-1); ; {
		for scan.Next() {
			if err := each(scan.View(), scan.Pos()); err != nil {
				return err
			}
			if err := ctx.Err(); err != nil { // each time: a paced scan of large records is slow
				return err
			}
		}
		if scan.Err() == nil {
			return ctx.Err()
		}
		if scan.SkipDeleted() {
			continue
		}
		var corruption *message.CorruptionError
		if !errors.As(scan.Err(), &corruption) {
			return scan.Err()
		}
		from := scan.Offset()
		if r.AwaitRepair != nil && from != awaited {
			awaited = from
			again, err := r.AwaitRepair(ctx, from)
			if err != nil {
				return err
			}
			if again {
				scan.Close() // drops the bytes that it has read
				continue
			}
		}
		r.skipCorruption(scan, to)
		if corrupt == nil {
			continue
		}
		if err := corrupt(corruption, from, scan.Offset()); err != nil {
			return err
		}
	}
}

// skipCorruption moves a scan to the next valid record of its segment, or else to the next segment. to is its end.
func (r Reader) skipCorruption(scan *commitlog.Scanner, to int64) {
	at := scan.Offset()
	r.Corrupt.Suspect(at)
	if scan.Resync(nil) {
		return
	}
	if seg := r.Log.Segment(at); seg != nil {
		to = min(to, seg.Base+r.Log.SegmentSize())
	}
	scan.Skip(to)
}
