// Package snapshot copies the files of a store while any process writes it.
//
// It takes no lock of that store. Instead each file is copied before the files that it refers to: the checkpoint,
// queues and index, consumer progress, and last the log. The result resembles a store after a power cut, and the
// ordinary recovery completes it. A truncation in between starts the copy again.
//
// Invariant: a snapshot replaces the last one only if it has every valid record of it that retention has not deleted.
// Otherwise a damaged store would destroy its only good copy. The records that a node leaves behind when it starts
// over do not count as deleted by retention. loss.go has these checks.
//
// A full segment of a snapshot may be a hard link. So recovery, truncation and repair replace such a segment, and never
// change it in place.
//
// Crash: the last snapshot stays until the new one is complete and on disk.
package snapshot

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/kinds"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/mapfile"
)

// Source is the store to copy.
type Source struct {
	Paths layout.Store
	// Files is the cache of the store, whose disk paces the reads and writes of the copy.
	Files *mapfile.Cache
	// Log returns the present bounds of the log, and its segment size.
	Log func() (min, max, segmentSize int64, err error)
	// Recover opens and closes the copy in a directory, and returns the end of its log.
	Recover func(dir string) (end int64, err error)
	// Compare returns an error if the next copy has lost files of the last snapshot, other than those of the log.
	Compare func(last, next layout.Store) error
}

// marker identifies a directory as a snapshot. No other directory is replaced.
type marker struct {
	Source string `json:"source"`
	End    int64  `json:"end"`
	Newest int64  `json:"newest"` // store time in the checkpoint; it changes if the copy gets messages
	Min    int64  `json:"min"`
	// RecordsExpiry is set if the source had an offset for [layout.ReadExpired].
	RecordsExpiry bool `json:"recordsExpiry"`
	// Epochs are those in the source's state of replication: see [Origin]. A marker may have none.
	Epochs json.RawMessage `json:"epochs,omitempty"`
}

var (
	errMarker  = kinds.New("bad-snapshot", "the description of the snapshot cannot be read")
	errChanged = errors.New("the log was truncated, or a segment was deleted during the copy")
)

func markerFile(s layout.Store) layout.Sealed {
	return layout.Sealed{Path: s.Snapshot(), Name: "snapshot", Kind: errMarker}
}

const maxAttempts = 10

// Take builds a snapshot in a work directory, and then moves it to dir.
func Take(ctx context.Context, s Source, dir string) error {
	from, err := resolve(string(s.Paths))
	if err == nil {
		dir, err = resolve(dir)
	}
	if err != nil {
		return err
	}
	work := dir + workName
	for _, pair := range [][2]string{{from, dir}, {dir, from}, {work, from}} {
		if rel, _ := filepath.Rel(pair[0], pair[1]); filepath.IsLocal(rel) {
			return fmt.Errorf("%s lies within %s", pair[1], pair[0])
		}
	}
	t, err := openTarget(dir, from)
	if err != nil {
		return err
	}
	defer t.close()
	s.Paths = layout.Store(from)
	c := copier{Source: s, ctx: ctx, to: layout.Store(t.stage(stageNew)), previous: dir, last: t.last}
	c.owner = newHandover(t, from)
	if c.work, err = os.Stat(t.work); err != nil {
		return err
	}
	err = errChanged
	for n := 0; n < maxAttempts && errors.Is(err, errChanged); n++ {
		if err = t.clear(); err == nil {
			err = t.begin(s.Paths)
		}
		if err == nil {
			err = c.build()
		}
	}
	if err == nil {
		err = c.owner.complete(t)
	}
	if err != nil {
		return err
	}
	return t.replace()
}

// resolve returns an absolute path without symbolic links. The path need not exist.
func resolve(path string) (string, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	target, err := filepath.EvalSymlinks(path)
	if os.IsNotExist(err) {
		target, err = resolve(filepath.Dir(path))
		target = filepath.Join(target, filepath.Base(path))
	}
	return target, err
}

// build copies and recovers the store.
func (c *copier) build() error {
	p := c.Paths
	c.unsynced = nil
	before, err := c.pin()
	if err != nil {
		return err
	}
	defer before.last.Close()
	if err := c.checkBounds(before); err != nil { // before the long part
		return err
	}
	if err := c.copyAllButLog(); err != nil {
		return err
	}
	log, err := c.pin()
	if err != nil {
		return err
	}
	defer log.last.Close()
	// The tombstones follow the end of the log, so they hide every deleted generation that the copy has files or
	// records of. Recovery treats a deletion during the copy as one that a crash has interrupted.
	if err := c.tree(p.Deleted(), false, nil); err != nil {
		return err
	}
	// The head of the archive must reach the beginning of the log. Retention saves it before it deletes a segment.
	if err := c.tree(p.Archive(), false, nil); err != nil {
		return err
	}
	if before.replaced() || c.isOvertaken(before, log) {
		return errChanged
	}
	if err := c.checkBounds(log); err != nil {
		return err
	}
	if err := c.copyLog(log); err != nil {
		return err
	}
	if log.replaced() {
		return errChanged
	}
	if err := c.checkRecords(log.min); err != nil {
		return err
	}
	if err := c.checkFiles(); err != nil {
		return err
	}
	if err := c.finish(log.min, log.end); err != nil {
		return err
	}
	return c.evictCopy()
}

// checkFiles returns an error if the copy has a corrupt file with state, or lacks a table of the last snapshot.
func (c *copier) checkFiles() error {
	if all := layout.CorruptFiles(c.to); len(all) > 0 {
		all[0].File = string(c.Paths) + strings.TrimPrefix(all[0].File, string(c.to))
		return fmt.Errorf("%w; otherwise restart the node, which sets the file aside", all[0])
	}
	if err := c.Compare(layout.Store(c.previous), c.to); err != nil {
		return refusal(err)
	}
	return nil
}

