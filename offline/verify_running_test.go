package offline_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/offline"
)

// interrupter is a context that calls a function during one of the checks for cancellation.
type interrupter struct {
	context.Context
	checksLeft atomic.Int64
	interrupt  func()
}

func (c *interrupter) Err() error {
	if c.checksLeft.Add(-1) == 0 {
		c.interrupt()
	}
	return c.Context.Err()
}

// interruptAt returns a context that calls a function during a check for cancellation, counted from 1.
func interruptAt(ctx context.Context, check int64, interrupt func()) *interrupter {
	c := &interrupter{Context: ctx, interrupt: interrupt}
	c.checksLeft.Store(check)
	return c
}

// verifyBeside verifies new stores, each of which is changed at another point of the verification.
func verifyBeside(t *testing.T, create func() *warmlog.Store, change func(*warmlog.Store)) {
	for checks := int64(1); ; checks += 1 + checks/2 {
		s := create()
		ctx := interruptAt(t.Context(), checks, func() { change(s) })
		_, err := offline.Verify(ctx, s, nil, func(c *message.CorruptionError) {
			t.Fatalf("with a change at check %d: %v", checks, c)
		})
		storetest.Must(t, errors.Join(err, s.Close()))
		if ctx.checksLeft.Load() > 0 {
			return
		}
	}
}

// createWithQueues returns a store with four segments, and two queues of many files.
func createWithQueues(t *testing.T) *warmlog.Store {
	s := storetest.Create(t, t.TempDir(), warmlog.Options{SegmentSize: 64 << 10, QueueFileSize: 400})
	for next := int64(0); next < 350; next += 50 {
		storetest.Append(t, s, "orders", 0, next, 50)
		storetest.Append(t, s, "orders", 1, next, 50)
	}
	return s
}

func TestVerifyAcceptsTheFirstQueueFilesThatAppearMeanwhile(t *testing.T) {
	create := func() *warmlog.Store { return createWithQueues(t) }
	verifyBeside(t, create, func(s *warmlog.Store) { storetest.Must(t, s.Checkpoint(t.Context())) })
}

func TestVerifyAcceptsQueueFilesThatGoMeanwhile(t *testing.T) {
	removals := map[string]func(context.Context, *warmlog.Store) error{
		"retention": func(ctx context.Context, s *warmlog.Store) error {
			limitErr := s.SetRetention(warmlog.Retention{MaxBytes: 64 << 10})
			_, err := s.Retain(ctx)
			return errors.Join(limitErr, err)
		},
		"deletion": func(ctx context.Context, s *warmlog.Store) error { return s.DeleteTopic(ctx, "orders") },
	}
	storetest.Each(t, removals, func(t *testing.T, remove func(context.Context, *warmlog.Store) error) {
		create := func() *warmlog.Store {
			s := createWithQueues(t)
			storetest.Must(t, s.Checkpoint(t.Context()))
			return s
		}
		verifyBeside(t, create, func(s *warmlog.Store) { storetest.Must(t, remove(t.Context(), s)) })
	})
}

// duringScan is a check for cancellation at which Verify reads the first segment of createWithQueues.
const duringScan = 100

func TestVerifyAcceptsAQueueThatComesAndGoesMeanwhile(t *testing.T) {
	t.Parallel()
	for check := int64(1); check <= 5; check++ { // some lie between the list of the queues and the scan
		s := createWithQueues(t)
		ctx := interruptAt(t.Context(), check, func() { storetest.Append(t, s, "replies", 0, 0, 2) })
		ctx = interruptAt(ctx, duringScan, func() { storetest.Must(t, s.DeleteTopic(t.Context(), "replies")) })
		_, err := offline.Verify(ctx, s, nil, func(c *message.CorruptionError) {
			t.Errorf("with a new queue at check %d: %v", check, c)
		})
		storetest.Must(t, err)
	}
}

func TestVerifyAcceptsADeletionWhoseTombstoneExpiresMeanwhile(t *testing.T) {
	t.Parallel()
	create := func() *warmlog.Store {
		s := createWithQueues(t)
		storetest.Must(t, s.Checkpoint(t.Context()))
		return s
	}
	verifyBeside(t, create, func(s *warmlog.Store) {
		storetest.Must(t, s.DeleteTopic(t.Context(), "orders"))
		storetest.Append(t, s, "other", 0, 0, 500)
		storetest.Append(t, s, "orders", 0, 0, 50) // into files with the names of the deleted ones
		storetest.Must(t, s.SetRetention(warmlog.Retention{MaxBytes: 128 << 10}))
		_, err := s.Retain(t.Context())
		storetest.Must(t, errors.Join(err, s.Checkpoint(t.Context())))
		if left := s.Deletions(); len(left) > 0 {
			t.Errorf("the tombstones %v have not expired", left)
		}
	})
}

