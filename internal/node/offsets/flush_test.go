package offsets

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/warmlog/warmlog/internal/files/tables"
)

func TestCallersShareAFlushAndCanLeaveIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		syncs, disk := 0, make(chan struct{})
		table := load(t, t.TempDir(), &fakeLog{visible: 20, flush: func(context.Context, int64) error {
			syncs++
			<-disk
			return nil
		}})
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := table.SyncTable(ctx); !errors.Is(err, context.Canceled) {
			t.Errorf("while the disk stalls: %v", err)
		}
		synctest.Wait()
		var callers sync.WaitGroup
		for range 10 {
			callers.Go(func() {
				if err := errors.Join(table.Commit(billing, 20), table.SyncTable(t.Context())); err != nil {
					t.Error(err)
				}
			})
		}
		synctest.Wait()
		if _, _, err := tables.LoadOffsets(filePath(table.options.Dir)); err == nil {
			t.Error("the offsets are saved before the log")
		}
		close(disk)
		callers.Wait()
		if syncs != 2 {
			t.Errorf("%d syncs, want one for the first caller and one for the others", syncs)
		}
	})
}

func TestOnlyAFlushAfterTheRequestConfirmsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var failure error
		dir := t.TempDir()
		master := load(t, dir, &fakeLog{})
		slave := load(t, t.TempDir(), &fakeLog{flush: func(context.Context, int64) error { return failure }})
		isConfirmed := func(want bool) {
			t.Helper()
			number := master.RequestFlush()
			must(t, slave.Merge("a", master.Encode()))
			synctest.Wait()
			must(t, master.Merge("b", slave.Encode()))
			if got := slices.Contains(master.confirmations.confirmers(number), "b"); got != want {
				t.Errorf("request %d is confirmed: %t", number, got)
			}
		}
		isConfirmed(true)
		failure = errors.New("the disk fails")
		isConfirmed(false)
		must(t, master.Close())
		master = load(t, dir, &fakeLog{}) // its requests begin at 1 again
		isConfirmed(false)
		failure = nil
		isConfirmed(true)
	})
}
