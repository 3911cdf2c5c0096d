package commitlog

import (
	"context"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// A producer of the last group commit does not append again, while another goroutine computes. Each
// time the leader yields, it loses the processor for a time slice. It must not do so again and again.
func TestGroupCommitYieldsOnceBesideComputation(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	var stop atomic.Bool
	var timeSlices atomic.Int64
	done := make(chan struct{})
	go func() {
		defer close(done)
		for !stop.Load() {
			for began := time.Now(); time.Since(began) <= 2*maxGather; {
			}
			timeSlices.Add(1)
			runtime.Gosched()
		}
	}()
	var a Appender
	a.group.round, a.group.last = newRound(), &round{followers: 1}
	a.gather()
	n := timeSlices.Load()
	stop.Store(true)
	waitfor.Receive(t, "the end of the goroutine", done)
	if n > 2 {
		t.Errorf("the leader has waited for %d time slices", n)
	}
}

// openBoth runs a test with a log of one directory in each mode.
func openBoth(t *testing.T, segmentSize, end int64, fill func(dir string), test func(l *Log, a *Appender)) {
	t.Helper()
	for _, flushed := range []bool{false, true} {
		dir := t.TempDir()
		fill(dir)
		l, err := Open(dir, Options{SegmentSize: segmentSize})
		if err != nil {
			t.Fatal(err)
		}
		a, err := l.OpenAppender(end, 0, 0, AppendOptions{Flushed: flushed})
		if err != nil {
			t.Fatal(err)
		}
		test(l, a)
		if err := a.Close(); err != nil {
			t.Error(err)
		}
		l.Close()
	}
}

// After a kill the log ends with a full segment, and a new one begins while the first round syncs the old ones. The
// round closes those that it has synced, but not the new one.
func TestGroupCommitKeepsSegmentThatBeginsMeanwhile(t *testing.T) {
	const size, old = 4096, 3
	fill := func(dir string) {
		for i := range int64(old) {
			if err := os.WriteFile(filepath.Join(dir, layout.FileName(i*size)), make([]byte, size), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	openBoth(t, size, old*size, fill, func(l *Log, a *Appender) {
		a.mu.Lock()
		synced, cur := a.mu.dirty[:len(a.mu.dirty):len(a.mu.dirty)], a.mu.cur
		a.mu.Unlock()
		if len(synced) != old || cur != nil {
			t.Fatalf("%d segments to be synced, current segment %v", len(synced), cur)
		}
		m := message.Message{Topic: "orders", Body: []byte("body")}
		for range 2 * size / 100 {
			if err := a.Append([]Record{{Data: message.AppendRecord(nil, &m, m.BornHost, false)}}, 1); err != nil {
				t.Fatal(err)
			}
			a.closeSynced(synced, old*size)
			synced = nil
		}
		if err := a.Commit(context.Background(), a.End()); err != nil {
			t.Error(err)
		}
	})
}

// A segment has its name before it is in the list. A reader that refreshes the list in between finds it first. It must
// be in the list only once: a reader finds the segment of an offset by its position.
func TestRefreshFindsSegmentBeforeItIsAdded(t *testing.T) {
	const size = 4096
	openBoth(t, size, 0, func(string) {}, func(l *Log, a *Appender) {
		for base := int64(0); base < 4*size; base += size {
			w, err := a.prepared.segment(base, 1)
			if err != nil {
				t.Fatal(err)
			}
			if err := l.Refresh(); err != nil {
				t.Fatal(err)
			}
			a.mu.Lock()
			a.enterLocked()
			a.mu.Unlock()
			for off := int64(0); off <= base; off += size {
				if s := l.Segment(off); s == nil || s.Base != off {
					t.Errorf("offset %d of %d segments: %+v", off, base/size+1, s)
				}
			}
			if l.Segment(base) != w.Segment {
				t.Error("the list has another segment than the appender")
			}
			l.SetMax(base + size)
			_, _, held, err := l.Map(base)
			if err != nil {
				t.Fatal(err)
			}
			held.Release()
		}
	})
}

// The producers of the last round can wait in the queue of a processor that is not running. The leader must not start
// without them, unless they take too long.
func TestGroupCommitWaitsForWokenProducers(t *testing.T) {
	for _, delay := range []time.Duration{maxGather / 2, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			var a Appender
			g := &a.group
			g.leading, g.round, g.last = true, newRound(), newRound()
			g.last.followers = 1
			var producer sync.WaitGroup
			defer producer.Wait()
			producer.Go(func() {
				time.Sleep(delay)
				g.last.leave()
			})
			began := time.Now()
			a.gather()
			if got, want := time.Since(began), min(delay, maxGather); got != want {
				t.Errorf("with a producer that resumes after %v, the leader waits for %v, want %v", delay, got, want)
			}
		})
	}
}
