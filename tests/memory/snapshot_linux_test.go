package memory_test

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// runningStore returns an open store with a number of bytes in one segment, which a snapshot has to copy.
func runningStore(t *testing.T, dir string, size int) *warmlog.Store {
	const body = 64 << 10
	o := warmlog.Options{SegmentSize: 2 * int64(size)}
	s := open(t, dir, o)
	for i := range size / body {
		_, err := s.Append(t.Context(), storetest.Message("t", 0, int64(i), body))
		must(t, err)
	}
	must(t, s.Close())
	storetest.EvictStore(t, dir)
	return open(t, dir, o)
}

// The reads and the writes of a snapshot go through the store's scheduler, whose rate limit gives a lower bound of the
// time. The copy never gathers in the page cache.
func TestSnapshotIsPacedAndLeavesPageCacheAlone(t *testing.T) {
	const size, rate = 16 << 20, 32 << 20
	dir := t.TempDir()
	s := runningStore(t, dir, size)
	parts.Of(s).Disk.SetRateLimit(rate)
	storetest.Retry(t, func(t *testing.T) error {
		to := filepath.Join(t.TempDir(), "copy")
		before, began := storetest.ResidencyOf(t, dir), time.Now()
		peak := storetest.PeakResidency(t, []string{to + ".partial/*"}, func() { must(t, s.Snapshot(t.Context(), to)) })
		if took, least := time.Since(began), 2*size*time.Second/rate*9/10; took < least && !sharesBlocks(dir) {
			t.Errorf("the snapshot took %v, want at least %v", took, least)
		}
		if peak > size/2 {
			t.Errorf("%d bytes of the copy were resident", peak)
		}
		err := storetest.ResidencyOf(t, dir, to).Compare(before)
		if v, corrupt := storetest.Verify(t, to); len(corrupt) > 0 || v.Bytes < size {
			t.Errorf("%+v: %v", v, corrupt)
		}
		return err
	})
}

// sharesBlocks reports whether a directory is on one of the file systems with reflinks.
func sharesBlocks(dir string) bool { return fsutil.NeedsWorkingSpace(dir) }

func TestSlowSnapshotEndsWithItsContext(t *testing.T) {
	s := storetest.Open(t, coldStore(t, 100), warmlog.Options{})
	parts.Of(s).Disk.SetRateLimit(100 << 10)
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	to := filepath.Join(t.TempDir(), "copy")
	err := s.Snapshot(ctx, to)
	if _, missing := os.Stat(to); !errors.Is(err, context.DeadlineExceeded) || !errors.Is(missing, fs.ErrNotExist) {
		t.Errorf("%v; the copy: %v", err, missing)
	}
}

func TestSnapshotSharesBlocksWhereItCan(t *testing.T) {
	const size = 16 << 20
	disk := disktest.XFS.New(t, 300)
	s := runningStore(t, filepath.Join(disk, "store"), size)
	to := filepath.Join(disk, "copy")
	written := func() int64 {
		var use syscall.Rusage
		must(t, syscall.Getrusage(syscall.RUSAGE_SELF, &use))
		return use.Oublock * 512
	}
	before := written()
	must(t, s.Snapshot(t.Context(), to))
	if n := written() - before; n > size/2 {
		t.Errorf("%d bytes were written", n)
	}
	if v, corrupt := storetest.Verify(t, to); len(corrupt) > 0 || v.Bytes < size {
		t.Errorf("%+v: %v", v, corrupt)
	}
	must(t, s.Close())
}

func TestMaxDiskRateIsChecked(t *testing.T) {
	for _, o := range []warmlog.Options{{MaxDiskRate: 1}, {MaxDiskRate: -1, ReadOnly: true}} {
		if _, err := warmlog.Open(t.TempDir(), o); err == nil || !strings.Contains(err.Error(), "Options.MaxDiskRate") {
			t.Errorf("%d: %v", o.MaxDiskRate, err)
		}
	}
}
