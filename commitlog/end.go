package commitlog

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/warmlog/warmlog/message"
)

// The caller tells an appender where the log ends. If that offset is too low, appends overwrite records. If it is too
// high, they follow a gap, at which each scan stops. So the offset is compared with the files.
//
// A store is exempt. Its recovery has just read the same bytes, and it knows which of them are corrupt.

const findEndAdvice = "scan from Log.Min to Log.Limit, with Scanner.Resync after corruption, and use Scanner.Offset"

// claimEnd makes an appender the writer of the log, if no other one is, and the log ends at a physical offset.
func (l *Log) claimEnd(a *Appender, end int64) error {
	if err := l.checkEnd(end); err != nil {
		return err
	}
	former := l.appender.Load()
	isOpen := former != nil && former.Failed() == nil
	if isOpen || !l.appender.CompareAndSwap(former, a) {
		return fmt.Errorf("%s: the log has an appender already: use that one, or close it first", l.dir)
	}
	// A killed process leaves the segment that it has prepared. RemoveFirst would take that for the one in use.
	l.Drop(end + 1)
	return nil
}

// checkEnd returns an error unless appends can continue at a physical offset. A torn write or an incomplete batch may
// follow it, because no reader has seen those.
func (l *Log) checkEnd(end int64) error {
	for _, segment := range slices.Backward(l.Segments()) {
		if segment.End() <= end {
			break
		}
		_, whole, err := l.walk(max(end, segment.Base), segment.End())
		if err != nil {
			return err
		}
		if whole > 0 {
			return fmt.Errorf("%w: appends at physical offset %d of %s would overwrite the records up to %d: %s; "+
				"Appender.Truncate can then remove records", ErrDiscontinuous, end, l.dir, whole, findEndAdvice)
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
	if off < 0 || off%l.SegmentSize() != 0 {
		return false
	}
	if len(l.Segments()) == 0 {
		return true
	}
	return off >= l.Min() && off <= l.Limit() && l.LastStarted() == nil
}

// checkTruncation returns an error if a truncation would cut a record in two, or leave a gap.
func (a *Appender) checkTruncation(off int64) error {
	removesAll := off >= 0 && off <= a.log.Min()
	if a.isOfStore || removesAll || off == a.End() {
		return nil
	}
	if off < a.End() {
		if ok, err := a.log.isBoundary(off); ok || err != nil {
			return err
		}
	}
	return fmt.Errorf("%w: no record of %s ends at physical offset %d: truncate at the Record.Offset or Scanner.Pos "+
		"of the first record to remove", ErrDiscontinuous, a.log.dir, off)
}

// isBoundary reports whether the log begins at a physical offset, or a record or blank ends there.
func (l *Log) isBoundary(off int64) (bool, error) {
	segment := l.Segment(off - 1)
	if segment == nil {
		return off == l.Min(), nil
	}
	// Read from the beginning of the segment: bytes within a body can look like a record.
	reached, _, err := l.walk(segment.Base, off)
	if err != nil || reached >= off {
		return reached == off, err
	}
	// A corrupt record may end there. Unlike a gap, it has its topic or its properties in its last bytes.
	from := max(reached, off-message.MinSize)
	last, err := l.read(nil, from, off-from, l.Limit, plain)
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
