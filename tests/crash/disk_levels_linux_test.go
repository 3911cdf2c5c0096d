package crash_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"golang.org/x/sys/unix"
)

// fillTo fills a disk to a percentage with a filler file. It stops half a percent below, so that a few blocks of
// the store do not reach the next percent.
func fillTo(t *testing.T, dir string, percent int) {
	t.Helper()
	path := filepath.Join(dir, "filler")
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	must(t, err)
	defer f.Close()
	level := func() (used, all, block int64) {
		var st unix.Statfs_t
		must(t, unix.Fstatfs(int(f.Fd()), &st))
		used = int64(st.Blocks - st.Bfree)
		return used, used + int64(st.Bavail), int64(st.Bsize)
	}
	for range 20 { // the block map of the file takes space, too
		used, all, block := level()
		more := (all*int64(2*percent-1)/200 - used) * block
		if percent == 100 {
			more = (all - used) * block
		}
		st, err := f.Stat()
		must(t, err)
		switch {
		case more < 0:
			must(t, f.Truncate(max(0, st.Size()+more)))
		case more > 0:
			err := unix.Fallocate(int(f.Fd()), 0, st.Size(), more)
			if errors.Is(err, unix.ENOSPC) {
				disktest.Fill(t, filepath.Dir(path)) // also the last blocks
				return
			}
			must(t, err)
		}
		if used, all, _ = level(); int((used*100+all-1)/all) == percent {
			return
		}
	}
	used, all, _ := level()
	t.Fatalf("%s: %d of %d blocks used, %d %% wanted", dir, used, all, percent)
}

// splitDisks is a store with its queues on another file system than its log.
type splitDisks struct {
	s           *warmlog.Store
	log, queues string // directories
	logDisk     string // mount point of the log's file system
	next        int64
}

func newSplitDisks(t *testing.T, durability warmlog.Durability, r warmlog.Retention) *splitDisks {
	log, queues := disktest.New(t, 64), disktest.New(t, 64)
	d := &splitDisks{logDisk: log}
	// The store is on the log's disk, and the queue directory is a bind mount.
	d.log, d.queues = filepath.Join(log, "store", "commitlog"), filepath.Join(log, "store", "consumequeue")
	must(t, os.MkdirAll(d.queues, 0o755))
	disktest.Run(t, "mount", "--bind", queues, d.queues)
	t.Cleanup(func() { disktest.Unmount(t, d.queues) })
	r.Interval = time.Hour // the store still measures its disks each second
	d.s = storetest.Create(t, filepath.Dir(d.log), warmlog.Options{SegmentSize: 1 << 20, Durability: durability, Retention: r})
	t.Cleanup(func() { must(t, d.s.Close()) })
	return d
}

func (d *splitDisks) append() error { return d.appendBody(4000) }

func (d *splitDisks) appendBody(size int) error {
	_, err := d.s.Append(context.Background(), storetest.Message("orders", 0, d.next, size))
	if err == nil {
		d.next++
	}
	return err
}

// names returns the conditions of a directory.
func (d *splitDisks) names(dir string) string {
	var names []string
	for _, c := range d.s.Stats().Conditions {
		if c.Path == dir {
			names = append(names, c.Name)
		}
	}
	return strings.Join(names, " ")
}

