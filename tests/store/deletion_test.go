package store_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// The log began late, so that the queues of a deleted topic begin within their first files. The process is
// killed between writing the tombstones and removing the files. The messages stay deleted, and numbering
// begins at 0.
func TestDeletionOfALateQueueAfterAKill(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	leader := storetest.Create(t, t.TempDir(), replicaOptions(warmlog.Written, getmessage.Master))
	storetest.Append(t, leader, "orders", 0, 0, 150)
	storetest.Append(t, leader, "orders", 1, 0, 70)
	storetest.Append(t, leader, "others", 0, 0, 5)
	part := make([]byte, replicaSegment)
	for _, d := range []warmlog.Durability{warmlog.Written, warmlog.Flushed} {
		for _, one := range []bool{false, true} { // queue or topic
			for _, later := range []int{0, 130} { // messages since the checkpoint
				t.Run(fmt.Sprintf("durability %d, one queue %v, %d messages later", d, one, later), func(t *testing.T) {
					live := t.TempDir()
					s := storetest.Create(t, live, replicaOptions(d, getmessage.Slave))
					n, err := parts.Of(leader).ReadRaw(replicaSegment, part)
					must(t, err)
					must(t, parts.Of(s).AppendRaw(ctx, replicaSegment, part[:n]))
					replicate(t, s, leader, parts.Of(leader).Ends().Written)
					must(t, s.SetRole(ctx, getmessage.Master))
					must(t, s.Checkpoint(ctx))
					storetest.Append(t, s, "orders", 0, 150, later)
					killed := storetest.CopyRunning(t, live)
					if one {
						must(t, s.DeleteQueue(ctx, "orders", 0))
					} else {
						must(t, s.DeleteTopic(ctx, "orders"))
					}
					tombstones, err := os.ReadFile(layout.Store(live).Deleted())
					must(t, err)
					must(t, s.Close())
					must(t, os.WriteFile(layout.Store(killed).Deleted(), tombstones, 0o644))

					o, next := replicaOptions(d, getmessage.Master), int64(0)
					s = storetest.Create(t, killed, o)
					for _, kill := range []bool{true, false, false} {
						storetest.Whole(t, s, "orders", 0, next)
						if !one {
							storetest.Whole(t, s, "orders", 1, next)
							storetest.Append(t, s, "orders", 1, next, 1)
						}
						r, err := s.Append(ctx, storetest.Message("orders", 0, next, 100))
						must(t, err)
						if r.QueueOffset != next {
							t.Errorf("message %d has offset %d", next, r.QueueOffset)
						}
						next++
						s, killed = again(t, s, killed, o, kill)
					}
					storetest.Whole(t, s, "others", 0, 5)
					storetest.Sound(t, s)
					must(t, s.Close())
				})
			}
		}
	}
}

// Queues are deleted and written again while consumers read them. No valid message is reported as corrupt.
func TestDeletionUnderReaders(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	for _, d := range []warmlog.Durability{warmlog.Written, warmlog.Flushed} {
		s := storetest.Create(t, t.TempDir(), warmlog.Options{Durability: d})
		var done atomic.Bool
		var pulls atomic.Int64
		var readers sync.WaitGroup
		for id := range int32(2) {
			readers.Go(func() { // pulls
				var b getmessage.Batch
				defer b.Release()
				for off := int64(0); !done.Load(); pulls.Add(1) {
					must(t, s.Get(ctx, &getmessage.Request{Topic: "orders", QueueID: id, Offset: off}, &b))
					if len(b.Corrupt) > 0 {
						t.Errorf("a pull at %d: corrupt %v", off, b.Corrupt)
						return
					}
					if off = b.NextOffset; b.Status == getmessage.OffsetOverflowOne {
						off = 0
					}
					runtime.Gosched() // or each system call of other goroutines waits for a time slice
				}
			})
			readers.Go(func() {
				for ; !done.Load(); runtime.Gosched() {
					if _, errs := storetest.Messages(t, s, "orders", id); len(errs) > 0 {
						t.Errorf("messages: %v", errs)
						return
					}
				}
			})
		}
		for round := range 12 {
			for id := range int32(2) {
				var all []*message.Message
				for off := range int64(130) {
					all = append(all, storetest.Message("orders", id, off, 200))
				}
				_, err := s.Put(ctx, warmlog.PutOptions{}, all...)
				must(t, err)
			}
			if round%2 == 0 {
				must(t, s.Checkpoint(ctx))
			}
			was := pulls.Load()
			waitfor.Spin(t, "four more pulls", func() (int64, bool) {
				must(t, s.Dispatch(ctx))
				more := int64(pulls.Load() - was)
				return more, more >= 4 || t.Failed()
			})
			if round%3 == 0 {
				must(t, s.DeleteTopic(ctx, "orders"))
			} else {
				must(t, s.DeleteQueue(ctx, "orders", 0))
				must(t, s.DeleteQueue(ctx, "orders", 1))
			}
		}
		done.Store(true)
		readers.Wait()
		storetest.Sound(t, s)
		must(t, s.Close())
	}
}

