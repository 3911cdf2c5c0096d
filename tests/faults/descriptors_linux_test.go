package faults_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/allocs"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"golang.org/x/sys/unix"
)

// limitFiles sets the limit of open files of this process until the end of the test.
func limitFiles(t *testing.T, n uint64) {
	t.Helper()
	var old unix.Rlimit
	must(t, unix.Prlimit(0, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: n, Max: max(n, hardLimit(t))}, &old))
	t.Cleanup(func() { must(t, unix.Prlimit(0, unix.RLIMIT_NOFILE, &old, nil)) })
}

func hardLimit(t *testing.T) uint64 {
	var r unix.Rlimit
	must(t, unix.Getrlimit(unix.RLIMIT_NOFILE, &r))
	return r.Max
}

// hoard holds file descriptors, so that the store gets none.
type hoard []int

// fill takes all free descriptors.
func (h *hoard) fill() {
	for {
		fd, err := unix.Open("/dev/null", unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			return
		}
		*h = append(*h, fd)
	}
}

// release closes n descriptors.
func (h *hoard) release(n int) {
	rest := len(*h) - n
	for _, fd := range (*h)[rest:] {
		_ = unix.Close(fd)
	}
	*h = (*h)[:rest]
}

const limitQueues = 120

// appendWithin appends a message to a queue. After ErrLimit it writes a checkpoint, which releases descriptors, and
// tries again.
func appendWithin(t *testing.T, s *warmlog.Store, next map[int32]int64, id int32) {
	t.Helper()
	for range 1000 {
		_, err := s.Append(context.Background(), storetest.Message("orders", id, next[id], 1000))
		if err == nil {
			next[id]++
			return
		}
		if !errors.Is(err, warmlog.ErrLimit) {
			t.Fatal(err)
		}
		if err := s.Checkpoint(context.Background()); err != nil && !errors.Is(err, warmlog.ErrLimit) {
			t.Fatal(err)
		}
	}
	t.Fatalf("orders/%d: no append in 1000 tries", id)
}

// A process may open 96 files, and its store has many more. All messages are written and read. Then no
// descriptor is left at all: operations that need one fail with ErrLimit and leave no incomplete file, the
// others work, and all work again after the limit is raised.
func TestDescriptorLimit(t *testing.T) {
	for _, d := range []warmlog.Durability{warmlog.Written, warmlog.Flushed} {
		t.Run(fmt.Sprint("durability ", d), func(t *testing.T) {
			const limit = 96
			limitFiles(t, limit)
			dir, ctx := t.TempDir(), context.Background()
			s := storetest.Create(t, dir, warmlog.Options{SegmentSize: 16 << 10, Durability: d})
			next := map[int32]int64{}
			for range 5 {
				for id := range int32(limitQueues) {
					appendWithin(t, s, next, id)
				}
			}
			must(t, s.Dispatch(ctx))
			must(t, s.Checkpoint(ctx))
			for id := range int32(limitQueues) {
				storetest.Whole(t, s, "orders", id, next[id])
			}
			if st := s.Stats(); st.OpenFiles > limit/2 || st.Segments < limit/3 {
				t.Errorf("%d files are open, of %d segments and %d queues", st.OpenFiles, st.Segments, st.Queues)
			}

			var taken hoard
			defer func() { taken.release(len(taken)) }()
			for range 100 { // full segments are synced before new ones are created
				taken.fill()
				_, err := s.Append(ctx, storetest.Message("orders", 0, next[0], 1000))
				if err == nil {
					next[0]++
				} else if !errors.Is(err, warmlog.ErrLimit) {
					t.Fatal(err)
				}
			}
			before := next[0]
			for _, id := range []int32{0, 5} { // appends that fit into the segment need no descriptor
				left := 16<<10 - s.Stats().Written%(16<<10)
				if _, err := s.Append(ctx, storetest.Message("orders", id, next[id], 1)); err == nil {
					next[id]++
				} else if left > 400 || !errors.Is(err, warmlog.ErrLimit) {
					t.Errorf("%d bytes are left in the segment: %v", left, err)
				}
			}
			untilLimit(t, &taken, limit, func(int) error { return s.Checkpoint(ctx) })
			if c := storetest.Condition(s, warmlog.NoCheckpoint, dir); c == nil {
				t.Errorf("%+v", s.Stats().Conditions)
			}
			for _, c := range s.Stats().Conditions {
				if c.Refuses {
					t.Errorf("%+v", c)
				}
			}
			t.Logf("message %d of orders/0 was the last one; the test holds %d descriptors; %+v", before, len(taken), s.Stats().Conditions)

			// Two descriptors suffice for a new segment, but not for dispatch, which has to wait.
			for n := 0; storetest.Condition(s, warmlog.DispatchWaits, "") == nil; n++ {
				if n == 20_000 {
					t.Fatalf("dispatch does not wait: %+v", s.Stats().Conditions)
				}
				taken.fill()
				_, err := s.Append(ctx, storetest.Message("orders", 0, next[0], 1000))
				if errors.Is(err, warmlog.ErrLimit) && len(taken) > 2 {
					taken.release(2) // for this append: the next fill takes them back
					_, err = s.Append(ctx, storetest.Message("orders", 0, next[0], 1000))
				}
				if err == nil {
					next[0]++
				} else if !errors.Is(err, warmlog.ErrLimit) {
					t.Fatal(err)
				}
			}
			limitFiles(t, 4096) // the descriptors of the test stay open
			wholeFiles(t, dir)
			for id := range int32(limitQueues) {
				appendWithin(t, s, next, id)
			}
			_, err := s.Append(ctx, storetest.Message("another", 0, 0, 1))
			must(t, err)
			must(t, s.Dispatch(ctx))
			must(t, s.Checkpoint(ctx))
			if h := s.Health(); h != nil {
				t.Error(h)
			}
			for id := range int32(limitQueues) {
				storetest.Whole(t, s, "orders", id, next[id])
			}
			must(t, s.Close())
			if _, corruption := storetest.Verify(t, dir); len(corruption) > 0 {
				t.Error(corruption)
			}
		})
	}
}

