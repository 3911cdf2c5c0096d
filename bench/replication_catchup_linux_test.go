package bench

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/pagecache"
)

// percentiles reports two percentiles, and their ratios to those of the floor.
func percentiles(b *testing.B, name string, times, floor []time.Duration) {
	slices.Sort(times)
	slices.Sort(floor)
	for _, p := range []struct {
		unit string
		part int
	}{{"p50", 50}, {"p99", 99}} {
		at, below := times[len(times)*p.part/100], floor[len(floor)*p.part/100]
		b.ReportMetric(float64(at.Nanoseconds())/1e3, p.unit+"-us")
		b.ReportMetric(float64(at)/float64(below), p.unit+"-x-"+name)
	}
}

// BenchmarkReplicationCatchUp appends 20,000 messages of 1 KiB per second while a new slave copies a cold log of
// 256 MiB. The floor has no slave.
func BenchmarkReplicationCatchUp(b *testing.B) {
	store, node := served(b)
	m := &message.Message{Topic: topic, Body: make([]byte, bodySize)}
	appends := func(until func() bool) (times []time.Duration) {
		for next := time.Now(); len(times) == 0 || !until(); next = next.Add(time.Millisecond) {
			for range 20 {
				began := time.Now()
				_, err := store.Append(context.Background(), m)
				check(b, err)
				times = append(times, time.Since(began))
			}
			time.Sleep(time.Until(next))
		}
		return times
	}
	var quiet, busy []time.Duration
	for range max(repeats(3), b.N) {
		began := time.Now()
		quiet = append(quiet, appends(func() bool { return time.Since(began) > 500*time.Millisecond })...)
		evict(b, store.Dir(), copiedSegments)
		end := parts.Of(store).Ends().Written
		var group sync.WaitGroup
		done := make(chan struct{})
		group.Go(func() {
			defer close(done)
			follow(b, node.Address().String(), end)
		})
		busy = append(busy, appends(func() bool {
			select {
			case <-done:
				return true
			default:
				return false
			}
		})...)
		group.Wait()
	}
	percentiles(b, "alone", busy, quiet)
}

// evict evicts the first segments of a log from the page cache.
func evict(b *testing.B, dir string, segments int) {
	files, err := filepath.Glob(filepath.Join(dir, "commitlog", "*"))
	check(b, err)
	for _, name := range files[:segments] {
		f, err := os.Open(name)
		check(b, err)
		err = pagecache.Evict(f)
		check(b, err)
		check(b, f.Close())
	}
}