// A slave receives a deletion before the records that precede it, and becomes the master. The messages that it then
// appends below the position of the deletion are not deleted.
func TestDeletionBeyondEndKeepsNewMessages(t *testing.T) {
	for _, reopened := range []bool{false, true} {
		t.Run(fmt.Sprint("reopened ", reopened), func(t *testing.T) {
			ctx := context.Background()
			dirs := [2]string{t.TempDir(), t.TempDir()}
			master := storetest.Create(t, dirs[0], replicaOptions(warmlog.Written, getmessage.Master))
			slave := storetest.Create(t, dirs[1], replicaOptions(warmlog.Written, getmessage.Slave))
			for off := range int64(20) {
				_, err := master.Append(ctx, storetest.Message("orders", 0, off, 100))
				must(t, err)
			}
			_, end := master.Bounds()
			replicate(t, slave, master, end)
			must(t, slave.Dispatch(ctx))
			must(t, parts.Of(slave).ApplyDeletions([]warmlog.Deletion{{Topic: "orders", QueueID: 0,
				Position: end + 5000}}))
			if reopened {
				must(t, slave.Close())
				slave = storetest.Create(t, dirs[1], replicaOptions(warmlog.Written, getmessage.Master))
			} else {
				must(t, slave.SetRole(ctx, getmessage.Master))
			}
			for off := range int64(60) { // beyond the position of the deletion
				r, err := slave.Append(ctx, storetest.Message("orders", 0, off, 100))
				must(t, err)
				if r.QueueOffset != off {
					t.Fatalf("message %d is numbered %d", off, r.QueueOffset)
				}
			}
			for range 2 { // now, and after reopening
				must(t, slave.Dispatch(ctx))
				if got := storetest.Drain(t, slave, "orders", 0, 0); len(got.Offsets) != 60 {
					t.Errorf("%d of 60 messages: %s", len(got.Offsets), storetest.Short(got.Offsets))
				}
				must(t, slave.Close())
				slave = storetest.Create(t, dirs[1], replicaOptions(warmlog.Written, getmessage.Master))
			}
		})
	}
}

// A master is killed after the first step of a deletion, whose tombstone has no position yet. In either role, the next
// Open deletes the queue at the end of the log, and keeps what arrives later.
func TestInterruptedDeletionEndsAtTheEndOfTheLog(t *testing.T) {
	for _, role := range []getmessage.Role{getmessage.Master, getmessage.Slave} {
		t.Run(fmt.Sprint("role ", role), func(t *testing.T) {
			dir := t.TempDir()
			s := storetest.Create(t, dir, replicaOptions(warmlog.Written, getmessage.Master))
			produce := func(n int64) {
				for off := range n {
					_, err := s.Append(t.Context(), storetest.Message("orders", 0, off, 100))
					must(t, err)
				}
				must(t, s.Dispatch(t.Context()))
			}
			produce(20)
			_, end := s.Bounds()
			must(t, s.Close())
			file := layout.Sealed{Path: layout.Store(dir).Deleted(), Name: "deleted"}
			must(t, file.Write([]warmlog.Deletion{{Topic: "orders", Position: math.MaxInt64}}))
			s = storetest.Create(t, dir, replicaOptions(warmlog.Written, role))
			if got := s.Deletions(); len(got) != 1 || got[0].Position != end {
				t.Errorf("tombstones %+v, want one at %d", got, end)
			}
			must(t, s.SetRole(t.Context(), getmessage.Master))
			produce(5)
			must(t, s.Close())
			storetest.Whole(t, storetest.Create(t, dir, replicaOptions(warmlog.Written, role)), "orders", 0, 5)
		})
	}
}

// A deletion waits until the high watermark has reached it. The leader can become a follower during that time.
func TestDeletionAboveWatermarkDoesNotBlockStore(t *testing.T) {
	ctx := context.Background()
	begun := make(chan struct{})
	o := replicaOptions(warmlog.Written, getmessage.Master)
	o.Events.Deleted = func(warmlog.Deletion) { close(begun) }
	s := storetest.Create(t, t.TempDir(), o)
	must(t, parts.Of(s).SetVisibleLimit(0))
	storetest.Append(t, s, "orders", 0, 0, 10)
	deleted := make(chan error, 1)
	go func() { deleted <- s.DeleteTopic(ctx, "orders") }()
	waitfor.Receive(t, "the start of the scan", begun)
	must(t, s.SetRole(ctx, getmessage.Slave))
	must(t, parts.Of(s).SetVisibleLimit(math.MaxInt64))
	must(t, waitfor.Receive(t, "the deletion", deleted))
	if names := s.Queues(); len(names) > 0 {
		t.Errorf("queues after the deletion: %v", names)
	}
}

