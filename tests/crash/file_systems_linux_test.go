package crash_test

import (
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// Each append follows a sync, after which btrfs would copy the last page. The segment has either been created by the
// store, or is a copy without the attribute that prevents this.
func TestOverwritesOnAFullDiskDoNotFailTheStore(t *testing.T) {
	onEachDisk(t, func(t *testing.T, disk string, o warmlog.Options) {
		created, copied := filepath.Join(disk, "created"), filepath.Join(disk, "copied")
		s := storetest.Create(t, created, o)
		must(t, appendRound(t, s, "orders", 1, 100))
		must(t, s.Close())
		copyBlocks(t, created, copied)
		stores := []*warmlog.Store{storetest.Create(t, created, o), storetest.Create(t, copied, o)}
		for _, s := range stores {
			must(t, appendRound(t, s, "orders", 1, 100))
			must(t, s.Checkpoint(t.Context()))
		}
		var filler string
		for _, s := range stores {
			filler = storetest.FillDisk(t, s, disk)
			appendUntilFull(t, s, 1, 5000)
			must(t, s.Checkpoint(t.Context()))
		}
		disktest.Free(t, filler)
		for _, s := range stores {
			awaitAppend(t, s)
			storetest.Sound(t, s)
			must(t, s.Close())
		}
	})
}

// btrfs and XFS report freed space late. Runs in quick succession delete no more than the first one.
func TestRetentionDeletesOnlyTheExcess(t *testing.T) {
	t.Parallel()
	disktest.Each(t, func(t *testing.T, kind disktest.Kind) {
		disk := kind.New(t, int64(32+os.Getpagesize()/(8<<10))) // the reserve grows with the size of a page
		s := storetest.Create(t, filepath.Join(disk, "store"), warmlog.Options{SegmentSize: 1 << 20})
		for range 24 * 10 {
			must(t, appendRound(t, s, "orders", 1, 100_000))
		}
		must(t, s.Checkpoint(t.Context()))
		disktest.Run(t, "sync", "-f", disk)
		used, all, err := s.Disk()
		must(t, err)
		before := len(s.Segments())
		must(t, s.SetRetention(warmlog.Retention{DeleteAbove: int((100*used - 1) / all), Interval: time.Hour}))
		for range 10 {
			_, err := s.Retain(t.Context())
			must(t, err)
		}
		// The use is up to 1 % above the limit, and retention continues to 2 % below it.
		if deleted, limit := before-len(s.Segments()), int(3*all/100>>20)+2; deleted == 0 || deleted > limit {
			t.Errorf("%d of %d segments are deleted, want 1 to %d", deleted, before, limit)
		}
		must(t, s.Close())
	})
}

// XFS refuses an allocation that is larger than the free space, even if the range has all its blocks.
func TestRestartAllocatesFromTheEndOfTheLog(t *testing.T) {
	t.Parallel()
	disktest.Each(t, func(t *testing.T, kind disktest.Kind) {
		dir := filepath.Join(kind.New(t, 24), "store")
		o := warmlog.Options{SegmentSize: 64 << 20}
		s := storetest.Create(t, dir, o)
		for range 130 {
			must(t, appendRound(t, s, "orders", 1, 100_000))
		}
		must(t, s.Close())
		s = storetest.Create(t, dir, o)
		must(t, appendRound(t, s, "orders", 1, 100_000))
		must(t, s.Close())
	})
}

func TestDiskWithoutASizeTakesMessages(t *testing.T) {
	t.Parallel()
	o := warmlog.Options{SegmentSize: smallSegment, Retention: warmlog.RocketMQRetention()}
	s := storetest.Create(t, disktest.Tmpfs.New(t, 0), o)
	for range 10 {
		must(t, appendRound(t, s, "orders", 1, 100_000))
	}
	must(t, s.Health())
	must(t, s.Close())
}

// Space that becomes free during a run of retention saves the remaining segments.
func TestRetentionStopsWhenAnotherProcessFreesTheDisk(t *testing.T) {
	disk := disktest.Tmpfs.New(t, 8)
	var filler string
	var deleted atomic.Int64
	o := warmlog.Options{SegmentSize: 256 << 10}
	o.Events.Expired = func(warmlog.Expired) {
		if deleted.Add(1) == 1 {
			disktest.Free(t, filler)
		}
	}
	s := storetest.Create(t, filepath.Join(disk, "store"), o)
	for range 100 {
		must(t, appendRound(t, s, "orders", 1, 20_000))
	}
	filler = storetest.FillDisk(t, s, disk)
	must(t, s.SetRetention(warmlog.Retention{DeleteAbove: 50}))
	_, err := s.Retain(t.Context())
	if deleted.Load() != 1 || err != nil {
		t.Errorf("%d segments are deleted: %v", deleted.Load(), err)
	}
}
