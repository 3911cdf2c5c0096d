package backlogcache_test

import (
	"iter"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// onSmallDisk returns a store with a log of 16 MiB, and a cache of a fifth of that, on a disk of its own.
func onSmallDisk(t *testing.T, r warmlog.Retention) *fixture {
	f := newFixtureIn(t, filepath.Join(disktest.New(t, 64), "store"), warmlog.Options{Retention: r})
	f.move("billing", 0, 1)
	f.lag().fill(8)
	must(t, f.store.Checkpoint(t.Context()))
	return f
}

// fillTo lets another program fill the disk of a directory up to a percentage, and some bytes more.
func fillTo(t *testing.T, dir string, percent, more int64) {
	usage, err := fsutil.DiskUsage(dir)
	must(t, err)
	file, err := os.CreateTemp(filepath.Dir(dir), "filler")
	must(t, err)
	defer file.Close()
	must(t, fsutil.Allocate(file, 0, usage.All*percent/100+more-usage.Used))
}

func TestCacheShrinksLongBeforeALimit(t *testing.T) {
	f := onSmallDisk(t, warmlog.Retention{WarnAbove: 80}) // the cache may fill 70 %
	whole := f.checkSize()
	fillTo(t, f.dir, 70, whole/2)
	step(t, f.store)
	if size := f.checkSize(); size < whole/4 || size > whole*3/4 {
		t.Errorf("%d bytes of %d stay", size, whole)
	}
	written := f.stats().CacheWrittenBytes
	if f.fill(4); f.stats().CacheWrittenBytes > written+horizon/4 { // the first step can find a range of room
		t.Errorf("%d bytes were written to a disk without plenty of space", f.stats().CacheWrittenBytes-written)
	}
}

// Another program fills the disk so far that only the cache exceeds the limit.
func TestCacheGoesBeforeALimitApplies(t *testing.T) {
	for name, r := range map[string]warmlog.Retention{
		"warn": {WarnAbove: 80}, "delete": {DeleteAbove: 80}, "refuse": {RefuseAbove: 80},
	} {
		t.Run(name, func(t *testing.T) {
			f := onSmallDisk(t, r)
			fillTo(t, f.dir, 81, 0)
			p := parts.Of(f.store)
			_, err := p.Health.Measure(p.Retention.DiskLimits)
			must(t, err)
			conditions := f.store.Stats().Conditions
			deleted, err := f.store.Retain(t.Context())
			if err != nil || len(deleted) > 0 || len(conditions) > 0 {
				t.Errorf("deleted %v, conditions %v, error %v", deleted, conditions, err)
			}
		})
	}
}

// stall blocks the cache within a step until the test ends, so that it cannot shrink by itself.
func (f *fixture) stall() {
	f.blockInReaders(func() { parts.Of(f.store).BacklogCache.Step(f.Context()) })
}

// blockInReaders begins a call that lists the groups, and holds it there until the test ends.
func (f *fixture) blockInReaders(call func()) {
	var once sync.Once
	entered := make(chan struct{})
	f.options.Retention.Readers = func(string, int32) iter.Seq2[string, int64] {
		once.Do(func() { close(entered) })
		<-f.Context().Done()
		return nil
	}
	must(f, f.store.SetRetention(f.options.Retention))
	go call() // Close waits for it
	waitfor.Receive(f, "the list of groups", entered)
}

func TestCacheShrinksWhileItWaitsForRetention(t *testing.T) {
	f := onSmallDisk(t, warmlog.Retention{WarnAbove: 80}) // the cache may fill 70 %
	p := parts.Of(f.store)
	f.blockInReaders(func() { _, _, _ = p.Retention.Positions(t.Context(), func() {}) }) // it has the lock of a run
	go p.BacklogCache.Step(t.Context())
	for range 2 { // a step shrinks once before it waits
		before := p.BacklogCache.Bytes()
		fillTo(t, f.dir, 70, before/3)
		waitfor.True(t, "a smaller cache, whose files are gone", func() bool {
			usage, err := fsutil.DiskUsage(f.dir)
			must(t, err)
			return p.BacklogCache.Bytes() < before && usage.Used <= usage.All*70/100
		})
	}
}

func TestAppendsTakeTheSpaceOfTheCache(t *testing.T) {
	f := onSmallDisk(t, warmlog.Retention{})
	f.stall()
	disktest.Fill(t, filepath.Dir(f.dir))
	// Beyond what is allocated ahead, only the cache has space for these.
	p := parts.Of(f.store)
	free, _, err := work.FreeSpace(p.Paths, p.Log, p.Appender, p.Reserve)
	must(t, err)
	for end := f.end() + free - horizon; f.end() < end; f.rounds++ {
		_, err := f.store.Put(t.Context(), warmlog.PutOptions{}, round(f.rounds)...)
		must(t, err)
	}
	if size := f.checkSize(); size != 0 || free < 2*horizon {
		t.Errorf("%d bytes stay, and %d counted as free", size, free)
	}
	f.drain("billing", 0)
}

func TestFullDiskOfTheLogLeavesACacheOnAnotherOne(t *testing.T) {
	dir, logDir := t.TempDir(), filepath.Join(disktest.New(t, 64), "log")
	must(t, os.Mkdir(logDir, 0o755))
	must(t, os.Symlink(logDir, filepath.Join(dir, "commitlog")))
	f := newFixtureIn(t, dir, warmlog.Options{Retention: warmlog.Retention{WarnAbove: 80}}).lag()
	whole := f.checkSize()
	fillTo(t, logDir, 85, 0)
	p := parts.Of(f.store)
	_, err := p.Health.Measure(p.Retention.DiskLimits)
	must(t, err)
	if size := f.checkSize(); size != whole || len(f.store.Stats().Conditions) == 0 {
		t.Errorf("%d bytes of %d stay, with the conditions %v", size, whole, f.store.Stats().Conditions)
	}
}
