package faults_test

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

func TestOwnChangesOfTheFilesAreNoLoss(t *testing.T) {
	t.Parallel()
	s := storetest.Create(t, t.TempDir(), storetest.ManualRetention(warmlog.Options{}))
	must(t, s.SetRetention(warmlog.Retention{MaxBytes: 2 << 16}))
	ctx, cancel := context.WithCancel(t.Context())
	var checking sync.WaitGroup
	defer checking.Wait()
	defer cancel()
	checking.Go(func() {
		for ctx.Err() == nil {
			parts.Of(s).Appender.CheckFiles()
		}
	})
	for round := range 20 {
		storetest.Append(t, s, "orders", 0, 0, 600)
		_, err := s.Retain(ctx)
		must(t, err)
		end := s.Stats().Written
		storetest.Append(t, s, "orders", 0, 0, 300)
		must(t, s.SetRole(ctx, getmessage.Slave))
		must(t, parts.Of(s).Truncate(ctx, end))
		if round%2 == 1 {
			must(t, parts.Of(s).StartOver(ctx))
		}
		must(t, s.SetRole(ctx, getmessage.Master))
	}
	must(t, s.Health())
}

func TestIdleStoreWritesNothing(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		dir, past := t.TempDir(), time.Unix(1, 0)
		idleStore(t, dir, warmlog.Options{})
		must(t, filepath.Walk(dir, func(path string, _ fs.FileInfo, err error) error {
			return errors.Join(err, os.Chtimes(path, past, past))
		}))
		time.Sleep(time.Minute)
		must(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
			if err == nil && !info.ModTime().Equal(past) {
				t.Errorf("%s has changed", path)
			}
			return err
		}))
	})
}

// hangingSyncs is an observer that keeps each sync from ending until it is closed.
type hangingSyncs chan struct{}

func (hangingSyncs) Dispatched(int)              {}
func (hangingSyncs) Pulled(*getmessage.Batch)    {}
func (hangingSyncs) ColdRead(int, time.Duration) {}
func (h hangingSyncs) Synced(time.Duration)      { <-h }

func TestHangingSyncIsARefusalOnlyAboveMaxUnsynced(t *testing.T) {
	bubble.Each(t, map[string]int64{"no limit": 0, "below": 1 << 20, "above": 100}, func(t *testing.T, limit int64) {
		s, syncs := storetest.Create(t, t.TempDir(), warmlog.Options{MaxUnsynced: limit}), make(hangingSyncs)
		s.Observe(syncs)
		storetest.Append(t, s, "orders", 0, 0, 1)
		time.Sleep(12 * time.Second)
		refusal := parts.Of(s).Health.Refusal()
		_, err := s.Append(t.Context(), storetest.Message("orders", 0, 1, 200))
		if isBusy := limit == 100; errors.Is(refusal, warmlog.ErrBusy) != isBusy || (err != nil) != isBusy {
			t.Errorf("the refusal is %v, and an append returns %v", refusal, err)
		}
		close(syncs)
		must(t, parts.Of(s).Flush(t.Context(), s.Stats().Written))
		storetest.Append(t, s, "orders", 0, 2, 1)
		time.Sleep(noticeTime)
		must(t, s.Health())
	})
}
