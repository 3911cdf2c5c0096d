package store_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

func TestSnapshotIntoAMountPoint(t *testing.T) {
	t.Parallel()
	to := disktest.New(t, 32)
	s := storetest.Create(t, t.TempDir(), warmlog.Options{})
	storetest.Append(t, s, "deleted", 0, 0, 3)
	storetest.Append(t, s, "orders", 0, 0, 1200)
	must(t, s.Snapshot(t.Context(), to))
	must(t, s.DeleteTopic(t.Context(), "deleted"))
	end := storetest.Append(t, s, "later", 0, 0, 3)
	expireAllBut(t, s, 2)
	must(t, s.Snapshot(t.Context(), to))
	storetest.Append(t, s, "orders", 0, 1200, 6000)
	disktest.Fill(t, to)
	if s.Snapshot(t.Context(), to) == nil {
		t.Error("no error on a full disk")
	}
	copied := storetest.Open(t, to, warmlog.Options{})
	storetest.Whole(t, copied, "later", 0, end)
	storetest.Sound(t, copied)
	if begin, _ := copied.Bounds(); begin == 0 || len(copied.Queues()) != 2 || !copied.Recovery().Clean {
		t.Errorf("the copy begins at %d, and has the queues %v", begin, copied.Queues())
	}
	if _, err := os.Stat(filepath.Join(to, "lost+found")); err != nil {
		t.Error(err)
	}
}

// A process dies while it replaces the files in a mount point. Readers find the former messages, and the next snapshot
// or writer finds the new ones.
func TestInterruptedReplacementIsCompleted(t *testing.T) {
	t.Parallel()
	for _, stage := range []string{"ready", "moving"} {
		for _, byOpen := range []bool{false, true} {
			s, to, next := storetest.Create(t, t.TempDir(), warmlog.Options{}), t.TempDir(), t.TempDir()
			must(t, os.Mkdir(filepath.Join(to, "lost+found"), 0o700))
			storetest.Append(t, s, "orders", 0, 0, 300)
			must(t, s.Snapshot(t.Context(), to))
			storetest.Append(t, s, "orders", 0, 300, 300)
			must(t, s.Snapshot(t.Context(), next))
			must(t, os.Remove(layout.Store(to).State()))
			if stage == "moving" {
				must(t, os.Remove(layout.Store(to).Checkpoint()))
				must(t, os.RemoveAll(layout.Store(to).ConsumeQueue()))
				from, _ := firstSegment(t, next)
				must(t, os.Remove(from))
			}
			must(t, os.Mkdir(filepath.Join(to, ".partial"), 0o755))
			must(t, os.Rename(next, filepath.Join(to, ".partial", stage)))
			storetest.Whole(t, storetest.Open(t, to, warmlog.Options{}), "orders", 0, 300)
			if byOpen {
				must(t, storetest.Create(t, to, warmlog.Options{}).Close())
			} else {
				_ = s.Snapshot(endedContext(t), to)
			}
			copied := storetest.Open(t, to, warmlog.Options{})
			storetest.Whole(t, copied, "orders", 0, 600)
			storetest.Sound(t, copied)
			must(t, s.Snapshot(t.Context(), to))
		}
	}
}

func endedContext(t *testing.T) context.Context {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	return ctx
}

// After a kill between two renames, a script creates the directory again, and the next snapshot fails.
func TestSnapshotKeepsTheCopyThatAKillLeftAside(t *testing.T) {
	t.Parallel()
	b := newSavedStore(t)
	must(t, os.Mkdir(b.to+".partial", 0o755))
	must(t, os.Rename(b.to, b.to+".partial/old"))
	must(t, os.Mkdir(b.to, 0o755))
	if b.snapshot(endedContext(t), warmlog.Options{}) == nil {
		t.Error("no error")
	}
	storetest.Whole(t, storetest.Open(t, b.to, warmlog.Options{}), "orders", 0, savedMessages)
}
