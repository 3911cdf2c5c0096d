package node_test

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// A master without slaves copies its waiting work forward, and deletes the originals. The copies are then abandoned
// with its epoch, so it needs new ones from its successor before it leads again.
func TestFormerMasterRegainsWorkWhoseCopiesWereAbandoned(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openPair(t, smallSegments)
		ctx := t.Context()
		scheduler, workers := a.openWorkers()
		due := time.Now().Add(2 * time.Minute)
		_, err := scheduler.At(ctx, &message.Message{Topic: topic, Body: []byte("timer")}, due)
		storetest.Must(t, err)
		a.put(0, "job", 3)
		acknowledge(t, workers, 3)
		a.fillOther(1)
		a.put(0, "job", 1)
		b.follows(a)
		b.close()

		a.fillOther(2)
		storetest.Must(t, a.Store().SetRetention(warmlog.Retention{MaxBytes: 2 * smallSegment}))
		waitfor.Equal(t, "the beginning of the log", smallSegment, func() int64 { return a.Store().Stats().Min })
		storetest.Must(t, scheduler.Close())
		a.close()

		storetest.Must(t, b.open().Promote(ctx, true))
		scheduler, _ = b.openWorkers()
		a.rejoin(b)
		if begin := a.Store().Stats().Min; begin != smallSegment {
			t.Fatalf("the log of the former master begins at %d", begin)
		}
		storetest.Must(t, a.Promote(ctx, false))
		b.follows(a)
		storetest.Must(t, scheduler.Close())

		scheduler, workers = a.openWorkers()
		defer scheduler.Close()
		if at, err := workers.Position(ctx, topic, 0); at.Oldest != 3 {
			t.Errorf("the workers are at %+v: %v", at, err)
		}
		time.Sleep(time.Until(due) + time.Second)
		if end, err := a.Store().QueueEnd(ctx, topic, 0); end != 5 {
			t.Errorf("the queue has %d messages instead of four jobs and the timer: %v", end, err)
		}
	})
}
