package commitlog

import (
	"cmp"
	"fmt"
	"os"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/layout"
)

// The probes find out what the next append would meet, for a store to which no producer sends.

// CheckFiles stops appends if the directory or the last segment is gone, or if their file system has failed. It
// writes nothing. Appends wait for it only after it has found something.
func (a *Appender) CheckFiles() {
	a.mu.Lock()
	last, file := a.lastLocked()
	a.mu.Unlock()
	if a.checkFiles(last, file) == nil {
		return
	}
	// A truncation replaces and deletes segments with the lock held, so only a finding under the lock counts.
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := a.checkFiles(a.lastLocked()); err != nil {
		_ = a.fail(err) // Failed returns it
	}
}

// lastLocked returns the last segment, or nil, and its file if that is open for writing.
func (a *Appender) lastLocked() (*Segment, *os.File) {
	if w := a.mu.cur; w != nil {
		return w.Segment, w.file
	}
	return a.log.Segment(a.mu.pos - 1), nil
}

func (a *Appender) checkFiles(last *Segment, file *os.File) error {
	if err := layout.CheckPlace(a.dir, a.log.dir); err != nil || last == nil {
		return err
	}
	if err := cmp.Or(layout.CheckPlace(file, last.Path()), layout.CheckDisk(last.Path())); err != nil || file == nil {
		return err
	}
	if info, err := file.Stat(); err == nil && info.Size() < last.Size {
		return fmt.Errorf("%s was cut to %d bytes: %w", last.Path(), info.Size(), layout.ErrFileSize)
	}
	return nil
}

// Fail stops appends for a cause outside of the log.
func (a *Appender) Fail(cause error) { _ = a.fail(cause) }

// ProbeBytes returns the size of the append that a probe stands for. It is a page, unless that would create the next
// segment earlier than the preallocator does.
func (a *Appender) ProbeBytes() int64 { return min(4096, a.log.SegmentSize()/segmentShare) }

// ProbeRoom is [Appender.Room] for an append of ProbeBytes.
func (a *Appender) ProbeRoom(isMaster bool) error {
	// A log gets its first segment with its first record. Only a disk that is nearly full is worth an attempt.
	if len(a.log.Segments()) == 0 && (!isMaster || fsutil.Free(a.log.dir) > 2*maxSpare) {
		return nil
	}
	if isMaster {
		a.prepared.space.SetFollowing(false) // as the first append after a promotion does
	}
	return a.Room(a.ProbeBytes())
}
