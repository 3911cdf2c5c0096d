package bench

import (
	"context"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/pagecache"
	"github.com/warmlog/warmlog/replication"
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

// confirmed returns a master whose appends wait for its slave.
func confirmed(b *testing.B) *warmlog.Store {
	start := func(o replication.Options) (*warmlog.Store, *replication.Node) {
		store, err := warmlog.Open(b.TempDir(), warmlog.Options{SegmentSize: copiedSegment(), Role: getmessage.Slave})
		check(b, err)
		b.Cleanup(func() { check(b, store.Close()) })
		node, err := replication.Start(store, o)
		check(b, err)
		b.Cleanup(func() { check(b, node.Close()) })
		return store, node
	}
	store, node := start(replication.Options{Name: "master", Listen: "127.0.0.1:0", Acks: 1, AckTimeout: time.Minute})
	start(replication.Options{Name: "slave", Master: replication.At(node.Address().String())})
	waitfor.State(b, "an eligible slave", func() ([]replication.Slave, bool) {
		all := node.Status().Slaves
		return all, len(all) > 0 && all[0].Eligible
	})
	return store
}

// BenchmarkReplicationAck appends messages of 1 KiB, each acknowledged by a slave. The floor is a round trip of
// 1 KiB over TCP.
func BenchmarkReplicationAck(b *testing.B) {
	ctx, store := context.Background(), confirmed(b)
	ping, end := pinged(b)
	defer end()
	m := &message.Message{Topic: topic, Body: make([]byte, bodySize)}
	var acks, pings []time.Duration
	for i := range max(b.N, 1000) {
		if i%500 == 0 {
			for range 500 {
				began := time.Now()
				ping()
				pings = append(pings, time.Since(began))
			}
		}
		began := time.Now()
		_, err := store.Append(ctx, m)
		check(b, err)
		acks = append(acks, time.Since(began))
	}
	percentiles(b, "round-trip", acks, pings)
}

// pinged returns a function that sends 1 KiB over TCP and waits for an answer of 16 bytes.
func pinged(b *testing.B) (ping, end func()) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(b, err)
	go func() {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		buf := make([]byte, 1024)
		for {
			if _, err := io.ReadFull(conn, buf); err != nil {
				return
			}
			if _, err := conn.Write(buf[:16]); err != nil {
				return
			}
		}
	}()
	conn, err := net.Dial("tcp", listener.Addr().String())
	check(b, err)
	buf := make([]byte, 1024)
	return func() {
			_, err := conn.Write(buf)
			check(b, err)
			_, err = io.ReadFull(conn, buf[:16])
			check(b, err)
		}, func() {
			conn.Close()
			listener.Close()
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
		end := store.Replica().Ends().Written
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
