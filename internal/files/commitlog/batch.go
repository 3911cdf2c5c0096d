package commitlog

import (
	"errors"
	"fmt"

	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/message"
)

// checkRecords returns an error if the queue of a record was removed or ends at an unexpected offset, or a record
// cannot take the mark of its batch. The caller holds the appender's lock.
func checkRecords(records []Record) error {
	for i := range records {
		r := &records[i]
		if r.Queue != nil && *r.Queue == generation.Removed {
			return generation.ErrRemoved
		}
		if r.Expected != nil && r.Expected.End != *r.Queue {
			r.Expected.Actual = *r.Queue
			return generation.ErrUnexpected
		}
		if r.Continues && i < len(records)-1 && !framing.CanContinueBatch(r.Data) {
			return fmt.Errorf("%w: the prepared transaction offset of message %d of the batch has more than 55 bits",
				message.ErrInvalid, i)
		}
	}
	return nil
}

// Whole returns the physical offset up to which the written log has whole batches. It is below [Appender.Written] while
// [Appender.AppendRaw] has received only a part of the last batch.
func (a *Appender) Whole() int64 {
	if written := a.Written(); written > a.watermark.rawEnd.Load() {
		return written // Append moves it by whole batches
	}
	return a.watermark.rawWhole.Load()
}

// wholeAfter returns the end of the last whole batch after checked records and blanks were added at a physical offset.
// whole is that end before them.
func wholeAfter(whole, off int64, b []byte) int64 {
	for len(b) > 0 {
		size, magic := framing.Size(b)
		closes := whole == off // a blank belongs to an open batch before it
		if magic != framing.MagicBlank {
			v := message.ViewOf(b[:size])
			closes = !v.BatchContinues()
		}
		off += int64(size)
		if closes {
			whole = off
		}
		b = b[min(int(size), len(b)):] // a long blank is given by its head
	}
	return whole
}

// BatchStart returns the beginning of the batch that a physical offset lies within, or the offset itself if it lies
// between two batches. A record or blank must end there. BatchStart reads up to two segments.
func (l *Log) BatchStart(off int64) (int64, error) {
	lowest := l.Min()
	if visible := l.Max(); visible <= off {
		lowest = max(lowest, visible)
	}
	// Read from the beginning of a segment: bytes within a body can look like a record.
	for end := off; end > lowest; {
		from := max(lowest, (end-1)/l.SegmentSize()*l.SegmentSize())
		whole, err := l.lastWholeEnd(from, end)
		if err != nil || whole > from {
			return whole, err
		}
		end = from
	}
	return min(lowest, off), nil
}

// lastWholeEnd returns the end of the last whole batch between two physical offsets of one segment, or the first of
// them. Corruption ends a batch, because it may hide its last record.
func (l *Log) lastWholeEnd(from, to int64) (int64, error) {
	scan := l.Scan(from, to, false)
	defer scan.Close()
	for whole := from; ; whole = scan.Offset() {
		whole, _ = scan.skipBatches(whole)
		switch {
		case scan.Err() == nil:
			return whole, nil
		case !errors.Is(scan.Err(), message.ErrCorrupt):
			return 0, scan.Err()
		case !scan.Resync(nil) || scan.Offset() > to:
			return to, nil
		}
	}
}

// skipBatches reads the records and blanks that end within the scanner's range. It returns the end of the last whole
// batch, which was whole before, and the end of the last record or blank.
func (s *Scanner) skipBatches(whole int64) (lastWhole, reached int64) {
	for reached = s.pos; ; reached = s.pos {
		found := s.Next()
		afterBlanks := s.pos
		if found {
			afterBlanks = s.at
		}
		if afterBlanks <= s.to {
			if whole == reached {
				whole = afterBlanks
			}
			reached = afterBlanks
		}
		if !found || s.pos > s.to {
			return whole, reached
		}
		if !s.view.BatchContinues() {
			whole = s.pos
		}
	}
}
