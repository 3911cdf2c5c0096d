package crash_test

import (
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// sharedStore is a store with segments of 1 MiB on a disk of its own.
type sharedStore struct {
	*warmlog.Store
	t    *testing.T
	disk string
}

func newSharedStore(t *testing.T, kind disktest.Kind, megabytes int64) sharedStore {
	disk := kind.New(t, max(megabytes, kind.MinMegabytes()))
	store := storetest.Create(t, filepath.Join(disk, "store"), warmlog.Options{SegmentSize: 1 << 20})
	return sharedStore{store, t, disk}
}

func (s sharedStore) grow(segments int) {
	for range 4 * segments {
		_, err := s.Append(s.t.Context(), &message.Message{Topic: "T", Body: make([]byte, 255<<10)})
		storetest.Must(s.t, err)
	}
	storetest.Must(s.t, s.Checkpoint(s.t.Context()))
}

func (s sharedStore) percent() int {
	disktest.Run(s.t, "sync", "-f", s.disk)
	used, all, err := s.Disk()
	storetest.Must(s.t, err)
	return int(100 * used / all)
}

// deleteAbove sets that limit, and applies it.
func (s sharedStore) deleteAbove(percent int) {
	storetest.Must(s.t, s.SetRetention(warmlog.Retention{DeleteAbove: percent, Interval: time.Hour}))
	s.retain()
}

func (s sharedStore) retain() {
	_, err := s.Retain(s.t.Context())
	storetest.Must(s.t, err)
}

func (s sharedStore) isSet(condition string) bool {
	return storetest.Condition(s.Store, condition, filepath.Join(s.Dir(), "commitlog")) != nil
}

func (s sharedStore) backUp() (remove func()) {
	to := filepath.Join(s.disk, "copy")
	storetest.Must(s.t, s.Snapshot(s.t.Context(), to))
	return func() { storetest.Must(s.t, os.RemoveAll(to)) }
}

func (s sharedStore) reflink() (remove func()) {
	to := filepath.Join(s.disk, "copy")
	disktest.Run(s.t, "cp", "-a", "--reflink=always", filepath.Join(s.Dir(), "commitlog"), to)
	return func() { storetest.Must(s.t, os.RemoveAll(to)) }
}

func (s sharedStore) snapshot() (remove func()) {
	to := filepath.Join(s.disk, "copy")
	disktest.Run(s.t, "btrfs", "subvolume", "snapshot", s.disk, to)
	return func() { storetest.Must(s.t, os.RemoveAll(filepath.Join(to, "store"))) }
}

func (s sharedStore) holdOpen() (release func()) {
	var files []*os.File
	for _, segment := range s.Segments() {
		f, err := os.Open(segment.File)
		storetest.Must(s.t, err)
		files = append(files, f)
	}
	release = func() {
		for _, f := range files {
			_ = f.Close()
		}
	}
	s.t.Cleanup(release)
	return release
}

// The limit is so low that all segments exceed it.
func TestDeletingStopsWhenItFreesNothing(t *testing.T) {
	type sharing struct {
		kind  disktest.Kind
		share func(sharedStore) func()
	}
	rows := map[string]sharing{
		"backup":     {disktest.Ext4, sharedStore.backUp},
		"reflink":    {disktest.XFS, sharedStore.reflink},
		"snapshot":   {disktest.Btrfs, sharedStore.snapshot},
		"open files": {disktest.Tmpfs, sharedStore.holdOpen},
	}
	storetest.Each(t, rows, func(t *testing.T, row sharing) {
		const segments = 30
		s := newSharedStore(t, row.kind, 64)
		s.grow(segments)
		release := row.share(s)
		s.deleteAbove(1)
		s.retain()
		if left := len(s.Segments()); left < segments*2/3 || !s.isSet(warmlog.KeptShared) {
			t.Fatalf("%d of %d segments are left; Health: %v", left, segments, s.Health())
		}
		release()
		waitfor.True(t, "the deletion of the other segments", func() bool {
			s.retain()
			return len(s.Segments()) == 1 && !s.isSet(warmlog.KeptShared)
		})
	})
}

func TestOldBackupDoesNotStopDeletions(t *testing.T) {
	s := newSharedStore(t, disktest.Tmpfs, 64)
	s.grow(5)
	s.backUp()
	s.grow(30)
	limit := s.percent() - 1
	s.deleteAbove(limit)
	waitfor.True(t, "a disk below the limit", func() bool {
		s.retain()
		return s.percent() < limit
	})
	if left := len(s.Segments()); left < 25 {
		t.Errorf("%d segments are left", left)
	}
}

// Deletions end 2 % below DeleteAbove, but begin only above it.
func TestRaisedLimitDeletesNothingBelowIt(t *testing.T) {
	s := newSharedStore(t, disktest.Tmpfs, 64)
	s.grow(30)
	remove := s.backUp()
	s.deleteAbove(10)
	if !s.isSet(warmlog.DiskCleaning) {
		t.Fatalf("the disk is not above the limit: %+v", s.Stats().Conditions)
	}
	s.deleteAbove(s.percent() + 1)
	remove()
	s.retain()
	if low, _ := s.Bounds(); low > 0 || s.isSet(warmlog.DiskCleaning) {
		t.Errorf("the log begins at %d; conditions: %+v", low, s.Stats().Conditions)
	}
}

// While a checkpoint writes queue entries, they take their space both in the reserve and in their files.
func TestCheckpointDoesNotHideTheGainOfADeletion(t *testing.T) {
	const segment = 1 << 20
	var s *warmlog.Store
	var checkpoint sync.WaitGroup
	var hasEnded atomic.Bool
	used := func() int64 {
		bytes, _, _ := s.Disk() // after an error the checkpoint ends the wait
		return bytes
	}
	beginCheckpoint := sync.OnceFunc(func() {
		before := used()
		checkpoint.Go(func() {
			defer hasEnded.Store(true)
			if err := s.Checkpoint(t.Context()); err != nil {
				t.Error(err)
			}
		})
		for used() < before+segment && !hasEnded.Load() {
			runtime.Gosched()
		}
	})
	s = storetest.Create(t, filepath.Join(disktest.Tmpfs.New(t, 64), "store"), warmlog.Options{
		SegmentSize: segment, NoIndex: true,
		Events: warmlog.Events{Expired: func(warmlog.Expired) { beginCheckpoint() }},
	})
	add := func(queue int32, body int) {
		_, err := s.Append(t.Context(), storetest.Message("events", queue, 0, body))
		storetest.Must(t, err)
	}
	for range 5 {
		add(0, segment*3/4)
	}
	storetest.Must(t, s.Checkpoint(t.Context()))
	for queue := range int32(1000) {
		add(queue, 16)
	}
	storetest.Must(t, s.Dispatch(t.Context()))
	storetest.Must(t, s.SetRetention(warmlog.Retention{DeleteAbove: 1}))
	_, err := s.Retain(t.Context())
	checkpoint.Wait()
	if left := len(s.Segments()); err != nil || left != 1 {
		t.Errorf("%d segments are left: %v, %v", left, err, s.Stats().Conditions)
	}
}
