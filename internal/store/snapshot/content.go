package snapshot

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/base/iosched"
	"github.com/warmlog/warmlog/internal/files/mapfile"
)

// piece is the largest number of bytes that are read at once.
const piece = 1 << 20

// coldFile is an open file whose reads are background I/O, and leave the page cache as it was.
type coldFile struct {
	io.ReaderAt
	file *os.File
}

func (c *copier) openCold(path string) (coldFile, error) {
	f, err := os.Open(path)
	if err != nil {
		return coldFile{}, err
	}
	return coldFile{c.Files.ColdReader(c.ctx, f), f}, nil
}

// copyData copies the written parts of the first n bytes of a file. They are reflinks where possible.
//
// A paced copy takes long, and the file can grow meanwhile. The slots of an index file then refer to entries after its
// former end. So the end is looked up again before the piece that would reach it.
func (c *copier) copyData(to *os.File, from coldFile, n int64, full bool) error {
	end, hole := fsutil.DataEnd(from.file, n), int64(0)
	for at := fsutil.DataFrom(from.file, 0); at < end; at = fsutil.DataFrom(from.file, at) {
		if err := c.ctx.Err(); err != nil {
			return err
		}
		if at >= hole {
			hole = fsutil.HoleFrom(from.file, at)
		}
		if min(at+piece, hole) >= end {
			end, hole = fsutil.DataEnd(from.file, n), fsutil.HoleFrom(from.file, at)
		}
		size := min(at+piece, hole, end) - at
		if size <= 0 { // the file was shortened
			return nil
		}
		// Appends rewrite up to a huge page before the end. With shared blocks, that fails on a full disk.
		mayShare := full || end-at >= 3*piece
		if !mayShare || clone(to, from.file, at, size) != nil {
			if err := c.copyPiece(to, from, at, size); err != nil {
				return err
			}
		}
		at += size
	}
	return nil
}

// copyPiece copies n bytes at a position. Each write goes to the disk in its turn, and leaves the page cache at once.
// Otherwise the kernel would write them later, all together, in front of the syncs of the log.
func (c *copier) copyPiece(to *os.File, from coldFile, at, n int64) error {
	if c.buffer == nil {
		c.buffer = make([]byte, piece)
	}
	got, err := from.ReadAt(c.buffer[:n], at)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if bytes.Count(c.buffer[:got], []byte{0}) == got { // a hole that the file system has not reported
		return nil
	}
	return c.Files.Disk().Transfer(c.ctx, iosched.Writes, int64(got), func(begin, end int64) error {
		if _, err := to.WriteAt(c.buffer[begin:end], at+begin); err != nil {
			return err
		}
		return mapfile.EvictRange(to, at+begin, at+end)
	})
}

// evictCopy removes the pages that its recovery has used from the page cache. It skips the segments that are hard
// links, whose pages are those of the source.
func (c *copier) evictCopy() error {
	return filepath.WalkDir(string(c.to), func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() || filepath.Dir(path) == c.to.CommitLog() && fsutil.Shared(path) {
			return err
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		const anySize = 1 << 62
		return mapfile.EvictRange(f, 0, anySize)
	})
}
