package store_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/offline"
)

// Snapshots by the writer and by a reader have all earlier messages, while appends and checkpoints continue.
func TestSnapshotOfARunningStore(t *testing.T) {
	t.Parallel()
	for _, d := range []warmlog.Durability{warmlog.Written, warmlog.Flushed} {
		to := filepath.Join(t.TempDir(), "copy")
		s := storetest.Create(t, t.TempDir(), warmlog.Options{Durability: d})
		must(t, s.Snapshot(t.Context(), to))
		storetest.Append(t, s, "deleted", 0, 0, 3)
		must(t, s.DeleteTopic(t.Context(), "deleted"))
		next := storetest.Append(t, s, "orders", 0, 0, 1)
		reader := storetest.Open(t, s.Dir(), warmlog.Options{})
		for _, by := range []*warmlog.Store{s, reader, s, reader} {
			var taken sync.WaitGroup
			var failed error
			before := next
			taken.Go(func() { failed = by.Snapshot(t.Context(), to) })
			for ; next < before+150; next++ {
				m := storetest.Message("orders", 0, next, 500)
				m.Keys = fmt.Sprint(next)
				_, err := s.Append(t.Context(), m)
				if must(t, err); next%40 == 0 {
					must(t, s.Checkpoint(t.Context()))
				}
			}
			taken.Wait()
			must(t, failed)
			copied := storetest.Create(t, to, warmlog.Options{})
			end, err := copied.QueueEnd(t.Context(), "orders", 0)
			if err != nil || end < before || len(copied.Queues()) != 1 || !copied.Recovery().Clean {
				t.Fatalf("%d of %d messages, queues %v: %v", end, before, copied.Queues(), err)
			}
			storetest.Whole(t, copied, "orders", 0, end)
			storetest.Sound(t, copied)
			must(t, copied.Close())
		}
	}
}

// A voter starts before the store of its node. A restored copy of it would have forgotten its later votes.
func TestSnapshotLeavesOutTheVoter(t *testing.T) {
	t.Parallel()
	dir, to := layout.Store(t.TempDir()), layout.Store(t.TempDir())
	must(t, os.Mkdir(dir.VoterDir(), 0o755))
	must(t, os.WriteFile(filepath.Join(dir.VoterDir(), "votes"), []byte("a"), 0o644))
	s := storetest.Create(t, string(dir), warmlog.Options{})
	storetest.Append(t, s, "orders", 0, 0, 3)
	must(t, s.Snapshot(t.Context(), string(to)))
	if _, err := os.Stat(to.VoterDir()); !os.IsNotExist(err) {
		t.Errorf("the copy has the voter: %v", err)
	}
}

func firstSegment(t *testing.T, dir string) (string, os.FileInfo) {
	t.Helper()
	path := filepath.Join(layout.Store(dir).CommitLog(), layout.FileName(0))
	st, err := os.Stat(path)
	must(t, err)
	return path, st
}

// The log comes to end within a segment that a snapshot shares. Appends and Close do not change the snapshot.
func TestSharedSegmentsNeverChange(t *testing.T) {
	t.Parallel()
	storetest.Each(t, map[string]bool{"recovery": true, "truncation": false}, func(t *testing.T, recovery bool) {
		dir, to := t.TempDir(), t.TempDir()
		s := storetest.Create(t, dir, warmlog.Options{})
		storetest.Append(t, s, "orders", 0, 0, 10)
		_, cut := s.Bounds()
		storetest.Append(t, s, "orders", 0, 10, 300)
		must(t, s.Snapshot(t.Context(), to))
		path, linked := firstSegment(t, to)
		if _, st := firstSegment(t, dir); !os.SameFile(st, linked) {
			t.Fatal("the segment is no hard link")
		}
		before := storetest.ReadAt(t, path, 0, int(linked.Size()))
		if recovery { // of a truncation that a dead process had begun
			must(t, s.Close())
			state, _, err := layout.OpenState(layout.Store(dir).State())
			must(t, err)
			must(t, state.Update(func(st *layout.State) { st.Truncating, st.TruncateTo = true, cut }))
			must(t, state.Close())
			s = storetest.Create(t, dir, warmlog.Options{})
		} else {
			must(t, s.SetRole(t.Context(), getmessage.Slave))
			must(t, parts.Of(s).Truncate(t.Context(), cut))
			must(t, s.SetRole(t.Context(), getmessage.Master))
		}
		storetest.Whole(t, s, "orders", 0, storetest.Append(t, s, "orders", 0, 10, 5))
		if s.Snapshot(t.Context(), to) == nil {
			t.Error("a shorter log has replaced the snapshot")
		}
		must(t, s.Close())
		if !bytes.Equal(before, storetest.ReadAt(t, path, 0, len(before))) {
			t.Error("the segment of the snapshot has changed")
		}
	})
}

