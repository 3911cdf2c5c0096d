package memory_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/memgroup"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// These tests read old messages while a producer and a consumer work at the end of the log. The log is larger
// than the memory of the process.

const (
	historyBody    = 20_000
	historySegment = 8 << 20
	historyTail    = 200 // messages
)

type historyTask struct {
	Dir     string
	Old     int64 // messages of queue old/0
	Readers int   // a single reader reads them in order, others at random
}

type historyResult struct {
	Faults, Cold int64   // page faults that waited for the disk; pulls that read from disk
	Tail         float64 // smallest resident share of the newest messages
	Left         int64   // resident bytes of old segments afterwards
	P99          [2]time.Duration
}

// Cold records are read by system call. A page fault would block a processor of the Go scheduler until the disk
// answers, and garbage collections with it.
func TestColdPullsCauseNoPageFaults(t *testing.T) {
	long.Slow(t)
	storetest.Retry(t, readHistoryAtRandom)
}

func readHistoryAtRandom(t *testing.T) error {
	if r := readHistory(t, 64); r.Cold < 500 || r.Faults > r.Cold/20 {
		return fmt.Errorf("%d page faults waited for the disk in %d cold pulls", r.Faults, r.Cold)
	}
	return nil
}

func TestReadingOldRecordsKeepsTailResident(t *testing.T) {
	long.WithoutRace(t)
	storetest.Retry(t, readHistoryInOrder)
}

func readHistoryInOrder(t *testing.T) error {
	r := readHistory(t, 1)
	if r.Cold == 0 || r.Tail < 0.99 {
		return fmt.Errorf("%.1f %% of the tail stayed resident in %d cold pulls", 100*r.Tail, r.Cold)
	}
	if r.Left > 64<<10 {
		t.Errorf("%d bytes of old segments are resident", r.Left)
	}
	return nil
}

func readHistory(t *testing.T, readers int) (r historyResult) {
	memory := int64(96 << 20)
	if storetest.RaceDetector { // needs several times the memory
		memory *= 2
	}
	g, err := memgroup.New(memory)
	if err != nil {
		t.Skip("needs root and cgroups:", err)
	}
	defer func() { must(t, g.Remove()) }()
	dir, old := t.TempDir(), 3*memory/2/historyBody
	s := storetest.Create(t, dir, warmlog.Options{SegmentSize: historySegment})
	m := storetest.Message("old", 0, 0, historyBody)
	for range old {
		_, err := s.Append(context.Background(), m)
		must(t, err)
	}
	must(t, s.Close())
	evict(t, dir)
	runChild(t, "TestHistoryChild", historyTask{dir, old, readers}, &r, g.Env())
	t.Logf("%d cold pulls, %d page faults; 99th percentile at the tail %v, %v with readers of old records", r.Cold, r.Faults, r.P99[0], r.P99[1])
	return r
}

func TestHistoryChild(t *testing.T) {
	var task historyTask
	reply := childTask(t, &task)
	runtime.GOMAXPROCS(2)
	s := open(t, task.Dir, warmlog.Options{})
	ctx, m := context.Background(), storetest.Message("t", 0, 0, historyBody)
	produce := func(n int) {
		for range n {
			_, err := s.Append(ctx, m)
			must(t, err)
		}
		must(t, s.Dispatch(ctx))
	}
	from := s.Stats().Written
	produce(historyTail)
	to := s.Stats().Written
	must(t, s.Checkpoint(ctx)) // dirty pages could not be reclaimed

	var b getmessage.Batch
	defer b.Release()
	pullTail := func(times *[]time.Duration) {
		_, end, err := s.QueueBounds(ctx, "t", 0)
		must(t, err)
		for i := range int64(200) {
			began := time.Now()
			must(t, s.Get(ctx, &getmessage.Request{Group: "tail", Topic: "t", Offset: end - 20 + i%10}, &b))
			*times = append(*times, time.Since(began))
			if b.Status != getmessage.Found {
				t.Fatal(b.Status)
			}
		}
	}
	var times [2][]time.Duration // alone, and with readers
	for range 20 {
		pullTail(&times[0])
	}
	r := historyResult{Tail: residentShare(t, task.Dir, from, to)}
	faults := majorFaults(t)
	var readers sync.WaitGroup
	cold := make(chan int64, task.Readers)
	for i := range task.Readers {
		readers.Go(func() { cold <- readOld(t, s, task, i) })
	}
	for len(cold) < task.Readers {
		produce(1)
		pullTail(&times[1])
		runtime.GC()
		r.Tail = min(r.Tail, residentShare(t, task.Dir, from, to))
	}
	readers.Wait()
	for range task.Readers {
		r.Cold += <-cold
	}
	r.Faults = majorFaults(t) - faults
	for i, all := range times {
		slices.Sort(all)
		r.P99[i] = all[len(all)*99/100]
	}
	past := from - from%historySegment
	r.Left = int64(residentShare(t, task.Dir, 0, past) * float64(past))
	b.Release()
	must(t, s.Close())
	reply(r)
}

// readOld reads old messages, and returns the number of cold pulls.
func readOld(t *testing.T, s *warmlog.Store, task historyTask, reader int) (cold int64) {
	var b getmessage.Batch
	defer b.Release()
	rnd := rand.New(rand.NewPCG(1, uint64(reader)))
	for off, n := int64(0), 0; off < task.Old && (task.Readers == 1 || n < 25); n++ {
		if task.Readers > 1 {
			off = rnd.Int64N(task.Old)
		}
		if err := s.Get(context.Background(), &getmessage.Request{Group: "history", Topic: "old", Offset: off}, &b); err != nil || b.Status != getmessage.Found {
			t.Errorf("old/0 at %d: %v, %v", off, b.Status, err)
			return cold
		}
		for i, v := range b.Records() {
			if err := v.Check(); err != nil || v.QueueOffset() != off+int64(i) {
				t.Errorf("old/0 at %d is %d, %v", off+int64(i), v.QueueOffset(), err)
			}
		}
		if off = b.NextOffset; b.Decision.Cold {
			cold++
		}
	}
	return cold
}

// residentShare returns the resident share of the log between two physical offsets.
func residentShare(t *testing.T, dir string, from, to int64) float64 {
	t.Helper()
	resident := int64(0)
	for i, runs := range residentRuns(t, dir, segments) {
		base := int64(i) * historySegment
		for _, r := range runs {
			resident += max(0, min(to, base+r[1])-max(from, base+r[0]))
		}
	}
	return float64(resident) / float64(to-from)
}