// Both disks are filled and emptied three times. Each level sets its condition for that disk only. The condition
// ends when usage is clearly below the level, and appends resume without a restart.
func TestDiskLevelsPerFileSystem(t *testing.T) {
	t.Parallel()
	never := storetest.StuckAt("orders", 0, map[string]int64{"stuck": 0})
	d := newSplitDisks(t, warmlog.Written, warmlog.Retention{WarnAbove: 75, DeleteAbove: 85, RefuseAbove: 90, KeepUnread: true, Readers: never})
	// Several segments, kept because of the unread messages. The store creates the next one in the background, which
	// takes 2 % of the disk. So the test waits for it, and its later messages fit into the rest of the current one.
	const nextSegment = 3 << 20
	for parts.Of(d.s).Ends().Written < nextSegment-64<<10 {
		must(t, d.append())
	}
	waitfor.Success(t, "the next segment", func() error {
		_, err := os.Stat(filepath.Join(d.log, layout.FileName(nextSegment)))
		return err
	})
	must(t, d.s.Dispatch(context.Background()))
	steps := []struct {
		percent     int
		warn, clean bool
		refuse      bool
	}{
		{70, false, false, false}, {76, true, false, false}, {86, true, true, false}, {90, true, true, false}, {91, true, true, true}, {100, true, true, true},
		{89, true, true, true}, {88, true, true, false}, {84, true, true, false}, {83, true, false, false}, {74, true, false, false}, {73, false, false, false},
	}
	for round := range 3 {
		for _, disk := range []struct{ dir, other string }{{d.log, d.queues}, {d.queues, d.log}} {
			root := disk.dir
			if disk.dir == d.log {
				root = d.logDisk
			}
			for _, step := range steps {
				fillTo(t, root, step.percent)
				_, err := d.s.Retain(context.Background())
				must(t, err)
				var want []string
				if step.warn {
					want = append(want, warmlog.DiskWarning)
				}
				if step.refuse {
					want = append(want, warmlog.DiskFull)
				}
				if step.clean && disk.dir == d.log { // a full queue disk does not cause deletions
					want = append(want, warmlog.DiskCleaning, warmlog.KeptUnread)
				}
				got := d.names(disk.dir)
				if len(strings.Fields(got)) != len(want) {
					t.Errorf("round %d, %s at %d %%: %q, want %q", round, filepath.Base(disk.dir), step.percent, got, want)
				}
				for _, name := range want {
					if !strings.Contains(got, name) {
						t.Errorf("round %d, %s at %d %%: %q, want %s", round, filepath.Base(disk.dir), step.percent, got, name)
					}
				}
				if other := d.names(disk.other); other != "" {
					t.Errorf("%s at %d %%: %s has %q", filepath.Base(disk.dir), step.percent, filepath.Base(disk.other), other)
				}
				err, health := d.appendBody(100), d.s.Health()
				if !step.refuse {
					if err != nil || errors.Is(health, warmlog.ErrNoSpace) {
						t.Errorf("round %d, %s at %d %%: append: %v, health: %v", round, filepath.Base(disk.dir), step.percent, err, health)
					}
					continue
				}
				for _, err := range []error{err, health} {
					if !errors.Is(err, warmlog.ErrNoSpace) || !strings.Contains(err.Error(), disk.dir+":") || !strings.Contains(err.Error(), "limit 90 %") ||
						!strings.Contains(err.Error(), fmt.Sprintf("file system use %d %%", step.percent)) {
						t.Errorf("round %d, %s at %d %%: %v", round, filepath.Base(disk.dir), step.percent, err)
					}
				}
			}
			disktest.Free(t, filepath.Join(root, "filler"))
			_, err := d.s.Retain(context.Background())
			must(t, err)
		}
	}
	must(t, d.s.Checkpoint(context.Background())) // one in the background may have met a full disk
	if h := d.s.Health(); h != nil {
		t.Errorf("after the last round: %v", h)
	}
}

// A disk without configured levels is full. The failed append reports it, and the conditions of log and
// checkpoint end when space is free, without a further append.
func TestConditionsEndWithFreeSpace(t *testing.T) {
	t.Parallel()
	d := newSplitDisks(t, warmlog.Written, warmlog.Retention{})
	ctx := context.Background()
	must(t, d.append())
	must(t, d.s.Dispatch(ctx))
	for range 3 {
		for _, root := range []string{d.logDisk, d.queues} {
			filler := disktest.Fill(t, root)
			if root == d.logDisk {
				var err error
				for range 1000 {
					if err = d.append(); err != nil {
						break
					}
				}
				if !errors.Is(err, warmlog.ErrNoSpace) || !strings.Contains(err.Error(), filepath.Dir(d.log)) || d.names(d.log) != warmlog.NoSpace {
					t.Errorf("%v; %q", err, d.names(d.log))
				}
			} else {
				must(t, d.append()) // the log has room
			}
			must(t, d.s.Dispatch(ctx))
			// The queue file has its space. The checkpoint needs new blocks on the log's disk.
			if err := d.s.Checkpoint(ctx); err != nil && d.names(filepath.Dir(d.log)) != warmlog.NoCheckpoint {
				t.Errorf("checkpoint: %v; %q", err, d.names(filepath.Dir(d.log)))
			}
			disktest.Free(t, filler)
			_, err := d.s.Retain(ctx) // measures the free space
			must(t, err)
			must(t, d.s.Checkpoint(ctx))
			if h := d.s.Health(); h != nil || len(d.s.Stats().Conditions) > 0 {
				t.Errorf("after space was freed: %v, %+v", h, d.s.Stats().Conditions)
			}
			must(t, d.append())
		}
	}
	storetest.Whole(t, d.s, "orders", 0, d.next)
}

