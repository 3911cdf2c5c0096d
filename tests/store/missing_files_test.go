package store_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/offline"
)

// runAgain checks that a queue has n messages, appends 20 more at the end of the log, and lets a follower
// copy all of it. It checks the store again after a kill and after a close, and returns its directory.
func runAgain(t *testing.T, s *warmlog.Store, dir string, o warmlog.Options, n int64) string {
	t.Helper()
	for _, kill := range []bool{true, false} {
		storetest.Whole(t, s, "orders", 0, n)
		_, end := s.Bounds()
		r, err := s.Append(context.Background(), storetest.Message("orders", 0, n, 200))
		must(t, err)
		if r.QueueOffset != n || r.PhysicalOffset != end && r.PhysicalOffset%o.SegmentSize != 0 {
			t.Errorf("message %d lies at %d and has offset %d; the log ended at %d", n, r.PhysicalOffset, r.QueueOffset, end)
		}
		n = storetest.Append(t, s, "orders", 0, n+1, 19)
		s, dir = again(t, s, dir, o, kill)
	}
	storetest.Whole(t, s, "orders", 0, n)
	storetest.Sound(t, s)
	if o.SegmentSize == replicaSegment {
		follower := storetest.Create(t, t.TempDir(), replicaOptions(warmlog.Written, getmessage.Slave))
		replicate(t, follower, s, parts.Of(s).Ends().Written)
		storetest.Whole(t, follower, "orders", 0, n)
		must(t, follower.Close())
	}
	must(t, s.Close())
	return dir
}

// The commit log is restored from a backup that is older than the rest of the store. The store opens, names
// the lost range, and continues at the real end of the log. There is no hole, and later messages are safe.
func TestLogOlderThanTheRestOfTheStore(t *testing.T) {
	for _, d := range []warmlog.Durability{warmlog.Written, warmlog.Flushed} {
		for _, closed := range []bool{false, true} {
			for _, lost := range []int{1, 20, 200} { // so many that segments are missing
				t.Run(fmt.Sprintf("durability %d, closed %v, %d messages lost", d, closed, lost), func(t *testing.T) {
					t.Parallel()
					o := replicaOptions(d, getmessage.Master)
					o.AcceptLoss = lost == 200
					dir, backup := t.TempDir(), t.TempDir()
					s := storetest.Create(t, dir, o)
					storetest.Append(t, s, "orders", 0, 0, 5)
					must(t, s.Checkpoint(context.Background()))
					must(t, os.CopyFS(backup, os.DirFS(layout.Store(dir).CommitLog())))
					_, end := s.Bounds()
					storetest.Append(t, s, "orders", 0, 5, lost)
					_, was := s.Bounds()
					must(t, s.Checkpoint(context.Background()))
					if !closed {
						dir = storetest.CopyRunning(t, dir)
					}
					must(t, s.Close())
					must(t, os.RemoveAll(layout.Store(dir).CommitLog()))
					must(t, os.CopyFS(layout.Store(dir).CommitLog(), os.DirFS(backup)))

					s = storetest.Create(t, dir, o)
					want := fmt.Sprintf("offsets %d to %d are lost", end, was)
					if notes := strings.Join(s.Notes(), "\n"); !strings.Contains(notes, layout.FileName(0)) || !strings.Contains(notes, want) {
						t.Errorf("the lost range is not named: %q", notes)
					}
					if _, now := s.Bounds(); now != end {
						t.Errorf("the log ends at %d, its last record at %d", now, end)
					}
					runAgain(t, s, dir, o, 5)
				})
			}
		}
	}
}

// Like TestLogOlderThanTheRestOfTheStore, with a backup that ends within a record.
func TestLogThatEndsWithinARecord(t *testing.T) {
	for _, d := range []warmlog.Durability{warmlog.Written, warmlog.Flushed} {
		for _, part := range []int64{4, 60, 150, 300} { // bytes of the record
			for _, dispatched := range []bool{false, true} {
				t.Run(fmt.Sprintf("durability %d, %d bytes, dispatched %v", d, part, dispatched), func(t *testing.T) {
					t.Parallel()
					o, dir := replicaOptions(d, getmessage.Master), t.TempDir()
					s := storetest.Create(t, dir, o)
					storetest.Append(t, s, "orders", 0, 0, 5)
					_, end := s.Bounds()
					if !dispatched {
						must(t, s.Checkpoint(context.Background()))
					}
					flushed := warmlog.PutOptions{Durability: warmlog.Flushed}
					_, err := s.Put(context.Background(), flushed, storetest.Message("orders", 0, 5, 200))
					must(t, err)
					if dispatched {
						must(t, s.Dispatch(context.Background()))
						must(t, s.Checkpoint(context.Background()))
					}
					killed := storetest.CopyRunning(t, dir)
					must(t, s.Close())
					storetest.WriteAt(t, filepath.Join(layout.Store(killed).CommitLog(), layout.FileName(0)), end+part, make([]byte, 1000))
					s = storetest.Create(t, killed, o)
					if _, now := s.Bounds(); now != end {
						t.Errorf("the log ends at %d, its last whole record at %d", now, end)
					}
					runAgain(t, s, killed, o, 5)
				})
			}
		}
	}
}

