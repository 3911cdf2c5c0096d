package commitlog

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/warmlog/warmlog/message"
)

// makeRoomLocked does everything that can fail for lack of space: it reserves disk space for the records in
// the current segment and, if they do not fit, in the next one. mapped is set if they will be copied into
// mappings.
func (a *Appender) makeRoomLocked(records []Record, mapped bool) error {
	left := a.leftLocked()
	here, total := int64(0), int64(0)
	for i := range records {
		total += int64(len(records[i].Data))
		if total+message.BlankSize > a.log.SegmentSize() {
			return fmt.Errorf("%w: %d bytes in %d records, segments of %d", ErrTooLarge, total, i+1, a.log.SegmentSize())
		}
		if total+message.BlankSize <= left {
			here = total
		}
	}
	if a.Headroom.Load() > 0 && total > 0 && !records[0].UsesHeadroom {
		if err := a.roomLocked(total); err != nil {
			return err
		}
	}
	return a.reserveLocked(here, total-here, mapped)
}

// reserveLocked reserves space for bytes of records in the current segment and in the next one, each with a blank.
func (a *Appender) reserveLocked(here, next int64, mapped bool) error {
	if a.leftLocked() > 0 { // there is at least the blank that ends the segment
		if err := a.readyLocked(a.mu.cur, a.mu.pos-a.mu.cur.Base+here+message.BlankSize, mapped); err != nil {
			return err
		}
	}
	if next == 0 {
		return nil
	}
	w, err := a.prepared.segment(a.nextBaseLocked(), next+message.BlankSize)
	if err != nil {
		return err
	}
	return a.readyLocked(w, next+message.BlankSize, mapped)
}

// readyLocked prepares the first n bytes of a segment for writes, or for stores into the mapping.
func (a *Appender) readyLocked(w *segmentWriter, n int64, mapped bool) error {
	if mapped {
		return a.prepared.ready(w, w.Base+min(n, w.Size))
	}
	return w.reserve(n)
}

// Room reserves disk space for n bytes of records, as [Appender.Append] does, and returns the error of that. If n is
// larger than a segment, it reserves a full one.
func (a *Appender) Room(n int64) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := a.Failed(); err != nil {
		return err
	}
	return a.roomLocked(n)
}

func (a *Appender) roomLocked(n int64) error {
	if n = min(n+a.Headroom.Load(), a.log.SegmentSize()-message.BlankSize); n+message.BlankSize <= a.leftLocked() {
		return a.reserveLocked(n, 0, false)
	}
	return a.reserveLocked(a.leftLocked(), n, false)
}

// failDisk latches an error if it means that the disk or its file system is out of service.
func (a *Appender) failDisk(err error) error {
	if errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.EIO) {
		return a.fail(err)
	}
	return err
}