// Appends to a queue whose files were not opened yet are refused while no descriptor is free.
func TestDescriptorLimitOfUnopenedQueue(t *testing.T) {
	b := storetest.New(t, t.TempDir(), storetest.Options{SegmentSize: 1 << 20, QueueFileSize: 2000})
	const queues = 1000
	for id := range int32(queues) {
		b.Add("old", id, 10)
	}
	b.Blank() // so that Open reads only the last segment
	b.Add("new", 0, 10)
	b.Close()
	s := storetest.Create(t, b.Dir(), warmlog.Options{SegmentSize: 1 << 20, CheckBytes: 1})
	const limit = 96
	limitFiles(t, limit)
	var taken hoard
	defer func() { taken.release(len(taken)) }()
	add := func(n int) error {
		_, err := s.Append(context.Background(), storetest.Message("old", int32(n), 1, 10))
		return err
	}
	untilLimit(t, &taken, limit, add)
	taken.release(len(taken))
	must(t, add(queues-1))
	must(t, s.Close())
}

// untilLimit calls do until it fails for lack of a descriptor. The store can release some in between, so that one
// call may not be enough.
func untilLimit(t *testing.T, taken *hoard, limit int, do func(n int) error) {
	t.Helper()
	var err error
	for n := 0; n < 1000 && err == nil; n++ {
		taken.fill()
		err = do(n)
	}
	if !errors.Is(err, warmlog.ErrLimit) || !errors.Is(err, unix.EMFILE) || !strings.Contains(err.Error(), fmt.Sprintf("RLIMIT_NOFILE is %d, and ", limit)) {
		t.Errorf("without a descriptor: %v", err)
	}
}

// wholeFiles checks that segments and queue files have their full size.
func wholeFiles(t *testing.T, dir string) {
	t.Helper()
	for pattern, size := range map[string]int64{"commitlog/*": 16 << 10, "consumequeue/*/*/*": 2000} {
		files, err := filepath.Glob(filepath.Join(dir, pattern))
		must(t, err)
		for _, path := range files {
			if st, err := os.Stat(path); err != nil || st.Size() != size {
				t.Errorf("incomplete file: %s: %v, %v", path, st.Size(), err)
			}
		}
	}
}

