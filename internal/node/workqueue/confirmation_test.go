package workqueue_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/replication"
)

// startFlushed returns once the first round of the scheduler has ended, which syncs the journal.
func startFlushed(t *testing.T, dir string, o workqueue.Options) *node {
	n := startIn(t, dir, warmlog.Options{Durability: warmlog.Flushed}, o)
	synctest.Wait()
	return n
}

// takes has the calls that take one job of queue 0.
var takes = map[string]func(*node, *workqueue.Batch) error{
	"Pull": func(n *node, b *workqueue.Batch) error { return n.Pull(ctx, 1, b) },
	"Take": func(n *node, b *workqueue.Batch) error { return n.Take(1, b) },
	"TakeFrom": func(n *node, b *workqueue.Batch) error {
		return n.TakeFrom(ctx, workqueue.Request{Topic: "jobs", Max: 1}, b)
	},
}

// syncCounter is a [warmlog.Observer].
type syncCounter struct{ atomic.Int64 }

func (c *syncCounter) Synced(time.Duration)      { c.Add(1) }
func (*syncCounter) Dispatched(int)              {}
func (*syncCounter) Pulled(*getmessage.Batch)    {}
func (*syncCounter) ColdRead(int, time.Duration) {}

func (n *node) isSynced() bool {
	synctest.Wait()
	log := parts.Of(n.store).Appender
	return log.Durable() == log.End()
}

func TestJobNeedsOneSync(t *testing.T) {
	bubble.Each(t, takes, func(t *testing.T, take func(*node, *workqueue.Batch) error) {
		n, syncs := startFlushed(t, t.TempDir(), workqueue.Options{}), new(syncCounter)
		n.send(0, "a", "b", "c", "d", "e")
		n.store.Observe(syncs)
		var b workqueue.Batch
		defer b.Release()
		for range 5 {
			must(t, take(n, &b))
			time.Sleep(7 * time.Millisecond) // the time of one receipt must not apply to the next one
			must(t, n.Ack(ctx, b.Leases...))
		}
		if time.Sleep(time.Second); syncs.Load() != 5 || !n.isSynced() {
			t.Errorf("5 jobs have taken %d syncs", syncs.Load())
		}
	})
}

func TestLaterTakesDoNotPostponeTheSyncOfAReceipt(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		n := startFlushed(t, t.TempDir(), workqueue.Options{})
		n.send(0, "a", "b", "c")
		for _, job := range []string{"a1", "b1"} {
			n.expect(one, job)
			time.Sleep(5 * time.Millisecond)
		}
		if !n.isSynced() {
			t.Error("the first receipt is not synced after 10 ms")
		}
		n.expect(one, "c1")
		if time.Sleep(10 * time.Millisecond); !n.isSynced() {
			t.Error("the last receipt is not synced after 10 ms")
		}
	})
}

func TestJobThatKillsItsProcessBecomesADeadLetter(t *testing.T) {
	bubble.Each(t, takes, func(t *testing.T, take func(*node, *workqueue.Batch) error) {
		o := workqueue.Options{Backoff: []time.Duration{0}}
		n := startFlushed(t, t.TempDir(), o)
		n.send(0, "a")
		for attempt := 1; attempt <= 2; attempt++ {
			var b workqueue.Batch
			must(t, take(n, &b))
			if b.Release(); len(b.Leases) != 1 || b.Leases[0].Attempt != attempt || n.isSynced() {
				t.Fatalf("attempt %d: %+v, synced: %v", attempt, b.Leases, n.isSynced())
			}
			n = startFlushed(t, storetest.CopyRunning(t, n.store.Dir()), o)
			n.seconds.Add(60 * int64(attempt))
		}
		n.expect(one, "")
		must(t, errors.Join(n.Sync(ctx), n.store.Dispatch(ctx)))
		if dead := n.end("%DLQ%g"); dead != 1 {
			t.Errorf("%d dead letters", dead)
		}
	})
}