// The commit log, or its newest segments, are missing. Open fails, names the missing file, and changes
// nothing, so that the files can be restored. With AcceptLoss it continues without them.
func TestMissingLogIsRefused(t *testing.T) {
	long.Slow(t)
	const n = 300
	for name, keep := range map[string]int{"all segments": 0, "all but one": 1, "the newest": -1} {
		for _, d := range []warmlog.Durability{warmlog.Written, warmlog.Flushed} {
			for _, closed := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s, durability %d, closed %v", name, d, closed), func(t *testing.T) {
					t.Parallel()
					o := replicaOptions(d, getmessage.Master)
					dir, kept := t.TempDir(), t.TempDir()
					s := storetest.Create(t, dir, o)
					storetest.Append(t, s, "orders", 0, 0, n)
					must(t, s.Checkpoint(context.Background()))
					left, used := int64(0), s.Segments()
					if !closed {
						dir = storetest.CopyRunning(t, dir)
					}
					must(t, s.Close())
					log := layout.Store(dir).CommitLog()
					files, err := filepath.Glob(filepath.Join(log, "*"))
					must(t, err)
					keep := keep
					if keep < 0 {
						keep = len(used) - 1
					}
					for _, file := range files[keep:] {
						must(t, os.Rename(file, filepath.Join(kept, filepath.Base(file))))
					}
					for range 2 {
						_, err := warmlog.Open(dir, o)
						if !errors.Is(err, warmlog.ErrLogMissing) || !strings.Contains(err.Error(), filepath.Base(files[keep])) && keep > 0 || !strings.Contains(err.Error(), log) {
							t.Fatalf("opened without the log: %v", err)
						}
					}
					if _, err := offline.Repair(context.Background(), dir, warmlog.Options{}, false); !errors.Is(err, warmlog.ErrLogMissing) {
						t.Errorf("repaired without the log: %v", err)
					}
					missing := storetest.CopyRunning(t, dir)
					must(t, os.CopyFS(log, os.DirFS(kept)))
					s = storetest.Create(t, dir, o)
					runAgain(t, s, dir, o, n)

					o.AcceptLoss = true
					s = storetest.Create(t, missing, o)
					if _, end, err := s.QueueBounds(context.Background(), "orders", 0); !errors.Is(err, warmlog.ErrUnknownQueue) {
						must(t, err)
						left = end
					}
					if (left == 0) != (keep == 0) || left >= n {
						t.Errorf("%d messages are left in %d segments", left, keep)
					}
					if len(s.Notes()) == 0 {
						t.Error("nothing is noted")
					}
					o.AcceptLoss = false // once is enough
					runAgain(t, s, missing, o, left)
				})
			}
		}
	}
}

// Files of a queue are missing. Verify reports that as corruption, and consumers get all messages in the log,
// from a writable and from a read-only store.
func TestMissingQueueFiles(t *testing.T) {
	long.Slow(t)
	const n = 350 // 100 in each file
	for name, missing := range map[string][]int64{"first": {0}, "first two": {0, 1}, "middle": {1}, "last": {3}, "last two": {2, 3}, "ends": {0, 3}, "all": {0, 1, 2, 3}} {
		for _, closed := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, closed %v", name, closed), func(t *testing.T) {
				t.Parallel()
				dir := t.TempDir()
				s := storetest.Create(t, dir, warmlog.Options{})
				storetest.Append(t, s, "orders", 0, 0, n)
				storetest.Append(t, s, "orders", 1, 0, n)
				must(t, s.Checkpoint(context.Background()))
				if !closed {
					dir = storetest.CopyRunning(t, dir)
				}
				must(t, s.Close())
				for range 2 {
					for _, i := range missing {
						must(t, os.Remove(filepath.Join(layout.Store(dir).ConsumeQueue(), "orders", "0", layout.FileName(i*2000))))
					}
					if _, corruption := storetest.Verify(t, dir); len(corruption) == 0 {
						t.Error("verify finds nothing")
					}
					reader := storetest.Open(t, dir, warmlog.Options{})
					storetest.Whole(t, reader, "orders", 0, n)
					must(t, reader.Close())
					s = storetest.Create(t, dir, warmlog.Options{})
					storetest.Whole(t, s, "orders", 0, n)
					storetest.Whole(t, s, "orders", 1, n)
					must(t, s.Close())
					if _, corruption := storetest.Verify(t, dir); len(corruption) > 0 {
						t.Error("after all was read: ", corruption)
					}
				}
			})
		}
	}
}

// The commit log is missing together with the checkpoint, the state file or all queues. The others prove that it was
// longer.
func TestMissingLogIsRefusedWithoutOtherFiles(t *testing.T) {
	for _, also := range []string{"checkpoint", "consumequeue", "warmlog"} {
		for _, all := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, all segments %v", also, all), func(t *testing.T) {
				o, dir := replicaOptions(warmlog.Written, getmessage.Master), t.TempDir()
				s := storetest.Create(t, dir, o)
				storetest.Append(t, s, "orders", 0, 0, 200)
				must(t, s.Close())
				must(t, os.RemoveAll(filepath.Join(dir, also)))
				segments := s.Segments()
				if !all {
					segments = segments[len(segments)-1:]
				}
				for _, one := range segments {
					must(t, os.Remove(one.File))
				}
				if _, err := warmlog.Open(dir, o); !errors.Is(err, warmlog.ErrLogMissing) {
					t.Fatalf("opened without the log: %v", err)
				}
				o.AcceptLoss = true
				s = storetest.Create(t, dir, o)
				end := int64(0)
				if !all {
					var err error
					end, err = s.QueueEnd(context.Background(), "orders", 0)
					must(t, err)
				}
				o.AcceptLoss = false
				runAgain(t, s, dir, o, end)
			})
		}
	}
}
