package checkpoint_test

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/testing/enginetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

func TestRepeatedFailuresKeepTheEntriesAndNothingElse(t *testing.T) {
	p := enginetest.NewParts(t)
	p.Dispatch(t, 0, 6)
	dir := consumequeue.Dir(p.Paths.ConsumeQueue(), enginetest.Topic, 0)
	second := filepath.Join(dir, layout.FileName(p.Dispatcher.QueueFileSize()))
	must(t, os.MkdirAll(second, 0o755))
	for range 50 {
		if p.Checkpoints.Save(t.Context()) == nil {
			t.Fatal("a checkpoint succeeds with a directory in place of a queue file")
		}
	}
	if entries, paths := p.Health.Backlog().Entries(), p.Checkpoints.UnsyncedPaths(); entries != 6 || paths > 5 {
		t.Errorf("%d entries and %d paths wait, want 6 and at most 5", entries, paths)
	}
	must(t, os.Remove(second))
	must(t, p.Checkpoints.Save(t.Context()))
	if n := p.Health.Backlog().Entries(); n != 0 {
		t.Errorf("%d entries wait after a checkpoint", n)
	}
}

// Such a failure takes no memory, so it must not stop appends.
func TestCheckpointThatFailsAfterItsEntriesEmptiesTheBacklog(t *testing.T) {
	p := enginetest.NewParts(t)
	p.Dispatch(t, 0, 3)
	must(t, os.Mkdir(p.Paths.QueueTable(0), 0o755))
	if err := p.Checkpoints.Save(t.Context()); err == nil || p.Health.Backlog().Entries() != 0 {
		t.Errorf("%d entries wait after %v", p.Health.Backlog().Entries(), err)
	}
}

func TestManyEntriesStartACheckpointAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := enginetest.NewParts(t)
		ctx, cancel := context.WithCancel(t.Context())
		var loop sync.WaitGroup
		defer loop.Wait()
		defer cancel()
		loop.Go(func() { p.Checkpoints.SyncLoop(ctx) })
		p.Dispatch(t, 0, 1)
		if synctest.Wait(); p.Checkpoints.Offset() != 0 {
			t.Error("one entry has started a checkpoint")
		}
		p.Health.Backlog().Add(health.MaxBacklog / 4)
		if synctest.Wait(); p.Checkpoints.Offset() != p.Max() {
			t.Errorf("the checkpoint is at %d, want %d", p.Checkpoints.Offset(), p.Max())
		}
	})
}

func TestIdleStoreRepeatsAFailedSyncOfTheIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := enginetest.NewParts(t)
		must(t, os.WriteFile(p.Paths.Index(), nil, 0o644))
		p.Dispatch(t, 0, 2)
		must(t, p.Checkpoints.Save(t.Context()))
		isBehind := func() bool { return p.Health.IsSet(health.IndexBehind, p.Paths.Index()) }
		if !isBehind() {
			t.Fatal("the index is not behind")
		}
		must(t, os.Remove(p.Paths.Index()))
		ctx, stop := context.WithCancel(t.Context())
		var loop sync.WaitGroup
		defer loop.Wait()
		defer stop()
		loop.Go(func() { p.Checkpoints.SyncLoop(ctx) })
		waitfor.Equal(t, "the condition index-behind", false, isBehind)
	})
}
