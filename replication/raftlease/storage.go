package raftlease

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/kinds"
	"github.com/warmlog/warmlog/internal/files/layout"
)

// saved is all that a voter stores. It has a few KiB, so each change writes all of it. Its maps and slices are
// replaced, and never changed.
type saved struct {
	ID      voterID `json:"id"`
	Cluster string  `json:"cluster"`
	Witness string  `json:"witness,omitempty"` // see [layout.NewWitness]
	Former  former  `json:"former,omitzero"`

	Group   group              `json:"group,omitzero"`
	Members map[voterID]memory `json:"members,omitempty"`
	raftState
}

var errState = kinds.New("bad-voter", "the state of the voter cannot be read")

// storage owns the directory of a voter. It is laid out like a store, so that it can have the lock and the witness of
// one.
//
// The usual storage of this Raft is raft-boltdb. It does not compile for all platforms of warmlog, has no checksums
// that would show a corrupt vote, and needs free space for its snapshots.
type storage struct {
	paths layout.Store
	lock  *layout.Lock
	pace  func() pace

	writing  wake.Mutex
	file     stateFile             // guarded by writing
	content  atomic.Pointer[saved] // as it is on disk
	replayed atomic.Pointer[replayed]
	pending  atomic.Pointer[write] // nil: no write is running
}

// stateFile is a [layout.Mirrored], which tests make slow.
type stateFile interface {
	Read() (*saved, error)
	Write(*saved) error
	Close() error
}

// replayed saves a voter from decoding its log at each tick.
type replayed struct {
	of    *saved
	state leaseState
}

type write struct {
	began time.Time
	err   error // of its last attempt
}

func openStorage(o *Options) (_ *storage, err error) {
	s := &storage{paths: layout.Store(o.Dir)}
	if _, err := os.Stat(s.paths.CommitLog()); err == nil {
		return nil, fmt.Errorf("Options.Dir %s is a store: give the voter a directory of its own", o.Dir)
	}
	path := s.paths.Voter()
	if err := fsutil.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		return nil, err
	}
	if s.lock, err = layout.AcquireLock(s.paths); err != nil {
		return nil, err
	}
	if err := layout.Protect(s.paths); err != nil {
		o.Logger.Warn("other accounts may be able to read the state of the voter", "error", err)
	}
	if s.file, err = layout.OpenMirrored[saved](path, errState); err != nil {
		return nil, errors.Join(err, s.lock.Release())
	}
	if err := s.load(o); err != nil {
		return nil, errors.Join(err, s.file.Close(), s.lock.Release())
	}
	return s, nil
}

func (s *storage) load(o *Options) error {
	content, err := s.file.Read()
	switch {
	case errors.Is(err, errState):
		o.Logger.Warn("the state of the voter is corrupt: it begins as a new one", "error", err)
		fallthrough
	case errors.Is(err, fs.ErrNotExist):
		content = &saved{}
		content.renounce()
		if err := fsutil.SyncEach([]string{o.Dir, filepath.Dir(o.Dir)}); err != nil {
			return err
		}
	case err != nil:
		return err
	case content.Cluster != o.Cluster && !content.Group.isZero():
		return fmt.Errorf("the voter in %s belongs to the cluster %q, and not to %q", o.Dir, content.Cluster, o.Cluster)
	case content.Witness != "" && !layout.HasWitness(s.paths, content.Witness):
		o.Logger.Warn("the files of the voter are copies: it begins as a new one", "dir", o.Dir)
		content.Witness = ""
		content.renounceCopy()
	}
	content.Cluster = o.Cluster
	return s.seal(*content)
}

// seal writes the content with a new witness. Copies that were taken before are then known as such, also if they are
// written over the files.
func (s *storage) seal(content saved) error {
	content.Witness = layout.NewWitness(s.paths, content.Witness)
	if err := s.file.Write(&content); err != nil {
		return err
	}
	layout.KeepWitness(s.paths, content.Witness)
	s.content.Store(&content)
	return nil
}

func (s *storage) get() *saved { return s.content.Load() }

// lease returns the newest state of the lease that the voter has had.
func (s *storage) lease() leaseState {
	content, last := s.get(), s.replayed.Load()
	if last == nil || last.of != content {
		last = &replayed{of: content}
		_, last.state = content.recall()
		s.replayed.Store(last)
	}
	return last.state
}

// update changes the content. Raft panics after some failed writes, so update repeats the write until it succeeds or
// ctx ends. The other voters go on without this one: see stall.
func (s *storage) update(ctx context.Context, change func(*saved)) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	defer s.pending.Store(nil)
	next := *s.get()
	change(&next)
	began := time.Now()
	for s.pending.Store(&write{began: began}); ctx.Err() == nil; wake.Pause(ctx, pollPause) {
		err := s.file.Write(&next)
		if err == nil {
			s.content.Store(&next)
			return nil
		}
		s.pending.Store(&write{began, err})
	}
	return ctx.Err()
}

var errUnwritable = errors.New("the voter cannot write its state")

// stall returns an error while a write hangs or fails. The voter then sends nothing as the leader, so that the others
// elect one that can write.
func (s *storage) stall() error {
	switch w := s.pending.Load(); {
	case w == nil:
		return nil
	case w.err != nil:
		return fmt.Errorf("%w: %w", errUnwritable, w.err)
	case time.Since(w.began) < s.pace().stall():
		return nil
	}
	return fmt.Errorf("a write of the voter in %s hangs", s.paths)
}

// close must be the last call.
func (s *storage) close(members map[voterID]memory) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	content := *s.get()
	content.Members = members
	return errors.Join(s.seal(content), s.file.Close(), s.lock.Release())
}
