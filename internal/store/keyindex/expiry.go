package keyindex

import (
	"math"
	"os"
	"slices"

	"github.com/warmlog/warmlog/internal/base/fsutil"
)

// A file can only be deleted as a whole, and RocketMQ's files take up to 420 MB. So the writer ends a file early once
// most of its keys have expired. RocketMQ reads a file that is not full like any other.

const (
	// minExpiredBytes is the disk space of expired keys from which on the newest file is deleted or ended.
	minExpiredBytes = 256 << 10
	// maxEarlyGap limits the bytes of the log between a file that ends early and the next one. Each Open reads them.
	maxEarlyGap = 1 << 20
)

// DeleteBelow removes the oldest files, as long as all their records are below a physical offset. A corrupt file is
// removed together with a later one. The newest file stays if it is small. If most of its keys are below the offset,
// later keys get a new file. DeleteBelow works also after an error of the writer.
func (w *Writer) DeleteBelow(below int64) error {
	files, _, err := w.index.Files()
	if err != nil {
		return err
	}
	n := 0
	for i, f := range files {
		if f.usable() {
			if f.Header.EndOffset >= below || i == len(files)-1 && !w.mayDeleteNewest(f) {
				break
			}
			n = i + 1
		}
	}
	for _, f := range files[:n] {
		if err := w.remove(f.Path); err != nil {
			return err
		}
		w.release(f.Path)
	}
	if n > 0 && n == len(files) {
		w.firstKey = math.MaxInt64 // or the next Open would search the whole log for the keys of a lost file
	}
	if f := w.cur; f != nil {
		isTooLarge := !w.hasLayout && w.limit(f.Layout) != f.Layout // its slots alone can fill a small disk
		w.isSpent = isTooLarge || f.isMostlyBelow(below)
	}
	return nil
}

// mayDeleteNewest reports whether the newest file is worth deleting, and the next writer can do without its layout.
func (w *Writer) mayDeleteNewest(f File) bool {
	isLayoutKnown := w.hasLayout || w.limit(f.Layout) == w.limit(Layout{defaultSlots, defaultEntries})
	info, err := os.Stat(f.Path)
	return isLayoutKnown && err == nil && fsutil.Allocated(info) >= minExpiredBytes
}

// release closes a removed file, which would otherwise keep its disk space.
func (w *Writer) release(path string) {
	if w.cur != nil && w.cur.Path == path {
		w.leave()
	}
	if i := slices.IndexFunc(w.filled, func(f *file) bool { return f.Path == path }); i >= 0 {
		w.filled[i].close()
		w.filled = slices.Delete(w.filled, i, i+1)
	}
}

// isMostlyBelow reports whether the older half of the keys lies below a physical offset, and is worth a new file.
func (f *file) isMostlyBelow(below int64) bool {
	half := f.Header.Keys() / 2
	if int64(half)*entrySize < minExpiredBytes {
		return false
	}
	middle, err := f.entry(half)
	return err == nil && middle.Offset < below
}
