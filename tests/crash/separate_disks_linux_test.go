package crash_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"golang.org/x/sys/unix"
)

// The commit log is on a separate disk, by a mount or a symbolic link, from the beginning or since later. The
// store creates segments there, recovers, and truncates.
func TestCommitLogOnSeparateDisk(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	for _, link := range []bool{false, true} {
		for _, moved := range []bool{false, true} {
			for name, d := range durabilities {
				t.Run(fmt.Sprintf("link %v, moved %v, %s", link, moved, name), func(t *testing.T) {
					t.Parallel()
					disk, dir := disktest.New(t, 16), filepath.Join(t.TempDir(), "store")
					log := layout.Store(dir).CommitLog()
					o := warmlog.Options{SegmentSize: 16 << 10, QueueFileSize: 2000, Durability: d}
					n := int64(0)
					if moved {
						s := storetest.Create(t, dir, o)
						n = storetest.Append(t, s, "orders", 0, n, 100)
						must(t, s.Close())
						must(t, os.CopyFS(disk, os.DirFS(log)))
						must(t, os.RemoveAll(log))
					}
					must(t, os.MkdirAll(dir, 0o755))
					if link {
						must(t, os.Symlink(disk, log))
					} else {
						must(t, os.Mkdir(log, 0o755))
						disktest.Run(t, "mount", "--bind", disk, log)
						defer disktest.Unmount(t, log)
					}
					s := storetest.Create(t, dir, o)
					n = storetest.Append(t, s, "orders", 0, n, 200)
					must(t, s.Close())
					must(t, layout.CreateAbort(layout.Store(dir).Abort())) // as after a kill

					o.Role = getmessage.Slave
					s = storetest.Create(t, dir, o)
					storetest.Whole(t, s, "orders", 0, n)
					for v, err := range s.Records(ctx, 0) {
						must(t, err)
						if v.QueueOffset() == 60 {
							must(t, parts.Of(s).Truncate(ctx, v.PhysicalOffset()))
							break
						}
					}
					must(t, s.SetRole(ctx, getmessage.Master))
					n = storetest.Append(t, s, "orders", 0, 60, 200)
					storetest.Whole(t, s, "orders", 0, n)
					storetest.Sound(t, s)
					must(t, s.Close())
				})
			}
		}
	}
}

// The removal of queue files blocks because their disk is frozen. Consumers still get new messages of all
// queues.
func TestDispatchDuringSlowFileRemoval(t *testing.T) {
	ctx := context.Background()
	for name, remove := range map[string]func(s *warmlog.Store) error{
		"retention": func(s *warmlog.Store) error { _, err := s.Retain(ctx); return err },
		"deletion":  func(s *warmlog.Store) error { return s.DeleteTopic(ctx, "doomed") },
	} {
		t.Run(name, func(t *testing.T) {
			disk, dir := disktest.New(t, 32), t.TempDir()
			must(t, os.Symlink(disk, layout.Store(dir).ConsumeQueue()))
			o := warmlog.Options{SegmentSize: 16 << 10, QueueFileSize: 2000}
			s := storetest.Create(t, dir, o)
			storetest.Append(t, s, "doomed", 0, 0, 300)
			n := storetest.Append(t, s, "orders", 0, 0, 100)
			must(t, s.Close())
			o.Retention = warmlog.Retention{MaxBytes: 50 << 10}
			o = storetest.ManualRetention(o)
			if name == "deletion" {
				o.Retention = warmlog.Retention{}
			}
			disktest.Run(t, "fsfreeze", "-f", disk)
			thaw := func() { disktest.Run(t, "fsfreeze", "-u", disk) }
			defer func() { thaw() }()
			s = storetest.Create(t, dir, o)
			removed := make(chan error, 1)
			go func() { removed <- remove(s) }()
			storetest.Await(t, "a blocked removal", func() bool { return inCall(t, unix.SYS_UNLINKAT) })
			for range 50 {
				for _, topic := range []string{"doomed", "orders"} {
					_, err := s.Append(ctx, storetest.Message(topic, 0, n, 100))
					must(t, err)
				}
				n++
				must(t, s.Dispatch(ctx))
				if end, err := s.QueueEnd(ctx, "orders", 0); err != nil || end != n {
					t.Fatalf("the queue ends at %d, not %d: %v", end, n, err)
				}
			}
			if len(removed) > 0 {
				t.Error("the removal ended too early for this test")
			}
			thaw()
			thaw = func() {}
			must(t, waitfor.Receive(t, "the removal", removed))
			must(t, s.Close())
		})
	}
}

// The disk of the key index is full. Retention still deletes segments, and searches find all keys of the log,
// before and after space is free.
func TestRetentionWhileIndexDiskIsFull(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	storetest.Each(t, durabilities, func(t *testing.T, d warmlog.Durability) {
		disk, dir := disktest.New(t, 16), t.TempDir()
		must(t, os.Symlink(disk, layout.Store(dir).Index()))
		s := storetest.Create(t, dir, warmlog.Options{SegmentSize: 16 << 10, Durability: d, Retention: warmlog.Retention{MaxBytes: 64 << 10, Interval: time.Hour}})
		next := int64(0)
		add := func(n int) {
			t.Helper()
			for range n {
				m := storetest.Message("orders", 0, next, 200)
				m.Keys = fmt.Sprint("k", next)
				_, err := s.Append(ctx, m)
				must(t, err)
				next++
			}
			waitfor.Call(t, "dispatch", s.Dispatch) // retention keeps records that are not dispatched
		}
		found := func() {
			t.Helper()
			low, _, err := s.QueueBounds(ctx, "orders", 0)
			must(t, err)
			for off := low; off < next; off += 7 {
				if got, err := s.FindByKey(ctx, warmlog.KeyQuery{Topic: "orders", Key: fmt.Sprint("k", off)}); err != nil || len(got.Offsets) != 1 {
					t.Fatalf("key of message %d: %v, %v", off, got, err)
				}
			}
		}
		add(50)
		must(t, s.Checkpoint(ctx))
		filler := disktest.Fill(t, disk)
		for range 3 {
			add(400)
			before, _ := s.Bounds()
			_, err := s.Retain(ctx)
			must(t, err)
			if low, high := s.Bounds(); low == before || high-low > 96<<10 {
				t.Fatalf("the log is [%d, %d)", low, high)
			}
			if storetest.Condition(s, warmlog.IndexBehind, layout.Store(dir).Index()) == nil {
				t.Errorf("no condition reports the index: %+v", s.Stats().Conditions)
			}
			found()
		}
		disktest.Free(t, filler)
		must(t, s.Checkpoint(ctx))
		if c := s.Stats().Conditions; len(c) > 0 {
			t.Errorf("after space was freed: %+v", c)
		}
		found()
		storetest.Sound(t, s)
		must(t, s.Close())
	})
}
