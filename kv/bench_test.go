package kv_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/tempdir"
	"github.com/warmlog/warmlog/kv"
	"github.com/warmlog/warmlog/message"
)

const millionKeys = 1_000_000

// sessionKey returns a key of 24 bytes. Consecutive numbers are far apart in the order of the keys.
func sessionKey(i int) string { return fmt.Sprintf("session/%016x", uint64(i)*0x9E3779B97F4A7C15) }

func openTable(b *testing.B, dir string) (*warmlog.Store, *kv.Table) {
	store, err := warmlog.Open(dir, warmlog.Options{})
	must(b, err)
	return store, open(b, store, name)
}

// fillTable sets a million keys, and then random ones among them until it has some times as many changes. That leaves
// the longest history for Open to read.
func fillTable(b *testing.B, dir string, valueBytes, times int) {
	store, table := openTable(b, dir)
	value, chance := make([]byte, valueBytes), rand.New(rand.NewPCG(1, 1))
	var batch []*message.Message
	for i := range times * millionKeys {
		if i >= millionKeys {
			i = chance.IntN(millionKeys)
		}
		if batch = append(batch, table.SetMessage(sessionKey(i), value, kv.Any)); len(batch) == 1000 {
			_, err := store.Put(b.Context(), warmlog.PutOptions{}, batch...)
			must(b, err)
			batch = batch[:0]
		}
	}
	_, err := store.Retain(b.Context())
	must(b, err)
	must(b, store.Close())
}

func liveHeap() float64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc)
}

// BenchmarkMillionKeys opens a store with default options whose table has a million keys, and then uses the table. The
// goals are two seconds until the first read, and 200 MB.
func BenchmarkMillionKeys(b *testing.B) {
	for _, c := range []struct{ valueBytes, times int }{{100, 1}, {1000, 1}, {100, 8}} {
		b.Run(fmt.Sprintf("%dB/set%d", c.valueBytes, c.times), func(b *testing.B) {
			dir := tempdir.OnDisk(b)
			fillTable(b, dir, c.valueBytes, c.times)
			for b.Loop() {
				useTable(b, dir)
			}
		})
	}
}

func useTable(b *testing.B, dir string) {
	ctx, before, began := b.Context(), liveHeap(), time.Now()
	store, table := openTable(b, dir)
	_, err := table.Get(ctx, sessionKey(0))
	must(b, err)
	b.ReportMetric(time.Since(began).Seconds(), "s/open")
	b.ReportMetric((liveHeap()-before)/1e6, "MB")

	const gets = 200_000
	chance := rand.New(rand.NewPCG(1, 1))
	began = time.Now()
	for range gets {
		_, err := table.Get(ctx, sessionKey(chance.IntN(millionKeys)))
		must(b, err)
	}
	b.ReportMetric(gets/time.Since(began).Seconds(), "gets/s")

	began = time.Now()
	for _, err := range table.List(ctx, kv.ListOptions{}) {
		must(b, err)
	}
	b.ReportMetric(millionKeys/time.Since(began).Seconds(), "listed/s")

	began = time.Now()
	for e, err := range table.Watch(ctx, "", kv.PresentState) {
		if must(b, err); e.Kind == kv.CaughtUp {
			break
		}
	}
	b.ReportMetric(millionKeys/time.Since(began).Seconds(), "watched/s")
	must(b, store.Close())
}

// BenchmarkSmallTable uses 10,000 keys with values of 1 KiB, from 64 goroutines for each core.
func BenchmarkSmallTable(b *testing.B) {
	store, table := openTable(b, tempdir.OnDisk(b))
	defer func() { must(b, store.Close()) }()
	keys, value := make([]string, 10_000), make([]byte, 1<<10)
	var all []*message.Message
	for i := range keys {
		keys[i] = sessionKey(i)
		all = append(all, table.SetMessage(keys[i], value, kv.Any))
	}
	_, err := store.Put(b.Context(), warmlog.PutOptions{}, all...)
	must(b, err)
	run := func(name string, call func(ctx context.Context, key string) error) {
		b.Run(name, func(b *testing.B) {
			b.SetParallelism(64)
			b.ReportAllocs()
			b.RunParallel(func(pb *testing.PB) {
				for pb.Next() {
					if err := call(b.Context(), keys[rand.N(len(keys))]); err != nil {
						b.Error(err)
					}
				}
			})
		})
	}
	run("get", func(ctx context.Context, key string) error {
		_, err := table.Get(ctx, key)
		return err
	})
	run("set", func(ctx context.Context, key string) error {
		_, err := table.Set(ctx, key, value)
		return err
	})
	run("append", func(ctx context.Context, _ string) error { // the floor of a set
		_, err := store.Append(ctx, &message.Message{Topic: "orders", Body: value})
		return err
	})
}
