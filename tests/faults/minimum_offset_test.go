package faults_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// The first segments are deleted, so that some, most or all entries of a queue point below the log.
func TestMinimumOffsetFollowsLog(t *testing.T) {
	t.Parallel()
	const size, each = 8 << 10, 60
	for _, perFile := range []int64{7, 20, 60, 1000} {
		for _, role := range []getmessage.Role{getmessage.Master, getmessage.Slave} {
			for _, live := range []bool{false, true} {
				t.Run(fmt.Sprintf("files of %d role %d live %v", perFile, role, live), func(t *testing.T) {
					steps := []int64{0, 1, 4, 10, 19, 21, 30, 39}
					if live { // a running store notices deletions after a second, so each makes only one step
						t.Parallel()
						steps = map[int64][]int64{7: {10}, 20: {19}, 60: {21}, 1000: {39}}[perFile]
					}
					s := storetest.New(t, t.TempDir(), storetest.Options{SegmentSize: size, QueueFileSize: perFile * 20})
					// "whole" has messages in all of the log, "half" in the first half. "lone" has one more message
					// at the end, "short" ends after the first segments, and "late" starts in the last ones.
					for s.Pos() < 40*size {
						s.Add("whole", 0, 300)
						if s.Pos() < 20*size {
							s.Add("half", 0, 200)
							s.Add("lone", 0, 100)
						}
						if s.Pos() < 5*size {
							s.Add("short", 0, 100)
						}
						if s.Pos() > 36*size {
							s.Add("late", 0, 100)
						}
					}
					s.Add("lone", 0, 100)
					s.Close()
					store := storetest.Open(t, s.Dir(), warmlog.Options{Role: role})
					queues := []string{"whole", "half", "lone", "short", "late"}
					for _, q := range queues { // the store caches the bounds
						storetest.Drain(t, store, q, 0, 0)
					}
					for _, gone := range steps {
						dropHead(t, s, gone*size)
						for len(s.All) > 0 && s.All[0].Offset < gone*size {
							s.All = s.All[1:]
						}
						if live {
							waitfor.Equal(t, "the start of the log after the deletion", gone*size, func() int64 {
								var b getmessage.Batch
								must(t, store.Get(context.Background(), &getmessage.Request{Topic: "whole", Offset: s.Next("whole", 0)}, &b))
								low, _ := store.Bounds()
								return low
							})
						} else {
							store.Close()
							store = storetest.Open(t, s.Dir(), warmlog.Options{Role: role})
						}
						for _, q := range queues {
							checkMinimum(t, s, store, role, q, gone)
						}
					}
				})
			}
		}
	}
}

func checkMinimum(t *testing.T, s *storetest.Store, store *warmlog.Store, role getmessage.Role, topic string, gone int64) {
	t.Helper()
	ctx := context.Background()
	end := s.Next(topic, 0)
	low := end
	if left := s.Of(topic, 0); len(left) > 0 {
		low = left[0].QueueOffset
	}
	min, max, err := store.QueueBounds(ctx, topic, 0)
	if err != nil || min != low || max != end {
		t.Errorf("%d segments deleted: %s is [%d, %d), want [%d, %d): %v", gone, topic, min, max, low, end, err)
	}
	if role == getmessage.Slave {
		return // a slave does not correct offsets
	}
	var b getmessage.Batch
	defer b.Release()
	for _, from := range []int64{-1, 0, low / 2, low - 1, low, (low + end) / 2, end - 1, end, end + 1, 1 << 40} {
		at := from
		for pull := 1; ; pull++ {
			must(t, store.Get(ctx, &getmessage.Request{Topic: topic, Offset: at}, &b))
			if b.Status == getmessage.Found {
				if err := storetest.Check(&b.Records()[0], topic, 0, at); err != nil || at < from && from < end {
					t.Errorf("%d segments deleted: %s from %d: %v", gone, topic, from, err)
				}
				break
			}
			if b.Status == getmessage.OffsetOverflowOne {
				break
			}
			if pull == 2 {
				t.Errorf("%d segments deleted: %s from %d: still %v at the second pull, at %d", gone, topic, from, b.Status, at)
				break
			}
			at = b.NextOffset
		}
	}
}

// Repeated pulls below the minimum, by a client that ignores corrections, read nothing from disk.
func TestPullsBelowMinimumReadNothing(t *testing.T) {
	s := withoutHead(t, 400)
	storetest.LockFiles(t, s.Dir())
	for _, role := range []getmessage.Role{getmessage.Master, getmessage.Slave} {
		store := storetest.Open(t, s.Dir(), warmlog.Options{Role: role})
		var b getmessage.Batch
		pull := func(n int, off int64) {
			for range n {
				must(t, store.Get(context.Background(), &getmessage.Request{Topic: "orders", Offset: off}, &b))
			}
		}
		pull(1, 0)
		pull(1, 60)                                      // the first read probes the kernel for residency
		limit := storetest.Usage{Bytes: 1000, Calls: 20} // for reads by the runtime
		if c := costWithin(t, limit, func() { pull(1000, 0) }); c.Calls > limit.Calls || c.Bytes > limit.Bytes {
			t.Errorf("role %d: 1000 pulls below the minimum read %d bytes in %d calls", role, c.Bytes, c.Calls)
		}
		if c := costWithin(t, limit, func() { pull(1000, 60) }); c.Calls > limit.Calls || c.Bytes > limit.Bytes {
			t.Errorf("role %d: 1000 pulls of existing messages read %d bytes in %d calls", role, c.Bytes, c.Calls)
		}
		store.Close()
	}
}

// A pull at the end of a queue checks the log for new messages. It reads little, whatever the segment size.
func TestPullsAtQueueEndReadLittle(t *testing.T) {
	for _, size := range []int64{1 << 16, 1 << 26} {
		for _, running := range []bool{false, true} {
			s := storetest.New(t, t.TempDir(), storetest.Options{SegmentSize: size})
			for range 100 {
				s.Add("orders", 0, 100)
			}
			if running {
				s.Kill()
			} else {
				s.Close()
			}
			store := storetest.Open(t, s.Dir(), warmlog.Options{})
			var b getmessage.Batch
			for _, off := range []int64{100, 101, 1 << 40} {
				pull := func() {
					must(t, store.Get(context.Background(), &getmessage.Request{Topic: "orders", Offset: off}, &b))
				}
				pull()
				const n = 300
				limit := storetest.Usage{Bytes: n * 8 << 10, Calls: n + n/10}
				c := costWithin(t, limit, func() {
					for range n {
						pull()
					}
				})
				if c.Calls > limit.Calls || c.Bytes > limit.Bytes {
					t.Errorf("segments of %d: %d pulls at %d read %d bytes in %d calls: %d each", size, n, off, c.Bytes, c.Calls, c.Bytes/n)
				}
			}
			store.Close()
		}
	}
}
