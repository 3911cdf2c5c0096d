package metrics

import (
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/warmlog/warmlog/getmessage"
)

// Kinds of pulls, by the origin of their messages.
const (
	resident = iota
	cold
	empty
	kinds
)

var kindNames = [kinds]string{"resident", "cold", "empty"}

// shardBits gives 64 sets of pull counters, so that concurrent pulls rarely write to the same cache line.
const shardBits = 6

// activity is the warmlog.Observer of a collector.
type activity struct {
	shards [1 << shardBits]struct {
		of [kinds]struct{ pulls, messages, bytes atomic.Int64 }
		_  [56]byte // to 128
	}
	stored, suggested, corrupt atomic.Int64
	coldReads, syncs           prometheus.Histogram
}

func newActivity() *activity {
	latency := func(name, help string) prometheus.Histogram { // 50 µs to 6.6 s
		return prometheus.NewHistogram(prometheus.HistogramOpts{Name: name, Help: help, Buckets: prometheus.ExponentialBuckets(50e-6, 2, 18)})
	}
	return &activity{
		coldReads: latency("warmlog_cold_read_duration_seconds", "Time of a read of the log by system call, with its wait in the scheduler."),
		syncs:     latency("warmlog_sync_duration_seconds", "Time of a sync of a segment."),
	}
}

func (a *activity) Dispatched(messages int)   { a.stored.Add(int64(messages)) }
func (a *activity) Synced(took time.Duration) { a.syncs.Observe(took.Seconds()) }

func (a *activity) ColdRead(_ int, took time.Duration) { a.coldReads.Observe(took.Seconds()) }

func (a *activity) Pulled(b *getmessage.Batch) {
	n, kind := len(b.Records()), resident
	if n == 0 {
		kind = empty
	} else if b.Decision.Cold {
		kind = cold
	}
	// A consumer reuses its batch, so the Fibonacci hash of the address keeps it on one shard.
	c := &a.shards[uint64(uintptr(unsafe.Pointer(b)))*0x9e3779b97f4a7c15>>(64-shardBits)].of[kind]
	c.pulls.Add(1)
	c.messages.Add(int64(n))
	c.bytes.Add(b.Bytes)
	if b.Decision.SuggestSlave {
		a.suggested.Add(1)
	}
	if len(b.Corrupt) > 0 {
		a.corrupt.Add(int64(len(b.Corrupt)))
	}
}

type pullTotals struct{ Pulls, Messages, Bytes int64 }

func (a *activity) pulled(kind int) (sum pullTotals) {
	for i := range a.shards {
		c := &a.shards[i].of[kind]
		sum.Pulls += c.pulls.Load()
		sum.Messages += c.messages.Load()
		sum.Bytes += c.bytes.Load()
	}
	return sum
}
