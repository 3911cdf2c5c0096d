package workqueue_test

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

func TestTrimmedMessagesAreReportedAsLostAlsoIfTaken(t *testing.T) {
	for _, isOrdered := range []bool{false, true} {
		n := start(t, warmlog.Options{}, workqueue.Options{})
		n.send(0, "a", "b", "c", "d", "e", "f")
		var b workqueue.Batch
		defer b.Release()
		req := workqueue.Request{Topic: "jobs", Max: 2, Ordered: isOrdered}
		must(t, n.TakeFrom(ctx, req, &b))
		taken := b.Leases[0]
		must(t, n.store.Trim(ctx, "jobs", 0, 4))
		must(t, n.Ack(ctx, taken))
		n.passMinute()
		must(t, n.TakeFrom(ctx, req, &b))
		if b.Lost != 3 || len(b.Leases) != 2 || b.Leases[0].Offset != 4 {
			t.Fatalf("%d are lost, taken %+v", b.Lost, b.Leases)
		}
		must(t, n.Ack(ctx, b.Leases...))
		if count, _, err := n.Backlog(ctx, "jobs", 0); count != 0 || err != nil {
			t.Errorf("the backlog is %d: %v", count, err)
		}
	}
}

// Waiting work is copied out of the segments that trims have emptied, but not again and again.
func TestTrimFreesSegmentsAroundWaitingWork(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		const timers = 100
		n := start(t, warmlog.Options{SegmentSize: 16 << 10}, workqueue.Options{})
		for range timers {
			timer := &message.Message{Topic: "later", Body: make([]byte, 500)}
			_, err := n.scheduler.At(ctx, timer, n.store.Now().Add(time.Hour))
			must(t, err)
			for range 10 {
				_, err = n.store.Append(ctx, &message.Message{Topic: "jobs", Body: make([]byte, 500)})
				must(t, err)
			}
		}
		before := len(n.store.Segments())
		must(t, n.store.Trim(ctx, "jobs", 0, 10*timers))
		check := func() warmlog.Stats {
			_, err := n.store.Retain(ctx)
			must(t, err)
			return n.store.Stats()
		}
		check()
		settled := check()
		now := check()
		if now.Written != settled.Written || now.Segments > before/3 || now.KeptBy != warmlog.JournalTopic {
			t.Errorf("%d of %d segments, kept by %q; a check has written %d bytes",
				now.Segments, before, now.KeptBy, now.Written-settled.Written)
		}
		must(t, n.store.Health())
		n.replay()
		n.seconds.Add(3600)
		n.scheduler.Wake()
		waitfor.Equal(t, "the delivered timers", timers, func() int64 { return n.end("later") })
	})
}
