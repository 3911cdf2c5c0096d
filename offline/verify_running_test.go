package offline_test

import (
	"context"
	"errors"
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

// verifyBeside verifies new stores, each of which is changed at another point of the verification.
func verifyBeside(t *testing.T, create func() *warmlog.Store, change func(*warmlog.Store)) {
	for checks := int64(1); ; checks += 1 + checks/2 {
		s := create()
		ctx := &interrupter{Context: t.Context(), interrupt: func() { change(s) }}
		ctx.checksLeft.Store(checks)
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