// A writer gives a new queue file its size after its name.
func TestVerifyReportsAnEmptyQueueFileOnlyIfItStaysEmpty(t *testing.T) {
	t.Parallel()
	type row struct {
		change func(path string) error
		want   int64
	}
	storetest.Each(t, map[string]row{
		"stays": {change: func(string) error { return nil }, want: 1},
		"grows": {change: func(path string) error { return os.Truncate(path, 400) }},
		"goes":  {change: os.Remove},
	}, func(t *testing.T, r row) {
		s := createWithQueues(t)
		storetest.Must(t, s.Checkpoint(t.Context()))
		path := queueFile(s.Dir(), 10) // beyond the end of the queue
		storetest.Must(t, os.WriteFile(path, nil, 0o644))
		ctx := interruptAt(t.Context(), duringScan, func() { storetest.Must(t, r.change(path)) })
		v, err := offline.Verify(ctx, s, nil, func(c *message.CorruptionError) { t.Log(c) })
		storetest.Must(t, err)
		if v.Corruption != r.want {
			t.Errorf("found %d mismatches, want %d", v.Corruption, r.want)
		}
	})
}

// appendKeyed appends three segments of messages with keys, to two queues in turn.
func appendKeyed(t *testing.T, s *warmlog.Store) (placed []warmlog.Appended) {
	t.Helper()
	for i := range int32(48) {
		m := &message.Message{Topic: "orders", QueueID: i % 2, Keys: fmt.Sprint("order-", i), Body: make([]byte, 4000)}
		at, err := s.Append(t.Context(), m)
		storetest.Must(t, err)
		placed = append(placed, at)
	}
	storetest.Must(t, s.Dispatch(t.Context()))
	return placed
}

// Retention deletes segments that Verify has not read yet. The next record of a queue then does not follow the last
// one, and the index has entries between them.
func TestVerifyAcceptsThatRetentionOvertakesIt(t *testing.T) {
	t.Parallel()
	limit := func(t *testing.T, s *warmlog.Store) {
		storetest.Must(t, s.SetRetention(warmlog.Retention{MaxBytes: 64 << 10}))
	}
	causes := map[string]func(*testing.T, *warmlog.Store){
		"limit": limit,
		"limit after appends": func(t *testing.T, s *warmlog.Store) {
			appendKeyed(t, s)
			limit(t, s)
		},
		"deleted topic": func(t *testing.T, s *warmlog.Store) {
			storetest.Must(t, s.DeleteTopic(t.Context(), "orders"))
		},
		"topic that begins again": func(t *testing.T, s *warmlog.Store) {
			storetest.Must(t, s.DeleteTopic(t.Context(), "orders"))
			appendKeyed(t, s)
		},
	}
	type setup struct{ hasCheckpoint, isReadOnly bool }
	setups := map[string]setup{
		"writer": {}, "writer after a checkpoint": {hasCheckpoint: true},
		"reader": {isReadOnly: true}, "reader after a checkpoint": {hasCheckpoint: true, isReadOnly: true},
	}
	storetest.Each(t, causes, func(t *testing.T, cause func(*testing.T, *warmlog.Store)) {
		storetest.Each(t, setups, func(t *testing.T, with setup) {
			var writer *warmlog.Store
			create := func() *warmlog.Store {
				writer = storetest.Create(t, t.TempDir(), warmlog.Options{})
				appendKeyed(t, writer)
				if with.hasCheckpoint {
					storetest.Must(t, writer.Checkpoint(t.Context()))
				}
				if with.isReadOnly {
					return storetest.Open(t, writer.Dir(), warmlog.Options{})
				}
				return writer
			}
			verifyBeside(t, create, func(*warmlog.Store) {
				cause(t, writer)
				_, err := writer.Retain(t.Context())
				storetest.Must(t, err)
				if begin, _ := writer.Bounds(); begin < 2*writer.SegmentSize() {
					t.Errorf("the log begins at %d, want two segments deleted", begin)
				}
			})
		})
	})
}

// Before a checkpoint, no queue entry shows whether the records after a corrupt one have the right queue offsets.
func TestVerifyBlamesNoRecordForTheCorruptOneBeforeIt(t *testing.T) {
	t.Parallel()
	const inBody, inQueueOffset = 1000, 22 // bytes of a record
	// Each row has the byte to flip by the number of its record. The records with even numbers are in one queue.
	storetest.Each(t, map[string]map[int]int64{
		"one body":                         {4: inBody},
		"two bodies":                       {4: inBody, 6: inBody},
		"a body and the next queue offset": {4: inBody, 6: inQueueOffset},
		"one queue offset":                 {4: inQueueOffset},
	}, func(t *testing.T, flips map[int]int64) {
		s := storetest.Create(t, t.TempDir(), warmlog.Options{})
		var want, got []int64
		for i, at := range appendKeyed(t, s) {
			if within, ok := flips[i]; ok {
				storetest.FlipInLog(t, s.Dir(), s.SegmentSize(), at.PhysicalOffset+within)
				want = append(want, at.PhysicalOffset)
			}
		}
		_, err := offline.Verify(t.Context(), s, nil, func(c *message.CorruptionError) { got = append(got, c.Offset) })
		storetest.Must(t, err)
		if !slices.Equal(got, want) {
			t.Errorf("found corruption at %v, want %v", got, want)
		}
	})
}