// A deletion blocks because the log's file system is frozen. The store still measures its disks: appends are
// refused above the limit and accepted again below it.
func TestDiskLevelsDuringSlowDeletion(t *testing.T) {
	// Flushed has no writable mapping. A page fault on the frozen disk would block the garbage collector, and so the test.
	newDisks := func(t *testing.T) *splitDisks {
		return newSplitDisks(t, warmlog.Flushed, warmlog.Retention{MaxBytes: 2 << 20, RefuseAbove: 90})
	}
	t.Run("at the evidence", func(t *testing.T) {
		checkLevelsDuringDeletion(t, newDisks(t), func() bool { return isWaitingIn("WriteExpiry") })
	})
	t.Run("at the segment", func(t *testing.T) {
		d := newDisks(t)
		evidence := layout.Store(d.s.Dir()).Expired()
		must(t, os.Remove(evidence))
		must(t, os.Symlink(filepath.Join(t.TempDir(), "expired"), evidence)) // on a disk that is not frozen
		checkLevelsDuringDeletion(t, d, func() bool { return inCall(t, unix.SYS_UNLINKAT) })
	})
}

func checkLevelsDuringDeletion(t *testing.T, d *splitDisks, isBlocked func() bool) {
	t.Helper()
	ctx := context.Background()
	for ; d.next < 9; d.next++ {
		_, err := d.s.Append(ctx, storetest.Message("orders", 0, d.next, 500_000))
		must(t, err)
	}
	must(t, d.s.Dispatch(ctx))
	must(t, d.s.Checkpoint(ctx))
	disktest.Run(t, "fsfreeze", "-f", d.logDisk)
	thawed := false
	thaw := func() {
		if !thawed {
			thawed = true
			disktest.Run(t, "fsfreeze", "-u", d.logDisk)
		}
	}
	defer thaw()
	gone := make(chan []warmlog.Expired, 1)
	go func() {
		all, err := d.s.Retain(ctx)
		if err != nil {
			t.Error(err)
		}
		gone <- all
	}()
	storetest.Await(t, "a blocked deletion", isBlocked)
	fillTo(t, d.queues, 95)
	condition := func() string { return d.names(d.queues) }
	waitfor.Equal(t, "the condition of the queue disk", warmlog.DiskFull, condition)
	if err := d.append(); !errors.Is(err, warmlog.ErrNoSpace) || !strings.Contains(err.Error(), d.queues) {
		t.Errorf("append: %v", err)
	}
	disktest.Free(t, filepath.Join(d.queues, "filler"))
	waitfor.Equal(t, "the end of the condition", "", condition)
	if len(gone) > 0 {
		t.Error("the deletion ended too early for this test")
	}
	thaw()
	if all := waitfor.Receive(t, "the deletion", gone); len(all) == 0 {
		t.Error("nothing was deleted")
	}
	must(t, d.append())
}

// inCall reports whether a thread of this process is in the given system call.
func inCall(t *testing.T, number int) bool {
	t.Helper()
	all, err := filepath.Glob("/proc/self/task/*/syscall")
	must(t, err)
	for _, path := range all {
		if b, err := os.ReadFile(path); err == nil && strings.HasPrefix(string(b), fmt.Sprintf("%d ", number)) {
			return true
		}
	}
	return false
}