// The cost of a new segment does not depend on the number of segments. The test counts allocated bytes, not
// time. WARMLOG_SCALE=1 compares with 20,000 segments instead of 3,000.
func TestSegmentRollCostIsConstant(t *testing.T) {
	long.Slow(t)
	many := 3_000
	if os.Getenv("WARMLOG_SCALE") != "" {
		many = 20_000
	}
	few, lots := rollCost(t, 10), rollCost(t, many)
	t.Logf("a roll allocates %d bytes among 10 segments, %d among %d", few, lots, many)
	if lots > 2*few+4096 {
		t.Errorf("a roll allocates %d bytes among 10 segments, %d among %d", few, lots, many)
	}
}

// rollCost returns the number of bytes that an append to a new segment allocates.
func rollCost(t *testing.T, segments int) int64 {
	const size = 4096
	dir := layout.Store(t.TempDir())
	must(t, os.MkdirAll(dir.CommitLog(), 0o755))
	b := storetest.New(t, string(dir), storetest.Options{SegmentSize: size})
	for range segments - 1 {
		b.Add("old", 0, 100)
		b.Blank()
	}
	b.Add("old", 0, 100)
	b.Close()
	s := storetest.Create(t, string(dir), warmlog.Options{SegmentSize: size, QueueFileSize: 6_000_000, CheckBytes: 1})
	defer func() { must(t, s.Close()) }()
	roll := func(n int) {
		for range n {
			_, err := s.Append(context.Background(), storetest.Message("orders", 0, 0, size*2/3))
			must(t, err)
		}
		must(t, s.Dispatch(context.Background()))
		must(t, s.Checkpoint(context.Background()))
	}
	roll(50)
	const n = 200
	allocated := allocs.InProcess(t, func() { roll(n) })
	if got := s.Stats().Segments; got < segments+n {
		t.Fatalf("%d segments", got)
	}
	return allocated.Bytes / n
}

// Messages arrive for queues whose files were not opened yet, while no descriptor is free. Dispatch waits and
// loses none.
func TestDispatchWaitsForDescriptors(t *testing.T) {
	const queues, each, segment = 16, 100, 8 << 20
	master := storetest.New(t, t.TempDir(), storetest.Options{SegmentSize: segment})
	for range each {
		for id := range int32(queues) {
			master.Add("orders", id, 10)
		}
	}
	master.Close()
	log, _ := master.Segment(0)
	raw, dir, ctx := storetest.ReadAt(t, log, 0, int(master.Pos())), t.TempDir(), context.Background()
	half := int64(commitlog.CompleteRaw(0, raw[:len(raw)/2], segment))
	slave := storetest.Create(t, dir, warmlog.Options{SegmentSize: segment, Role: getmessage.Slave})
	must(t, parts.Of(slave).AppendRaw(ctx, 0, raw[:half]))
	must(t, slave.Close())
	slave = storetest.Create(t, dir, warmlog.Options{SegmentSize: segment, Role: getmessage.Slave})
	must(t, parts.Of(slave).SetVisibleLimit(half+200)) // one or two records, so that the segment is mapped
	must(t, parts.Of(slave).AppendRaw(ctx, half, raw[half:]))
	must(t, slave.Dispatch(ctx))
	limitFiles(t, 96)
	var taken hoard
	defer func() { taken.release(len(taken)) }()
	taken.fill()
	must(t, parts.Of(slave).SetVisibleLimit(math.MaxInt64))
	over, cancel := context.WithCancel(ctx)
	cancel()
	storetest.Await(t, "dispatch to wait, or to end with a released descriptor", func() bool {
		taken.fill()
		return storetest.Condition(slave, warmlog.DispatchWaits, "") != nil || slave.Dispatch(over) == nil
	})
	taken.release(len(taken))
	must(t, slave.Dispatch(ctx))
	for id := range int32(queues) {
		storetest.Whole(t, slave, "orders", id, each)
	}
	must(t, slave.Close())
}

// Verify releases all files. A leak would keep their disk space after a deletion, and their file system mounted.
func TestVerifyReleasesFiles(t *testing.T) {
	dir := t.TempDir()
	s := storetest.Create(t, dir, warmlog.Options{})
	storetest.Append(t, s, "orders", 0, 0, 300)
	must(t, s.Close())
	storetest.Verify(t, dir)
	maps, err := os.ReadFile("/proc/self/maps")
	must(t, err)
	if strings.Contains(string(maps), dir) {
		t.Errorf("files are still mapped:\n%s", maps)
	}
}