// On another disk, full segments are copied once. A snapshot that finds no space leaves the last one.
func TestSnapshotIsIncremental(t *testing.T) {
	t.Parallel()
	disk := disktest.New(t, 16)
	to := filepath.Join(disk, "copy")
	s := storetest.Create(t, t.TempDir(), warmlog.Options{})
	storetest.Append(t, s, "orders", 0, 0, 300)
	must(t, s.Close()) // preallocation no longer changes modification times
	s = storetest.Create(t, s.Dir(), warmlog.Options{})
	must(t, s.Snapshot(t.Context(), to))
	_, first := firstSegment(t, to)
	storetest.Append(t, s, "orders", 0, 300, 300)
	must(t, s.Snapshot(t.Context(), to))
	if _, second := firstSegment(t, to); !os.SameFile(first, second) {
		t.Error("the segment was copied again")
	}
	storetest.Append(t, s, "orders", 0, 600, 6000)
	disktest.Fill(t, disk)
	if s.Snapshot(t.Context(), to) == nil {
		t.Error("no error on a full disk")
	}
	storetest.Whole(t, storetest.Open(t, to, warmlog.Options{}), "orders", 0, 600)
}

func TestSnapshotReplacesOnlyItsOwnCopy(t *testing.T) {
	t.Parallel()
	c, to := newTestClock(), t.TempDir()
	o := warmlog.Options{Clock: c.now}
	s, other := storetest.Create(t, t.TempDir(), o), storetest.Create(t, t.TempDir(), o)
	storetest.Append(t, s, "orders", 0, 0, 3)
	storetest.Append(t, other, "orders", 0, 0, 9)
	must(t, s.Snapshot(t.Context(), to))
	refused := func(what string, err error) {
		if err == nil {
			t.Errorf("%s: no error", what)
		}
	}
	must(t, os.Mkdir(to+".partial", 0o755))
	must(t, os.Rename(to, to+".partial/old")) // as after a kill between the renames
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	refused("cancelled", s.Snapshot(ended, to))
	refused("another store", s.Snapshot(t.Context(), other.Dir()))
	refused("within the store", s.Snapshot(t.Context(), filepath.Join(s.Dir(), "copy")))
	refused("snapshot of another store", other.Snapshot(t.Context(), to))
	restored := storetest.Create(t, to, o)
	refused("open", s.Snapshot(t.Context(), to))
	c.add(time.Second)
	storetest.Whole(t, restored, "orders", 0, storetest.Append(t, restored, "orders", 0, 3, 1))
	must(t, restored.Close())
	refused("written since", s.Snapshot(t.Context(), to))
}

// Without the check, the copy would contain itself until the paths are too long or the disk is full.
func TestSnapshotRefusesDirectoryBehindLinkInStore(t *testing.T) {
	t.Parallel()
	s := storetest.Create(t, t.TempDir(), warmlog.Options{})
	link := filepath.Join(s.Dir(), "backups")
	must(t, os.Symlink(t.TempDir(), link))
	if err := s.Snapshot(t.Context(), filepath.Join(link, "today")); !strings.Contains(fmt.Sprint(err), "lies within") {
		t.Errorf("error %.300v", err)
	}
}

func TestRepairLeavesSharedSegments(t *testing.T) {
	t.Parallel()
	dir, to := t.TempDir(), t.TempDir()
	s := storetest.Create(t, dir, warmlog.Options{})
	storetest.Append(t, s, "orders", 0, 0, 300)
	must(t, s.Snapshot(t.Context(), to))
	segments := s.Segments()
	must(t, s.Close())
	must(t, os.Remove(segments[1].File))
	storetest.WriteAt(t, segments[0].File, s.SegmentSize()-1000, make([]byte, 1000)) // a torn tail
	path, _ := firstSegment(t, to)
	before := storetest.ReadAt(t, path, 0, int(s.SegmentSize()))
	_, err := offline.Repair(t.Context(), dir, warmlog.Options{AcceptLoss: true}, false)
	must(t, err)
	storetest.Append(t, storetest.Create(t, dir, warmlog.Options{}), "other", 0, 0, 1)
	if !bytes.Equal(before, storetest.ReadAt(t, path, 0, len(before))) {
		t.Error("the segment of the snapshot has changed")
	}
}

// The store has no queue file yet, so the recovery of the copy creates the first one.
func TestSnapshotOfAYoungStoreOpensWithItsOptions(t *testing.T) {
	t.Parallel()
	dir, backup, o := t.TempDir(), t.TempDir(), warmlog.Options{SegmentSize: 64 << 10, QueueFileSize: 4000}
	must(t, storetest.Create(t, dir, warmlog.Options{QueueFileSize: 2000}).Close())
	storetest.Append(t, storetest.Create(t, dir, o), "orders", 0, 0, 10)
	reader, err := warmlog.Open(dir, warmlog.Options{ReadOnly: true})
	must(t, err)
	defer reader.Close()
	must(t, reader.Snapshot(t.Context(), backup))
	storetest.Whole(t, storetest.Create(t, backup, o), "orders", 0, 10)
}
