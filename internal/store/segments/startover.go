package segments

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"syscall"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/layout"
)

// DeleteAll removes all segments, as [RemoveLog] does. It is a callback of [commitlog.Appender.Truncate].
func (f Files) DeleteAll() error {
	f.Log.Drop(0)
	return RemoveLog(f.Paths)
}

// RemoveLog removes the segments of a store that starts over. It renames those that the last [layout.Gap] keeps to
// quarantine, and deletes the others. It copies nothing, because the log may be weeks of history on a full disk. After
// an error or a crash it can be repeated.
func RemoveLog(paths layout.Store) error {
	gap := lastGap(paths)
	files, err := fsutil.List(paths.CommitLog())
	if err != nil {
		return err
	}
	for _, path := range files {
		base, isSegment := layout.ParseFileName(filepath.Base(path))
		if !isSegment || !gap.Keeps(base) {
			continue
		}
		if err := keepSegment(paths, path, QuarantineName(base, gap.Time)); err != nil {
			return fmt.Errorf("move %s to quarantine: %w", path, err)
		}
	}
	if gap.KeptTo > 0 { // also the renames of a process that has died
		dirs := []string{paths.Quarantine(), filepath.Dir(paths.Quarantine()), paths.LogQuarantine(), paths.CommitLog()}
		if err := fsutil.SyncEach(dirs); err != nil {
			return err
		}
	}
	return commitlog.RemoveAll(paths.CommitLog())
}

// lastGap returns the newest gap of a store. If that is unknown, the result keeps all segments.
func lastGap(paths layout.Store) layout.Gap {
	all, err := layout.ReadGaps(paths)
	switch {
	case err != nil:
		return layout.Gap{KeptTo: math.MaxInt64}
	case len(all) == 0:
		return layout.Gap{}
	}
	return all[len(all)-1]
}

// QuarantineName returns the name for the bytes from a physical offset on, which are removed at a time in ms.
func QuarantineName(off, time int64) string { return fmt.Sprintf("%s-%d", layout.FileName(off), time) }

// keepSegment moves a segment to the quarantine that is on its file system.
func keepSegment(paths layout.Store, path, name string) error {
	err := moveSegment(path, paths.Quarantine(), name)
	if errors.Is(err, syscall.EXDEV) {
		return moveSegment(path, paths.LogQuarantine(), name)
	}
	return err
}

// moveSegment renames a segment. One that is a symbolic link stays on its disk, and gets a new link, because a relative
// one would lead nowhere in the other directory.
func moveSegment(path, dir, name string) error {
	to, err := fsutil.FreeName(dir, name)
	if err != nil {
		return err
	}
	if link, err := os.Readlink(path); err != nil || filepath.IsAbs(link) {
		return os.Rename(path, to)
	}
	target, err := filepath.EvalSymlinks(path)
	if errors.Is(err, os.ErrNotExist) { // it is no segment
		return nil
	}
	if err == nil {
		target, err = filepath.Abs(target)
	}
	if err == nil {
		err = os.Symlink(target, to)
	}
	if err == nil {
		err = fsutil.SyncDir(dir)
	}
	if err != nil {
		return err
	}
	return os.Remove(path)
}