// isOvertaken reports whether retention has deleted records above the copied checkpoint. The copied queues may lack
// them, and would give their offsets to new messages.
func (c *copier) isOvertaken(before, log pinned) bool {
	state, _ := layout.ReadState(c.to.State()) // without one, no record is known to be in the queues
	return log.min > max(before.min, state.Dispatched)
}

// checkpointFiles returns the files that a checkpoint writes together.
func checkpointFiles(p layout.Store) []string {
	return []string{p.State(), p.Checkpoint(), p.QueueTable(0), p.QueueTable(1)}
}

// copyAllButLog copies the checkpoint, queues and index. The small files follow, so that they are nearly as new as the
// tombstones.
func (c *copier) copyAllButLog() error {
	p := c.Paths
	checkpoint := checkpointFiles(p)
	// With the state of replication, a restored copy would count as in sync although it lacks messages.
	skip := append([]string{p.CommitLog(), p.ConsumeQueue(), p.Index(), p.Lock(), p.Abort(), p.Owner(), p.Quarantine(),
		p.Replication(), p.Snapshot(), p.Deleted(), p.Expired(), p.Reserve(), filepath.Join(string(p), workName)},
		checkpoint...)
	skip = append(append(skip, p.ReplicationSpare(), p.Lost(), p.Archive()), p.Witnesses()...)
	skip = append(skip, p.VoterDir()) // a restored voter would have forgotten its later votes
	skip = append(skip, p.BacklogCache())
	skip = append(skip, layout.FilesAside(p)...)
	skip = append(skip, p.Scrub()) // no pass has checked the files of the copy
	for _, dir := range []string{string(p), filepath.Dir(p.State())} {
		if err := c.directory(dir); err != nil && !os.IsNotExist(err) {
			return err
		}
	}
	for stable := false; !stable; {
		before, _ := layout.ReadState(p.State())
		if before.Truncating || before.StartingOver {
			return errChanged
		}
		for _, path := range checkpoint {
			if err := c.tree(path, false, nil); err != nil {
				return err
			}
		}
		// A checkpoint under way has written RocketMQ's file, but not the state yet. Recovery then reads more of the log.
		after, _ := layout.ReadState(p.State())
		stable = before == after
	}
	if err := errors.Join(c.tree(p.ConsumeQueue(), false, nil), c.tree(p.Index(), false, nil)); err != nil {
		return err
	}
	return c.tree(string(p), false, skip)
}

// pinned is the extent of the log at one time.
type pinned struct {
	min, end, size int64
	base           int64    // of the last segment
	last           *os.File // open, so that no other file gets its inode; nil: the log is empty
}

func (c *copier) pin() (p pinned, err error) {
	if p.min, p.end, p.size, err = c.Log(); err != nil || p.end == 0 {
		return p, err
	}
	p.base = max(p.min, (p.end-1)/p.size*p.size)
	if p.last, err = os.Open(c.segment(p.base)); os.IsNotExist(err) {
		err = errChanged
	}
	return p, err
}

// replaced reports whether the log may have been truncated: that replaces or removes its last segment.
func (p pinned) replaced() bool {
	if p.last == nil {
		return false
	}
	was, _ := p.last.Stat()
	is, _ := os.Stat(p.last.Name())
	return !os.SameFile(was, is)
}

func (c *copier) segment(base int64) string {
	return filepath.Join(c.Paths.CommitLog(), layout.FileName(base))
}

// copyLog copies the oldest segments first, ahead of retention. It cannot leave out one that retention has deleted: its
// waiting messages were appended again after the end of the copy.
func (c *copier) copyLog(log pinned) error {
	c.unsynced = append(c.unsynced, c.to.CommitLog())
	err := fsutil.MkdirAll(c.to.CommitLog(), 0o750)
	for base := log.min; err == nil && log.last != nil && base <= log.base; base += log.size {
		path := c.segment(base)
		if target, _ := filepath.EvalSymlinks(path); base == log.base || c.link(target, path) != nil {
			err = c.file(path, log.end-base, base < log.base)
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %w; if this persists, verify the store and restore the segment", errChanged, err)
	}
	return err
}

// finish syncs and recovers the copy, and marks it as a snapshot.
func (c *copier) finish(begin, end int64) error {
	if err := errors.Join(fsutil.Sync(c.unsynced, c.to.Parts()), layout.CreateAbort(c.to.Abort())); err != nil {
		return err
	}
	if err := layout.RecordAdoption(c.to); err != nil {
		return err
	}
	if state, known, _ := layout.OpenState(c.to.State()); state != nil { // Recover handles the error
		var err error
		if known { // the copy is on disk: recovery need not rewrite it, and skips corrupt records
			err = state.Update(func(st *layout.State) { st.Durable, st.Mode, st.SyncFailed = end, layout.Written, false })
		}
		if err = errors.Join(err, state.Close()); err != nil {
			return err
		}
	}
	if got, err := c.Recover(string(c.to)); err != nil {
		return err
	} else if got != end {
		return fmt.Errorf("the log of the copy ends at %d instead of %d; verify the store", got, end)
	}
	if err := os.RemoveAll(c.to.Reserve()); err != nil { // a writable Open creates it again
		return err
	}
	checkpoint, err := layout.ReadCheckpoint(c.to.Checkpoint())
	if err != nil {
		return err
	}
	return markerFile(c.to).Write(marker{
		Source: string(c.Paths), Min: begin, End: end, Newest: checkpoint.PhysicTime, RecordsExpiry: c.recordsExpiry,
		Epochs: readEpochs(c.Paths, end),
	})
}
