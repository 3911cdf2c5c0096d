package snapshot

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/layout"
)

// Complete moves a complete copy from the work directory within a store into the store's place, if there is one. The
// caller holds the lock of the store. A mount point cannot be renamed, so its files are replaced one by one:
//
//  1. The checkpoint, queues and index of the last snapshot are removed.
//  2. The segments are moved in ascending order, and expired ones are removed.
//  3. The other files follow, the state file and the marker last.
//
// After each rename the directory is a store whose log has all messages that both snapshots have. Each step can be
// repeated, so the next snapshot or writable Open continues after a kill.
func Complete(dir layout.Store) error {
	r := replacement{dir: dir, work: filepath.Join(string(dir), workName)}
	ready, moving := filepath.Join(r.work, stageReady), filepath.Join(r.work, stageMoving)
	var err error
	if exists(ready) {
		r.from = layout.Store(ready)
		if err = r.prune(); err == nil {
			err = renameDurably(ready, moving)
		}
	}
	if err == nil && exists(moving) {
		r.from = layout.Store(moving)
		if err = r.move(); err == nil {
			err = discard(r.work, moving)
		}
	}
	if err != nil {
		return fmt.Errorf("complete the snapshot in %s: %w", r.work, err)
	}
	return nil
}

// replacement replaces the files of dir by those of from.
type replacement struct {
	dir, from layout.Store
	work      string
}

// readMarker returns the marker of the new copy. It fails if a writer that does not call Complete has used the store.
func (r replacement) readMarker() (marker, error) {
	var next, last marker
	if err := markerFile(r.from).Read(&next); err != nil {
		return next, err
	}
	_ = markerFile(r.dir).Read(&last) // the first snapshot has none
	c, err := layout.ReadCheckpoint(r.dir.Checkpoint())
	if exists(r.dir.Abort()) || err == nil && c.PhysicTime != last.Newest && c.PhysicTime != next.Newest {
		return next, fmt.Errorf("the store was written since; move %s aside", r.from)
	}
	return next, nil
}

// prune removes the files that describe the last log, and those that the new copy lacks.
func (r replacement) prune() error {
	if _, err := r.readMarker(); err != nil {
		return err
	}
	d := r.dir
	derived := []string{d.State(), d.Checkpoint(), d.QueueTable(0), d.QueueTable(1), d.ConsumeQueue(), d.Index()}
	for _, path := range derived {
		if err := discard(r.work, path); err != nil {
			return err
		}
	}
	return r.pruneDir(string(d), string(r.from))
}

func (r replacement) pruneDir(dir, from string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		path, twin := filepath.Join(dir, e.Name()), filepath.Join(from, e.Name())
		info, err := os.Lstat(twin)
		switch {
		case path == r.dir.CommitLog() || slices.Contains(scaffold(r.dir), path):
			continue
		case errors.Is(err, fs.ErrNotExist), err == nil && info.IsDir() != e.IsDir():
			err = discard(r.work, path)
		case err == nil && e.IsDir():
			err = r.pruneDir(path, twin)
		}
		if err != nil {
			return err
		}
	}
	return fsutil.SyncDir(dir)
}

// move moves the files of the new copy into the store.
func (r replacement) move() error {
	next, err := r.readMarker()
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the marker is the last file
	}
	if err != nil {
		return err
	}
	if err := merge(r.from.CommitLog(), r.dir.CommitLog(), nil); err != nil {
		return err
	}
	if err := r.removeExpired(next.Min); err != nil {
		return err
	}
	later := append(scaffold(r.from), r.from.State(), r.from.Snapshot())
	if err := merge(string(r.from), string(r.dir), later); err != nil {
		return err
	}
	if err := merge(r.from.State(), r.dir.State(), nil); err != nil {
		return err
	}
	return renameDurably(r.from.Snapshot(), r.dir.Snapshot())
}

// removeExpired removes the segments below a physical offset, the oldest first.
func (r replacement) removeExpired(below int64) error {
	all, err := listSegments(r.dir)
	for i := 0; err == nil && i < len(all) && all[i].base < below; i++ {
		err = os.Remove(all[i].path)
	}
	return err
}

// merge moves a file or the entries of a directory to another path, except for some. It replaces existing files.
func merge(from, to string, except []string) error {
	info, err := os.Lstat(from)
	if errors.Is(err, fs.ErrNotExist) || slices.Contains(except, from) {
		return nil
	}
	if err != nil {
		return err
	}
	if !info.IsDir() || !exists(to) {
		return os.Rename(from, to)
	}
	entries, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if err := merge(filepath.Join(from, e.Name()), filepath.Join(to, e.Name()), except); err != nil {
			return err
		}
	}
	return fsutil.SyncDir(to)
}
