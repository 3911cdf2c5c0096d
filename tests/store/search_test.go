package store_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/offline"
)

// Searches find every key: after a kill, after the loss of the index files, with files of an earlier run, and while the
// index is switched off. When it is switched on again, it gets the missing keys.
func TestSearchFindsEveryKey(t *testing.T) {
	ctx := context.Background()
	dir := t.TempDir()
	var offsets [7][]int64
	n := int64(0)
	add := func(s *warmlog.Store, count int) {
		for range count {
			m := storetest.Message("orders", 0, n, 100)
			m.Keys = fmt.Sprintf("k%d all", n%7)
			r, err := s.Append(ctx, m)
			must(t, err)
			offsets[n%7] = append(offsets[n%7], r.PhysicalOffset)
			n++
		}
	}
	check := func(s *warmlog.Store, when string) {
		t.Helper()
		for k := range offsets {
			got, err := s.FindByKey(ctx, warmlog.KeyQuery{Topic: "orders", Key: fmt.Sprint("k", k), Max: 1 << 20})
			if err != nil || !slices.Equal(got.Offsets, offsets[k]) || len(got.Corrupt) > 0 {
				t.Errorf("%s: key %d: %d of %d messages, corrupt %v: %v", when, k, len(got.Offsets), len(offsets[k]), got.Corrupt, err)
			}
		}
	}
	for round := range 5 {
		s := storetest.Create(t, dir, warmlog.Options{NoIndex: round == 1 || round == 4})
		check(s, "opened")
		add(s, 300)
		must(t, s.Dispatch(ctx))
		check(s, "written")
		if round%2 == 0 { // a copy is what a kill leaves
			copied := storetest.CopyRunning(t, dir)
			must(t, s.Close())
			dir = copied
			continue
		}
		must(t, s.Close())
		if round == 3 {
			must(t, os.RemoveAll(filepath.Join(dir, "index")))
		}
	}
	s := storetest.Create(t, dir, warmlog.Options{})
	check(s, "at last")
	must(t, s.Close())
	reader := storetest.Open(t, dir, warmlog.Options{})
	check(reader, "read")
	v, err := offline.Verify(ctx, reader, nil, func(d *message.CorruptionError) { t.Error(d) })
	must(t, err)
	if len(v.Behind) > 0 {
		t.Error(v.Behind)
	}
}

// Queue files were lost or truncated after an orderly close. They are complete before the first append, and
// numbering continues where the log ends.
func TestQueueFilesAreRestoredBeforeFirstAppend(t *testing.T) {
	ctx := context.Background()
	corrupt := map[string]func(t *testing.T, dir string){
		"the last file deleted": func(t *testing.T, dir string) {
			files, _ := filepath.Glob(dir + "/*")
			must(t, os.Remove(files[len(files)-1]))
		},
		"three entries cut": func(t *testing.T, dir string) {
			files, _ := filepath.Glob(dir + "/*")
			b, err := os.ReadFile(files[len(files)-1])
			must(t, err)
			used := len(b)
			for used > 0 && b[used-9] == 0 {
				used -= 20
			}
			clear(b[max(0, used-60):used])
			must(t, os.WriteFile(files[len(files)-1], b, 0o644))
		},
		"all deleted":  func(t *testing.T, dir string) { must(t, os.RemoveAll(dir)) },
		"nothing lost": func(t *testing.T, dir string) {},
	}
	for name, corrupt := range corrupt {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			s := storetest.Create(t, dir, warmlog.Options{})
			for id := range int32(20) {
				storetest.Append(t, s, "orders", id, 0, 130)
			}
			must(t, s.Close())
			victim := filepath.Join(dir, "consumequeue/orders/7")
			want := storetest.Tree(t, filepath.Join(dir, "consumequeue"))
			corrupt(t, victim)
			s = storetest.Create(t, dir, warmlog.Options{})
			for id := range int32(20) {
				r, err := s.Append(ctx, storetest.Message("orders", id, 130, 50))
				if err != nil || r.QueueOffset != 130 {
					t.Fatalf("orders/%d: %+v, %v", id, r, err)
				}
			}
			for id := range int32(20) {
				storetest.Whole(t, s, "orders", id, 131)
			}
			must(t, s.Close())
			got := storetest.Tree(t, filepath.Join(dir, "consumequeue"))
			if len(got) != len(want) {
				t.Errorf("%d files, there were %d", len(got), len(want))
			}
			if _, corruption := storetest.Verify(t, dir); len(corruption) > 0 {
				t.Error(corruption)
			}
		})
	}
}

// Searches and reads while messages are appended dispatch each message once.
func TestSearchWhileAppending(t *testing.T) {
	ctx := context.Background()
	s := storetest.Create(t, t.TempDir(), warmlog.Options{})
	var looking sync.WaitGroup
	stop := make(chan struct{})
	looking.Go(func() {
		for {
			select {
			case <-stop:
				return
			default:
			}
			_, err := s.FindByKey(ctx, warmlog.KeyQuery{Topic: "orders", Key: "none"})
			must(t, err)
			_, err = offline.Inspect(ctx, s)
			must(t, err)
			s.Stats()
		}
	})
	var appending sync.WaitGroup
	const producers, each = 4, 500
	for id := range int32(producers) {
		appending.Go(func() {
			for n := range int64(each) {
				_, err := s.Append(ctx, storetest.Message("orders", id, n, 100))
				must(t, err)
			}
		})
	}
	appending.Wait()
	close(stop)
	looking.Wait()
	for id := range int32(producers) {
		storetest.Whole(t, s, "orders", id, each)
	}
	must(t, s.Close())
}