// Events.Deleted may use the store, also while it is being closed.
func TestDeletedEventMayUseStore(t *testing.T) {
	ctx := context.Background()
	var s *warmlog.Store
	closed := make(chan error, 1)
	o := replicaOptions(warmlog.Written, getmessage.Master)
	o.Events.Deleted = func(warmlog.Deletion) {
		_, err := s.Append(ctx, storetest.Message("audit", 0, 0, 10))
		must(t, err)
		go func() { closed <- s.Close() }()
		must(t, waitfor.Receive(t, "Close", closed))
	}
	s = storetest.Create(t, t.TempDir(), o)
	storetest.Append(t, s, "orders", 0, 0, 10)
	if err := s.DeleteTopic(ctx, "orders"); err != nil && !errors.Is(err, warmlog.ErrClosed) {
		t.Error(err)
	}
}

// Two deletions replace the file of tombstones twice, and the file system can give it its former inode.
func TestReaderFollowsDeletionsInPairs(t *testing.T) {
	ctx, dir := context.Background(), t.TempDir()
	s := storetest.Create(t, dir, warmlog.Options{})
	for id := range int32(8) {
		storetest.Append(t, s, "orders", id, 0, 1)
	}
	reader := storetest.Open(t, dir, warmlog.Options{})
	for id := int32(0); id < 8; id += 2 {
		must(t, s.DeleteQueue(ctx, "orders", id))
		must(t, s.DeleteQueue(ctx, "orders", id+1))
		storetest.Append(t, s, "other", id, 0, 1)
		if end, err := reader.QueueEnd(ctx, "orders", id); end != 0 || err != nil {
			t.Errorf("deleted queue %d ends at %d, %v", id, end, err)
		}
	}
}

// Open removes the files of a deleted queue. A master must not be able to name a directory outside of the store.
func TestTombstoneCannotNameAnotherDirectory(t *testing.T) {
	s := storetest.Create(t, t.TempDir(), warmlog.Options{Role: getmessage.Slave})
	for _, topic := range []string{"", "..", "../../other/consumequeue/orders", "a\x00"} {
		err := parts.Of(s).ApplyDeletions([]warmlog.Deletion{{Topic: topic, Position: 1 << 40}})
		if !errors.Is(err, warmlog.ErrInvalid) {
			t.Errorf("topic %q: %v", topic, err)
		}
	}
}

func TestTopicWithMoreQueuesThanASegmentCanNameIsDeleted(t *testing.T) {
	const queues = 1200
	var events atomic.Int64
	o := warmlog.Options{SegmentSize: 4 << 10, NoIndex: true, PauseRetention: true}
	o.Events.Deleted = func(warmlog.Deletion) { events.Add(1) }
	s := storetest.Create(t, t.TempDir(), o)
	for id := range int32(queues) {
		_, err := s.Append(t.Context(), &message.Message{Topic: "replies", QueueID: id})
		must(t, err)
	}
	must(t, s.DeleteTopic(t.Context(), "replies"))
	if left := len(s.Queues()); left > 0 || events.Load() != queues {
		t.Errorf("%d queues are left after %d events", left, events.Load())
	}
}

// The store is killed after a slave has applied a deletion, and before anything else knows of it.
func TestDeletionRecordIsAppliedByRecovery(t *testing.T) {
	master := storetest.Create(t, t.TempDir(), replicaOptions(warmlog.Written, getmessage.Master))
	o := replicaOptions(warmlog.Written, getmessage.Slave)
	slave := storetest.Create(t, t.TempDir(), o)
	storetest.Append(t, master, "orders", 0, 0, 150)
	replicate(t, slave, master, parts.Of(master).Ends().Written)
	must(t, errors.Join(slave.Dispatch(t.Context()), slave.Checkpoint(t.Context())))
	killed := storetest.CopyRunning(t, slave.Dir())
	must(t, master.DeleteTopic(t.Context(), "orders"))
	storetest.Append(t, master, "orders", 0, 0, 1)
	must(t, errors.Join(master.Close(), os.RemoveAll(layout.Store(killed).CommitLog())))
	must(t, os.CopyFS(layout.Store(killed).CommitLog(), os.DirFS(layout.Store(master.Dir()).CommitLog())))

	storetest.Whole(t, storetest.Open(t, killed, warmlog.Options{}), "orders", 0, 1)
	o.Role = getmessage.Master
	s := storetest.Create(t, killed, o)
	storetest.Append(t, s, "orders", 0, 1, 1)
	storetest.Whole(t, s, "orders", 0, 2)
	storetest.Sound(t, s)
}
