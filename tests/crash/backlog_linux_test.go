package crash_test

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

func largeFiles() warmlog.Options {
	return warmlog.Options{SegmentSize: 256 << 20, QueueFileSize: 20 << 20}
}

// produceTiny appends about n messages without a body, and returns the first error.
func produceTiny(t *testing.T, s *warmlog.Store, n int) error {
	batch := slices.Repeat([]*message.Message{{Topic: "orders"}}, 1000)
	for ; n > 0; n -= len(batch) {
		if _, err := s.Put(t.Context(), warmlog.PutOptions{}, batch...); err != nil {
			return err
		}
	}
	return nil
}

func TestBlockedCheckpointTakesBoundedMemory(t *testing.T) {
	long.Test(t)
	long.WithoutRace(t)
	inChild(t, t.TempDir, func(b *blocker) {
		ctx, s := t.Context(), storetest.Create(t, b.dir, largeFiles())
		storetest.Append(t, s, "doomed", 0, 0, 10)
		must(t, s.Dispatch(ctx))
		b.step(func(call string, isFirst bool) error {
			if !isFirst || call != "fsync warmlog/queues.N" {
				return nil
			}
			if err := produceTiny(t, s, 2*health.MaxBacklog); !errors.Is(err, warmlog.ErrBusy) {
				return fmt.Errorf("the producer gets %v", err)
			}
			var memory runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&memory)
			t.Logf("the heap has %d MiB", memory.HeapAlloc>>20)
			if c := storetest.Condition(s, warmlog.CheckpointBlocked, b.dir); c == nil || memory.HeapAlloc > 128<<20 {
				return fmt.Errorf("the heap has %d MiB, the condition is %v", memory.HeapAlloc>>20, c)
			}
			return errors.Join(s.Trim(ctx, "orders", 0, health.MaxBacklog), s.DeleteTopic(ctx, "doomed"))
		}, func() error { return s.Checkpoint(ctx) }, "fsync warmlog/queues.N")
		waitfor.Success(t, "the end of the condition", s.Health)
		must(t, produceTiny(t, s, 1))
	})
}

func TestHealthyStoreRefusesNoProducerAtFullLoad(t *testing.T) {
	long.Strict(t)
	long.WithoutRace(t)
	s := storetest.Create(t, t.TempDir(), largeFiles())
	must(t, errors.Join(produceTiny(t, s, 2*health.MaxBacklog), s.Health()))
}
