package store_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// fillBacklog makes the checkpoints of a store fail at the topic "orders", which has entries in memory, and counts as
// many more as fill the backlog. It returns the function that removes the fault.
func fillBacklog(t *testing.T, s *warmlog.Store) (mend func()) {
	must(t, s.Dispatch(t.Context()))
	queues := layout.Store(s.Dir()).ConsumeQueue()
	must(t, os.MkdirAll(queues, 0o755))
	obstacle := filepath.Join(queues, "orders")
	must(t, os.WriteFile(obstacle, nil, 0o644))
	parts.Of(s).Health.Backlog().Add(health.MaxBacklog)
	return func() { must(t, os.Remove(obstacle)) }
}

func appendOrder(ctx context.Context, s *warmlog.Store) error {
	_, err := s.Append(ctx, &message.Message{Topic: "orders", Body: []byte("order")})
	return err
}

func TestFullBacklogStopsOnlyProducers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := storetest.Create(t, t.TempDir(), warmlog.Options{SegmentSize: 64 << 10})
		storetest.Append(t, s, "doomed", 0, 0, 1000)
		must(t, errors.Join(s.Dispatch(t.Context()), s.Checkpoint(t.Context())))
		storetest.Append(t, s, "orders", 0, 0, 10)
		mend := fillBacklog(t, s)

		written := s.Stats().Written
		var producers sync.WaitGroup
		for range 64 {
			producers.Go(func() {
				if err := appendOrder(t.Context(), s); !errors.Is(err, warmlog.ErrBusy) {
					t.Errorf("a producer gets %v", err)
				}
			})
		}
		producers.Wait()
		c := storetest.Condition(s, warmlog.CheckpointBlocked, s.Dir())
		refuses := c != nil && c.Refuses && errors.Is(parts.Of(s).Writable(), warmlog.ErrBusy)
		if !refuses || s.Stats().Written != written {
			t.Errorf("%+v, want a refusal at the offset %d", s.Stats(), written)
		}

		storetest.Whole(t, s, "orders", 0, 10)
		must(t, s.Trim(t.Context(), "orders", 0, 4))
		must(t, s.DeleteTopic(t.Context(), "doomed"))
		if _, err := s.Retain(t.Context()); s.Stats().Min == 0 {
			t.Errorf("retention has freed no segment: %v", err)
		}

		mend()
		time.Sleep(time.Second)
		must(t, errors.Join(appendOrder(t.Context(), s), s.Health()))
	})
}

func TestWaitingProducerContinuesAfterACheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := storetest.Create(t, t.TempDir(), warmlog.Options{SegmentSize: 64 << 10})
		storetest.Append(t, s, "orders", 0, 0, 10)
		began := time.Now()
		time.AfterFunc(5*time.Second, fillBacklog(t, s))
		if err := appendOrder(t.Context(), s); err != nil || time.Since(began) < 5*time.Second {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}

func TestCloseDoesNotWaitForRoomInTheBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := storetest.Create(t, t.TempDir(), warmlog.Options{SegmentSize: 64 << 10})
		storetest.Append(t, s, "orders", 0, 0, 10)
		mend := fillBacklog(t, s)
		appended := make(chan error, 1)
		go func() { appended <- appendOrder(t.Context(), s) }()
		synctest.Wait()
		mend()
		must(t, s.Close())
		if err := <-appended; !errors.Is(err, warmlog.ErrClosed) {
			t.Errorf("the producer gets %v", err)
		}
		storetest.Whole(t, storetest.Open(t, s.Dir(), warmlog.Options{}), "orders", 0, 10)
	})
}

func TestSlaveWithFullBacklogTakesNoRecordsButFollowsATruncation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, o := t.Context(), warmlog.Options{SegmentSize: 64 << 10}
		master := storetest.Create(t, t.TempDir(), o)
		o.Role = getmessage.Slave
		slave := storetest.Create(t, t.TempDir(), o)
		copyRest := func() error {
			from, to := parts.Of(slave).Ends().Written, parts.Of(master).Ends().Written
			records := make([]byte, to-from)
			_, err := parts.Of(master).ReadRaw(from, records)
			must(t, errors.Join(err, parts.Of(slave).SetVisibleLimit(to)))
			return parts.Of(slave).AppendRaw(ctx, from, records)
		}
		storetest.Append(t, master, "orders", 0, 0, 10)
		kept := parts.Of(master).Ends().Written
		storetest.Append(t, master, "other", 0, 0, 1)
		must(t, copyRest())
		mend := fillBacklog(t, slave)

		storetest.Append(t, master, "orders", 0, 10, 5)
		if err := copyRest(); !errors.Is(err, warmlog.ErrBusy) {
			t.Errorf("the slave returns %v", err)
		}
		storetest.Whole(t, slave, "orders", 0, 10)

		mend() // no time passes, so the refusal still holds
		must(t, parts.Of(slave).Truncate(ctx, kept))
		time.Sleep(time.Second)
		must(t, copyRest())
		storetest.Whole(t, slave, "orders", 0, 15)
	})
}