func TestCloseSyncsAReceipt(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		n := startFlushed(t, t.TempDir(), workqueue.Options{})
		n.send(0, "a")
		lease := n.expect(one, "a1")[0]
		if must(t, n.store.Close()); !n.isSynced() {
			t.Error("the receipt is not synced")
		}
		time.Sleep(time.Second) // its timer finds a closed store
		n = startFlushed(t, n.store.Dir(), workqueue.Options{})
		must(t, n.Ack(ctx, lease))
	})
}

func TestGroupStopsAfterTheLogFailsBehindAReceipt(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		n := startFlushed(t, t.TempDir(), workqueue.Options{})
		n.send(0, "a", "b")
		lease := n.expect(one, "a1")[0]
		parts.Of(n.store).Appender.Fail(errors.New("the disk has failed"))
		time.Sleep(time.Second)
		is(t, n.Take(1, &workqueue.Batch{}), warmlog.ErrFailed)
		is(t, n.Ack(ctx, lease), warmlog.ErrFailed)
		is(t, n.store.Close(), warmlog.ErrFailed)
	})
}

func TestOrderedJobIsSyncedBeforeItIsHandedOut(t *testing.T) {
	bubble.Each(t, takes, func(t *testing.T, take func(*node, *workqueue.Batch) error) {
		n := startFlushed(t, t.TempDir(), workqueue.Options{Ordered: true})
		n.send(0, "a")
		n.loseSlaves(replication.ErrTooFew)
		var b workqueue.Batch
		began := time.Now()
		must(t, take(n, &b))
		if b.Release(); len(b.Leases) != 1 || !n.isSynced() || time.Since(began) > 0 {
			t.Errorf("%+v after %v, synced: %v", b.Leases, time.Since(began), n.isSynced())
		}
	})
}

func TestSilentSlaveCostsAnOrderedJobOneAttempt(t *testing.T) {
	bubble.Each(t, takes, func(t *testing.T, take func(*node, *workqueue.Batch) error) {
		n := startFlushed(t, t.TempDir(), workqueue.Options{Ordered: true})
		n.send(0, "a")
		silent := n.loseSlaves(nil)
		for range 3 {
			var b workqueue.Batch
			if is(t, take(n, &b), replication.ErrNotHeld); len(b.Leases) > 0 {
				t.Fatalf("the job is handed out: %+v", b.Leases)
			}
			n.seconds.Add(60)
		}
		silent.comeBack()
		n.expect(one, "a2")
	})
}

func TestOrderedPullHandsOutNothingWhenItsContextEndsTheWait(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		n := startFlushed(t, t.TempDir(), workqueue.Options{Ordered: true})
		n.send(0, "a")
		n.loseSlaves(nil)
		canceled, cancel := context.WithCancel(ctx)
		time.AfterFunc(time.Millisecond, cancel)
		var b workqueue.Batch
		if is(t, n.Pull(canceled, 1, &b), context.Canceled); len(b.Leases) > 0 {
			t.Errorf("the job is handed out: %+v", b.Leases)
		}
	})
}

// elected is the replication of a master that others can depose.
type elected struct{ parts.Replication }

func (elected) MayBeDeposed() bool { return true }

func TestMissingSlavesRefuseOnlyOrderedRenewalsAndThoseWriteNothing(t *testing.T) {
	bubble.Each(t, map[string]bool{"ordered": true, "unordered": false}, func(t *testing.T, isOrdered bool) {
		n := startFlushed(t, t.TempDir(), workqueue.Options{Ordered: isOrdered})
		n.send(0, "a")
		lease := n.expect(one, "a1")[0]
		parts.Of(n.store).Replication = elected{}
		n.loseSlaves(replication.ErrTooFew)
		end := n.store.Stats().Written
		err := n.Renew(ctx, lease)
		if !isOrdered {
			must(t, err)
		} else if is(t, err, replication.ErrTooFew); n.store.Stats().Written != end {
			t.Error("the refused renewal has written a record")
		}
	})
}
