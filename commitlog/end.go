package commitlog

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/message"
)

// The caller tells an appender where the log ends. If that offset is too low, appends overwrite records. If it is too
// high, they follow a gap, at which each scan stops. So the offset is compared with the files.

const findEndAdvice = "scan from Log.Min to Log.Limit, with Scanner.Resync after corruption, and use Scanner.Offset"

// checkEnd returns an error unless appends can continue at a physical offset. A torn write or an incomplete batch may
// follow it, because no reader has seen those.
func (l *Log) checkEnd(end int64) error {
	for _, segment := range slices.Backward(l.inner.Segments()) {
		if segment.End() <= end {
			break
		}
		_, whole, err := l.walk(max(end, segment.Base), segment.End())
		if err != nil {
			return err
		}
		if whole > 0 {
			return fmt.Errorf("%w: appends at physical offset %d of %s would overwrite the records up to %d: %s",
				ErrDiscontinuous, end, l.dir, whole, findEndAdvice)
		}
	}
	if l.mayBeginAt(end) {
		return nil
	}
	if ok, err := l.isBoundary(end); ok || err != nil {
		return err
	}
	return fmt.Errorf("%w: %s does not end at physical offset %d: %s", ErrDiscontinuous, l.dir, end, findEndAdvice)
}

// mayBeginAt reports whether the log has no records, and its first one can be at a physical offset.
func (l *Log) mayBeginAt(off int64) bool {
	if off < 0 || off%cmp.Or(l.SegmentSize(), commitlog.DefaultSegmentSize) != 0 {
		return false
	}
	if len(l.inner.Segments()) == 0 {
		return true
	}
	return off >= l.Min() && off <= l.Limit() && l.inner.LastStarted() == nil
}

// isBoundary reports whether the log begins at a physical offset, or a record or blank ends there.
func (l *Log) isBoundary(off int64) (bool, error) {
	segment := l.inner.Segment(off - 1)
	if segment == nil {
		return off == l.Min(), nil
	}
	// Read from the beginning of the segment: bytes within a body can look like a record.
	reached, _, err := l.walk(segment.Base, off)
	if err != nil || reached >= off {
		return reached == off, err
	}
	// A corrupt record may end there. Unlike a gap, it has its topic or its properties in its last bytes.
	from := max(reached, off-framing.MinSize)
	file, err := os.Open(segment.Path())
	if err != nil {
		return false, err
	}
	defer func() { _ = file.Close() }() // it was only read
	last := make([]byte, off-from)
	_, err = file.ReadAt(last, from-segment.Base)
	return len(bytes.Trim(last, "\x00")) > 0, err
}

// walk reads the valid records and blanks that begin between two physical offsets of one segment, and skips corruption.
// It returns the offset after them, and that after the last record which completes a batch, or 0.
func (l *Log) walk(from, to int64) (reached, whole int64, err error) {
	scan := l.Scan(from, to, true)
	defer scan.Close()
	for {
		for scan.Next() {
			if !scan.View().BatchContinues() {
				whole = scan.Offset()
			}
		}
		reached = scan.Offset()
		if !errors.Is(scan.Err(), message.ErrCorrupt) {
			return reached, whole, scan.Err()
		}
		if !scan.Resync(nil) || scan.Offset() > to {
			return reached, whole, nil
		}
	}
}