const (
	day  = 24 * time.Hour
	year = 365 * day
)

// testClock is a clock that the test sets.
type testClock struct{ ms atomic.Int64 }

func newTestClock() *testClock {
	c := &testClock{}
	c.ms.Store(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli())
	return c
}

func (c *testClock) now() time.Time      { return time.UnixMilli(c.ms.Load()) }
func (c *testClock) add(d time.Duration) { c.ms.Add(d.Milliseconds()) }

// searches compares searches by time in a queue with a linear scan of it.
func searches(t *testing.T, s *warmlog.Store, when string) {
	t.Helper()
	ctx := context.Background()
	low, high, err := s.QueueBounds(ctx, "orders", 0)
	must(t, err)
	var times []int64
	for v, err := range s.Messages(ctx, "orders", 0, low) {
		must(t, err)
		times = append(times, v.StoreTimestamp())
	}
	if int64(len(times)) != high-low {
		t.Fatalf("%s: %d messages in [%d, %d)", when, len(times), low, high)
	}
	failed := 0
	for _, at := range times {
		for _, at := range []int64{at - 1, at, at + 1} {
			lower, upper := high, low
			if i := slices.IndexFunc(times, func(stored int64) bool { return stored >= at }); i >= 0 {
				lower = low + int64(i)
			}
			for i, stored := range times {
				if stored <= at {
					upper = low + int64(i)
				}
			}
			for bound, want := range map[consumequeue.Bound]int64{consumequeue.Lower: lower, consumequeue.Upper: upper} {
				got, err := s.OffsetByTime(ctx, "orders", 0, at, bound)
				if err != nil || got != want {
					if failed++; failed < 4 {
						t.Errorf("%s: bound %d, %v: %d, %v; a scan says %d", when, bound, time.UnixMilli(at).UTC(), got, err, want)
					}
				}
			}
		}
	}
}

// The clock is wrong for some messages. Searches by time still return what a linear scan finds, at the leader
// and at a follower.
func TestTimeSearchAfterClockWasSetBack(t *testing.T) {
	long.WithoutRace(t)
	long.Slow(t)
	t.Parallel()
	for name, wrong := range map[string]time.Duration{"ahead": 10 * year, "behind": -10 * year, "an hour ahead": time.Hour} {
		t.Run(name, func(t *testing.T) {
			if wrong == 10*year {
				long.Strict(t)
			}
			c := newTestClock()
			o := replicaOptions(warmlog.Written, getmessage.Master)
			o.Clock = c.now
			leader := storetest.Create(t, t.TempDir(), o)
			next := int64(0)
			add := func(n int) {
				for range n {
					c.add(time.Second)
					next = storetest.Append(t, leader, "orders", 0, next, 1)
				}
			}
			add(30)
			c.add(wrong)
			add(5)
			c.add(-wrong)
			add(60)
			searches(t, leader, "leader")
			dir := t.TempDir()
			follower := storetest.Create(t, dir, replicaOptions(warmlog.Written, getmessage.Slave))
			replicate(t, follower, leader, parts.Of(leader).Ends().Written)
			must(t, follower.Dispatch(context.Background()))
			searches(t, follower, "follower")

			must(t, leader.Close())
			searches(t, storetest.Open(t, leader.Dir(), warmlog.Options{}), "leader, opened for reading")
			leader = storetest.Create(t, leader.Dir(), o)
			searches(t, leader, "leader, opened again")
			add(10)
			searches(t, leader, "leader, with more")
			must(t, follower.Close())
			searches(t, storetest.Create(t, dir, replicaOptions(warmlog.Written, getmessage.Slave)), "follower, opened again")
		})
	}
}

// The index cannot be written for a while. The checkpoint that catches up must also add the keys that arrive while it runs.
func TestIndexCatchesUpDuringAppends(t *testing.T) {
	ctx, dir := context.Background(), t.TempDir()
	s := storetest.Create(t, dir, warmlog.Options{SegmentSize: 1 << 20, IndexEntries: 1 << 17})
	add := func(keys string) {
		_, err := s.Append(ctx, &message.Message{Topic: "orders", Keys: keys, Body: []byte("x")})
		must(t, err)
		must(t, s.Dispatch(ctx))
	}
	obstacle := filepath.Join(dir, "index")
	must(t, os.WriteFile(obstacle, nil, 0o644))
	for range 70 { // more keys than the index buffers
		add(strings.Repeat("k ", 1000))
	}
	must(t, os.Remove(obstacle))
	done := make(chan error, 1)
	go func() { done <- s.Checkpoint(ctx) }()
	n := 0
	for ; len(done) == 0 && n < 1000; n++ {
		add("wanted")
	}
	must(t, waitfor.Receive(t, "the search", done))
	add("last")
	must(t, s.Checkpoint(ctx))
	found, err := s.FindByKey(ctx, warmlog.KeyQuery{Topic: "orders", Key: "wanted", Max: 2000})
	if must(t, err); len(found.Offsets) != n {
		t.Errorf("found %d of %d messages", len(found.Offsets), n)
	}
}
