package backlog

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// Reader is the position of a consumer group in a queue.
type Reader struct {
	getmessage.Request
	End int64 // queue offset at which it has caught up
}

// Readers returns a reader at the beginning of each queue.
func (l *Log) Readers(group string) []Reader { return l.Part(group, 0, 1) }

// Part returns a reader for the i-th of n equal parts of each queue.
func (l *Log) Part(group string, i, n int64) (readers []Reader) {
	for id, end := range l.Ends {
		req := getmessage.Request{Group: group, Topic: Topic, QueueID: int32(id), Offset: end * i / n}
		readers = append(readers, Reader{req, end * (i + 1) / n})
	}
	return readers
}

// Next pulls a batch and advances. It fails if the pull skips a message or makes no progress.
func (r *Reader) Next(store *warmlog.Store, b *getmessage.Batch) error {
	if err := store.Get(context.Background(), &r.Request, b); err != nil {
		return err
	}
	records := b.Records()
	if b.NextOffset <= r.Offset || len(b.Corrupt) > 0 ||
		r.Filter == nil && b.NextOffset != r.Offset+int64(len(records)) {
		return fmt.Errorf("queue %d at %d: %v with %d messages up to %d, corrupt: %v",
			r.QueueID, r.Offset, b.Status, len(records), b.NextOffset, b.Corrupt)
	}
	for i := range records {
		v := &records[i]
		if v.QueueID() != r.QueueID || v.QueueOffset() < r.Offset || string(v.Topic()) != r.Topic {
			return fmt.Errorf("queue %d at %d: received %s/%d at %d",
				r.QueueID, r.Offset, v.Topic(), v.QueueID(), v.QueueOffset())
		}
		r.Offset = v.QueueOffset() + 1
	}
	r.Offset = b.NextOffset
	return nil
}

// Result is the outcome of a replay.
type Result struct {
	Delivered   int64 // bytes of records
	Read        int64 // bytes from the device; set by [Disk.Measure]
	Elapsed     time.Duration
	LongestPull time.Duration
}

// Rate returns the delivered MB per second.
func (r Result) Rate() float64 { return float64(r.Delivered) / 1e6 / r.Elapsed.Seconds() }

// Amplification returns the bytes read for each delivered byte.
func (r Result) Amplification() float64 { return float64(r.Read) / float64(r.Delivered) }

// Replay pulls until all readers have caught up or the time is over. Each goroutine serves perGoroutine readers in
// turn. The readers are not changed.
func Replay(t testing.TB, store *warmlog.Store, readers []Reader, perGoroutine int, limit time.Duration) Result {
	t.Helper()
	shares := slices.Collect(slices.Chunk(slices.Clone(readers), perGoroutine))
	results := make([]Result, len(shares))
	errs := make([]error, len(shares))
	var running sync.WaitGroup
	began := time.Now()
	for i, share := range shares {
		running.Go(func() { results[i], errs[i] = serve(store, share, began.Add(limit)) })
	}
	running.Wait()
	total := Result{Elapsed: time.Since(began)}
	for i, r := range results {
		storetest.Must(t, errs[i])
		total.Delivered += r.Delivered
		total.LongestPull = max(total.LongestPull, r.LongestPull)
	}
	return total
}

// serve pulls one batch for each reader in turn.
func serve(store *warmlog.Store, readers []Reader, deadline time.Time) (total Result, err error) {
	var b getmessage.Batch
	defer b.Release()
	for len(readers) > 0 {
		readers = slices.DeleteFunc(readers, func(r Reader) bool { return r.Offset >= r.End })
		for i := range readers {
			began := time.Now()
			if began.After(deadline) {
				return total, nil
			}
			if err := readers[i].Next(store, &b); err != nil {
				return total, err
			}
			total.Delivered += b.Bytes
			total.LongestPull = max(total.LongestPull, time.Since(began))
		}
	}
	return total, nil
}
