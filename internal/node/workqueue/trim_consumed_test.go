package workqueue_test

import (
	"iter"
	"math"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

var trimJobs = warmlog.Retention{TrimConsumed: []string{"jobs"}, Interval: time.Hour}

// checkTrimmed applies retention, and compares the first offset of queue 0.
func (n *node) checkTrimmed(want int64) {
	n.t.Helper()
	_, err := n.store.Retain(ctx)
	must(n.t, err)
	if low, _, err := n.store.QueueBounds(ctx, "jobs", 0); low != want || err != nil {
		n.t.Fatalf("the queue begins at %d, want %d: %v", low, want, err)
	}
}

func TestTrimConsumedKeepsLeasedAndDelayedMessages(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		n := start(t, warmlog.Options{Retention: trimJobs}, workqueue.Options{})
		n.send(0, "a", "b", "c", "d")
		later := &message.Message{Topic: "jobs", Body: []byte("e")}
		_, err := n.scheduler.At(ctx, later, n.store.Now().Add(time.Minute))
		must(t, err)
		leases := n.expect(workqueue.Request{}, "a1b1c1d1")
		n.checkTrimmed(0)
		must(t, n.Ack(ctx, leases[0], leases[3]))
		_, err = n.Extend(ctx, leases[2], time.Minute)
		must(t, err)
		n.checkTrimmed(1)

		n.seconds.Add(30)
		must(t, n.Ack(ctx, n.expect(workqueue.Request{}, "b2")...))
		n.checkTrimmed(2)
		n.seconds.Add(60)
		n.replay()
		waitfor.Equal(t, "the delivery of the timer", 5, func() int64 { return n.end("jobs") })
		must(t, n.Ack(ctx, n.expect(one, "c2")...))
		n.checkTrimmed(4)
		must(t, n.Ack(ctx, n.expect(one, "e1")...))
		n.checkTrimmed(5)
	})
}

func TestTrimConsumedCountsAnOpenGroupUntilItIsDeleted(t *testing.T) {
	n := start(t, warmlog.Options{Retention: trimJobs}, workqueue.Options{})
	idle, err := workqueue.Open(n.scheduler.Store(), "idle", n.o)
	must(t, err)
	n.send(0, "a", "b")
	n.send(1, "c")
	must(t, n.Ack(ctx, n.expect(one, "a1")...))
	n.checkTrimmed(0)
	must(t, idle.Seek(ctx, "jobs", 1, workqueue.Last))
	n.checkTrimmed(0)
	must(t, idle.Delete(ctx))
	n.checkTrimmed(1)

	must(t, n.Ack(ctx, n.expect(one, "b1")...))
	must(t, n.Delete(ctx))
	n.checkTrimmed(1) // no group is left
}

func TestReadersHideNoWorkQueueFromTrimConsumed(t *testing.T) {
	offsets := map[string]int64{"further": 3, "never": math.MaxInt64}
	storetest.Each(t, offsets, func(t *testing.T, offset int64) {
		o := warmlog.Options{Retention: trimJobs}
		o.Retention.Readers = storetest.StuckAt("jobs", 0, map[string]int64{"g": offset})
		n := start(t, o, workqueue.Options{})
		n.send(0, "a", "b", "c")
		must(t, n.Ack(ctx, n.expect(one, "a1")...))
		n.checkTrimmed(1)
	})
}

func TestTrimConsumedWaitsForTheScheduler(t *testing.T) {
	n := start(t, warmlog.Options{}, workqueue.Options{})
	n.send(0, "a", "b", "c")
	must(t, n.Ack(ctx, n.expect(one, "a1")...))
	must(t, n.store.Close())

	o := warmlog.Options{Retention: trimJobs}
	o.Retention.Readers = storetest.StuckAt("jobs", 0, map[string]int64{"billing": 3})
	n.store = storetest.Create(t, n.store.Dir(), o)
	n.checkTrimmed(0)
	n.replay()
	n.checkTrimmed(1)
}

func TestCheckUnderWayRespectsANewOrRewoundWorkQueue(t *testing.T) {
	setbacks := map[string]func(*node){
		"an open group": func(n *node) {
			_, err := workqueue.Open(n.scheduler.Store(), "new", n.o)
			must(n.t, err)
		},
		"a first take": func(n *node) {
			other, err := workqueue.Open(n.scheduler.Store(), "new", workqueue.Options{})
			must(n.t, err)
			var b workqueue.Batch
			defer b.Release()
			must(n.t, other.TakeFrom(ctx, workqueue.Request{Topic: "jobs", Max: 1}, &b))
		},
		"a seek": func(n *node) { must(n.t, n.Seek(ctx, "jobs", 0, workqueue.First)) },
	}
	storetest.Each(t, setbacks, func(t *testing.T, setback func(*node)) {
		var n *node
		var once sync.Once
		o := warmlog.Options{Retention: trimJobs}
		o.Retention.Readers = func(string, int32) iter.Seq2[string, int64] { // follows the count of work queues
			once.Do(func() { setback(n) })
			return nil
		}
		o.PauseRetention = true
		n = start(t, o, workqueue.Options{})
		n.send(0, "a", "b")
		must(t, n.Ack(ctx, n.expect(workqueue.Request{}, "a1b1")...))
		n.store.ResumeRetention()
		n.checkTrimmed(0)
	})
}

func TestWorkQueueThatHasTakenNothingOutlastsAKill(t *testing.T) {
	o := warmlog.Options{Retention: trimJobs, Durability: warmlog.Flushed}
	n := start(t, o, workqueue.Options{})
	_, err := workqueue.Open(n.scheduler.Store(), "idle", n.o)
	must(t, err)

	n = startIn(t, storetest.CopyRunning(t, n.store.Dir()), o, workqueue.Options{})
	n.send(0, "a", "b")
	must(t, n.Ack(ctx, n.expect(workqueue.Request{}, "a1b1")...))
	n.checkTrimmed(0)
	idle, err := workqueue.Open(n.scheduler.Store(), "idle", workqueue.Options{})
	must(t, err)
	if p, err := idle.Position(ctx, "jobs", 0); p.Begun || err != nil {
		t.Errorf("the position is %+v: %v", p, err)
	}
	must(t, idle.Delete(ctx))
	n.checkTrimmed(2)
}
