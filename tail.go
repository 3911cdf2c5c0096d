package warmlog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/internal/fsutil"
	"github.com/warmlog/warmlog/internal/layout"
)

// quarantineTail moves the bytes after the last record to quarantine, and replaces them with zeros.
func (s *Store) quarantineTail(ctx context.Context) error {
	end, changed := s.end, s.abort.Exists
	// From the end backwards: after a kill, no record may follow a zeroed part.
	for _, seg := range slices.Backward(s.log.Segments()) {
		if err := ctx.Err(); err != nil {
			return err
		}
		switch {
		case seg.End() <= end:
			continue
		case seg.Base >= end && seg.Base > s.log.Min():
			if err := s.removeSegment(seg, end); err != nil {
				return err
			}
			changed = true
		default:
			if err := s.quarantineEnd(seg, end); err != nil {
				return err
			}
		}
	}
	s.log.Drop(max(end, s.log.Min()+1))     // the first one stays
	if err := s.log.Refresh(); err != nil { // a short last segment now has its full size
		return err
	}
	switch {
	case s.rewrites():
		if err := s.rewriteTail(ctx, s.w.state.Last().Durable, end); err != nil {
			return err
		}
		return s.w.state.Update(func(st *layout.State) { st.SyncFailed = false })
	case s.abort.Exists && s.w.stateLost: // mode and durable offset of the last run are unknown
		return s.rewriteTail(ctx, s.queueOptions.Recovered, end)
	case !changed:
		return nil
	}
	return fsutil.SyncDir(s.paths.CommitLog())
}

