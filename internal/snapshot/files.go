package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/warmlog/warmlog/internal/fsutil"
	"github.com/warmlog/warmlog/internal/layout"
)

// copier builds one snapshot. Its methods take paths in the source.
type copier struct {
	Source
	ctx      context.Context
	to       layout.Store
	work     os.FileInfo // of the directory around to; a symbolic link in the source can lead there
	previous string      // directory of the last snapshot
	unsynced []string    // paths in the copy

	last          marker // of the last snapshot; zero if there is none
	recordsExpiry bool   // for the next marker
}

// in returns the path that a file of the source has in another directory.
func (c *copier) in(dir, path string) string {
	return filepath.Join(dir, strings.TrimPrefix(path, string(c.Paths)))
}

// tree copies a file or directory, and follows symbolic links. It ignores files that disappear.
func (c *copier) tree(path string, full bool, skip []string) error {
	st, err := os.Stat(path)
	switch {
	case err != nil, slices.Contains(skip, path), st.Name() == lostFound:
	case st.Mode().IsRegular():
		err = c.file(path, math.MaxInt64, full)
	case os.SameFile(st, c.work):
		return fmt.Errorf("the directory lies within the store, as %s", path)
	case st.IsDir():
		if err = c.directory(path); err != nil {
			break
		}
		var entries []os.DirEntry
		entries, err = os.ReadDir(path)
		derived := strings.HasPrefix(path+"/", c.Paths.ConsumeQueue()+"/") || path == c.Paths.Index()
		for i := 0; i < len(entries) && err == nil; i++ {
			err = c.tree(filepath.Join(path, entries[i].Name()), derived && i < len(entries)-1, skip)
		}
	}
	if os.IsNotExist(err) {
		return nil
	}
	return err
}

// directory creates the copy of a directory, without its entries.
func (c *copier) directory(path string) error {
	st, err := os.Stat(path)
	if err != nil {
		return err
	}
	to := c.in(string(c.to), path)
	c.unsynced = append(c.unsynced, to)
	return os.MkdirAll(to, st.Mode().Perm()|0o700)
}

// link makes the copy of a file a hard link to an existing one.
func (c *copier) link(existing, path string) error {
	to := c.in(string(c.to), path)
	c.unsynced = append(c.unsynced, to)
	return os.Link(existing, to)
}

// piece is the number of bytes that are copied at once. Holes between pieces are kept.
const piece = 1 << 20

// file copies the first n bytes of a file. Zeros follow up to its size. A full file gets no more appends: its copy has
// the same modification time, by which the next snapshot finds that it can link that copy.
func (c *copier) file(path string, n int64, full bool) error {
	from, err := os.Open(path)
	if err != nil {
		return err
	}
	defer from.Close()
	st, err := from.Stat()
	if err != nil {
		return err
	}
	previous := c.in(c.previous, path)
	if was, err := os.Stat(previous); err == nil && full && was.Size() == st.Size() && was.ModTime().Equal(st.ModTime()) && c.link(previous, path) == nil {
		return nil
	}
	to, err := os.OpenFile(c.in(string(c.to), path), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, st.Mode().Perm()|0o600)
	if err != nil {
		return err
	}
	c.unsynced = append(c.unsynced, to.Name())
	n = min(n, fsutil.DataEnd(from, st.Size()))
	for at := fsutil.DataFrom(from, 0); at < n && err == nil; at = fsutil.DataFrom(from, at+piece) {
		_, reading := from.Seek(at, io.SeekStart)
		_, writing := to.Seek(at, io.SeekStart)
		if err = errors.Join(reading, writing, c.ctx.Err()); err == nil {
			r := io.LimitReader(from, min(piece, n-at)) // copy_file_range: a reflink where possible
			if !full && n-at < 3*piece {
				// Appends rewrite up to a huge page before the end. With shared blocks, that fails on a full disk.
				r = struct{ io.Reader }{r}
			}
			_, err = io.Copy(to, r)
		}
	}
	modified := st.ModTime()
	if !full {
		modified = modified.Add(-time.Minute) // timestamps are coarse: later appends may not change that of the source
	}
	return errors.Join(err, to.Truncate(st.Size()), to.Close(), os.Chtimes(to.Name(), modified, modified))
}