// unsyncedPaths returns the queue and index files that another engine may have left unsynced. The appender syncs
// the segments.
func (s *Store) unsyncedPaths() (paths []string, err error) {
	for _, dir := range []string{s.paths.ConsumeQueue(), s.paths.Index()} {
		err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			if err == nil {
				paths = append(paths, path)
			} else if errors.Is(err, fs.ErrNotExist) {
				err = nil
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return paths, nil
}

// removeSegment removes a segment after the end of the log.
func (s *Store) removeSegment(seg *commitlog.Segment, end int64) error {
	n, err := used(seg.Path(), 0, seg.Size)
	if err != nil {
		return err
	}
	if n > 0 {
		s.note("%s: %d bytes after the end of the log at %d moved to quarantine", seg.Path(), n, end)
		f, err := os.Open(seg.Path())
		if err != nil {
			return err
		}
		defer f.Close()
		if err := s.keepTail(f, seg.Base, 0, n); err != nil {
			return err
		}
	}
	return layout.Remove(seg.Path())
}

// quarantineEnd moves the bytes of a segment after the end of the log to quarantine, and zeroes them.
func (s *Store) quarantineEnd(seg *commitlog.Segment, end int64) error {
	at := max(0, end-seg.Base)
	n, err := used(seg.Path(), at, seg.Size)
	if err != nil {
		return err
	}
	if fsutil.Shared(seg.Path()) { // with a snapshot, which must not get the zeros or later appends
		if err := s.rewriteSegment(seg, n, func(int64) error { return nil }); err != nil {
			return err
		}
		s.log.Reopen(seg)
	}
	f, err := os.OpenFile(seg.Path(), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	if n > at {
		s.note("%s: bytes %d to %d after the end of the log moved to quarantine", seg.Path(), at, n)
		if err := s.keepTail(f, seg.Base+at, at, n-at); err != nil {
			return err
		}
		if err := zero(f, at, n-at); err != nil {
			return err
		}
	}
	if seg.Size < s.log.SegmentSize() {
		if err := f.Truncate(s.log.SegmentSize()); err != nil {
			return err
		}
	} else if n <= at {
		return nil // nothing has changed
	}
	return f.Sync()
}

// keepTail copies bytes after the end of the log to quarantine. If the disk is full, it drops them: the store
// must open so that retention can free space. None of these bytes was acknowledged as durable. After a
// truncation there is nothing to copy, because it has moved its bytes to quarantine itself. One of format 1 may not
// have: it wrote its marker first.
func (s *Store) keepTail(f *os.File, off, at, n int64) error {
	if s.state.Truncating && !s.adopting() {
		return nil
	}
	err := s.quarantineBytes(f, off, at, n)
	if fsutil.NoSpace(err) {
		s.note("%d bytes at %d dropped, no space for quarantine: %v", n, off, err)
		return nil
	}
	return err
}

// quarantineBytes copies n bytes at a position of a file to quarantine. off is the physical offset of the
// first.
func (s *Store) quarantineBytes(f *os.File, off, at, n int64) error {
	name, err := fsutil.FreeName(s.paths.Quarantine(), fmt.Sprintf("%s-%d", layout.FileName(off), s.options.Clock().UnixMilli()))
	if err == nil {
		err = fsutil.CopyTo(name, io.NewSectionReader(f, at, n))
	}
	if err == nil {
		err = fsutil.SyncDir(s.paths.Quarantine())
	}
	if err != nil {
		_ = os.Remove(name)
	}
	return err
}

const piece = 1 << 20

// zeros is for comparisons and never written to.
var zeros [piece]byte

// used returns the position after the last byte of a range that is not zero, or at.
func used(path string, at, to int64) (int64, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	// Before the first read: preallocated pages count as data once the kernel has read them ahead.
	to = fsutil.DataEnd(f, to)
	last := at
	buf := make([]byte, max(0, min(piece, to-at)))
	for at < to {
		if at = fsutil.DataFrom(f, at); at >= to {
			break
		}
		n, err := f.ReadAt(buf[:min(piece, to-at)], at)
		if !bytes.Equal(buf[:n], zeros[:n]) { // much faster than a search for the last byte
			last = at + int64(len(bytes.TrimRight(buf[:n], "\x00")))
		}
		at += int64(n)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return 0, err
		}
	}
	return last, nil
}

// zero overwrites a range with zeros.
func zero(f *os.File, at, n int64) error {
	for n > 0 {
		wrote, err := f.WriteAt(zeros[:min(n, piece)], at)
		if err != nil {
			return err
		}
		at, n = at+int64(wrote), n-int64(wrote)
	}
	return nil
}

// rewriteTail copies the log above the durable offset to new files, and syncs them. After a failed sync, the
// kernel may hold pages as clean that are not on disk, and the file system may treat written extents as
// unwritten. Neither another sync nor an overwrite in place is then reliable. The durable offset rises after
// each segment, so that progress survives a kill.
func (s *Store) rewriteTail(ctx context.Context, from, end int64) error {
	begin := int64(-1)
	for _, seg := range s.log.Segments() {
		if seg.End() <= from || seg.Base >= end {
			continue
		}
		if begin < 0 {
			begin = seg.Base
		}
		n := min(seg.Size, end-seg.Base)
		err := s.rewriteSegment(seg, n, func(done int64) error {
			s.report("rewriting the end of the log", seg.Base+done-begin, end-begin)
			return ctx.Err()
		})
		switch {
		case err == nil:
			s.log.Reopen(seg)
		case fsutil.NoSpace(err) && fsutil.OnDisk(seg.Path(), n):
			s.note("%s: not rewritten, because the disk is full and has all its bytes", seg.Path())
		default:
			return err
		}
		if s.stateFound && seg.Base+n > s.w.state.Last().Durable {
			if err := s.w.state.Update(func(st *layout.State) { st.Durable = seg.Base + n }); err != nil {
				return err
			}
		}
	}
	return fsutil.SyncDir(s.paths.CommitLog())
}

// rewriteSegment replaces a segment with a file that has its first n bytes, followed by zeros. It calls
// progress after each chunk, and stops if that returns an error.
func (s *Store) rewriteSegment(seg *commitlog.Segment, n int64, progress func(done int64) error) error {
	r, err := s.copySegment(seg, n, progress)
	if err != nil {
		return err
	}
	return r.Commit()
}

// copySegment writes the new file of rewriteSegment.
func (s *Store) copySegment(seg *commitlog.Segment, n int64, progress func(done int64) error) (*layout.Replacement, error) {
	from, err := os.Open(seg.Path())
	if err != nil {
		return nil, err
	}
	defer from.Close()
	return layout.Prepare(seg.Path(), func(to *os.File) error {
		for at := int64(0); at < n; {
			more, err := io.Copy(to, io.NewSectionReader(from, at, min(piece, n-at)))
			if at += more; err == nil && more == 0 {
				err = io.ErrUnexpectedEOF
			}
			if err == nil {
				err = progress(at)
			}
			if err != nil {
				return err
			}
		}
		return to.Truncate(seg.Size)
	})
}
