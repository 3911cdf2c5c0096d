package workqueue_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
)

// slaves are replicas that confirm nothing.
type slaves struct {
	n       *node
	refusal atomic.Pointer[error]
	waits   atomic.Int64
}

// loseSlaves stops the high watermark, and makes appends fail with an error. With nil they wait in vain.
func (n *node) loseSlaves(refusal error) *slaves {
	s, r := &slaves{n: n}, parts.Of(n.store)
	s.refusal.Store(&refusal)
	must(n.t, r.SetVisibleLimit(r.Ends().Written))
	r.SetReplicas(func() error { return *s.refusal.Load() }, func(ctx context.Context, end int64) (int, error) {
		if _, isOptional := ctx.Deadline(); isOptional { // the scheduler sets no limit
			s.waits.Add(1)
		}
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second) // as replication.Options.AckTimeout does
		defer cancel()
		if err := r.Await(ctx, func() bool { return r.Ends().Visible >= end }); err != nil {
			return 0, fmt.Errorf("%w: %w", replication.ErrNotHeld, err)
		}
		return 1, nil
	}, nil)
	return s
}

func (s *slaves) comeBack() {
	r := parts.Of(s.n.store)
	r.SetReplicas(nil, nil, nil)
	must(s.n.t, r.SetVisibleLimit(math.MaxInt64))
}

func TestGroupGoesOnWithoutSlaves(t *testing.T) {
	for _, durability := range []warmlog.Durability{warmlog.Written, warmlog.Flushed} {
		n := start(t, warmlog.Options{Durability: durability}, workqueue.Options{})
		n.send(0, "a", "b", "c")
		lost := n.loseSlaves(replication.ErrTooFew)

		var b workqueue.Batch
		must(t, n.Pull(t.Context(), 3, &b))
		b.Release()
		must(t, n.Ack(t.Context(), b.Leases[1]))
		_, err := n.Extend(t.Context(), b.Leases[2], time.Hour)
		must(t, err)
		if ends := parts.Of(n.store).Ends(); durability == warmlog.Flushed && ends.Durable < ends.Written {
			t.Errorf("the extension is not on disk: %+v", ends)
		}
		is(t, n.Ack(t.Context(), b.Leases[1]), workqueue.ErrStale)
		n.passMinute()
		n.expect(workqueue.Request{}, "a2")

		// These would be lost in a fail-over. Their errors must not suggest that they were written.
		m := &message.Message{Topic: "jobs"}
		is(t, n.Forward(t.Context(), b.Leases[2], m), replication.ErrTooFew)
		is(t, n.Seek(t.Context(), "jobs", 0, workqueue.First), replication.ErrTooFew)
		_, err = n.scheduler.At(t.Context(), m, n.store.Now().Add(time.Hour))
		is(t, err, replication.ErrTooFew)
		_, _, err = n.Backlog(t.Context(), "jobs", 0)
		is(t, err, replication.ErrTooFew)
		if waits := lost.waits.Load(); waits > 0 {
			t.Errorf("%d calls have waited for slaves", waits)
		}

		lost.comeBack()
		n.replay()
		n.passMinute()
		n.expect(workqueue.Request{}, "a3")
	}
}

func TestGroupWaitsOnceForSilentSlave(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		n := start(t, warmlog.Options{}, workqueue.Options{})
		n.send(0, "a", "b")
		silent := n.loseSlaves(nil)
		replica := parts.Of(n.store)
		_, _, err := replica.Submit(ctx, work.Class{}, replica.Term(), &message.Message{Topic: "jobs"})
		must(t, err)
		var b workqueue.Batch
		began := time.Now()
		waitfor.Call(t, "a pull", func(ctx context.Context) error { return n.Pull(ctx, 10, &b) })
		b.Release()
		if len(b.Leases) != 2 {
			t.Fatalf("%d messages are leased, and 2 are below the high watermark", len(b.Leases))
		}
		if silent.waits.Load() > 0 {
			t.Error("the pull has waited for the slave")
		}
		for _, l := range b.Leases {
			waitfor.Call(t, "an acknowledgement", func(ctx context.Context) error { return n.Ack(ctx, l) })
		}
		if waits := silent.waits.Load(); waits != 1 {
			t.Errorf("%d acknowledgements have waited", waits)
		}
		if took := time.Since(began); took != time.Second {
			t.Errorf("the calls have taken %v", took)
		}
	})
}

func TestWakeWaitsBehindADeliveryThatNoSlaveConfirms(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		n := start(t, warmlog.Options{}, workqueue.Options{})
		n.begin()
		silent := n.loseSlaves(nil)
		delivered := bubble.Waiting(t, func() time.Time {
			n.passMinute()
			return time.Now()
		})
		back := time.Now().Add(time.Second)
		time.AfterFunc(time.Second, silent.comeBack)
		n.scheduler.Wake()
		if at := waitfor.Receive(t, "the delivery", delivered); !at.Equal(back) || !time.Now().Equal(back) {
			t.Errorf("the calls return at %v and %v, and the slave at %v", at, time.Now(), back)
		}
		if end := n.end("jobs"); end != 3 {
			t.Errorf("the queue has %d messages", end)
		}
	})
}

func TestGroupStopsWhenTheLeaseIsLost(t *testing.T) {
	n := start(t, warmlog.Options{}, workqueue.Options{})
	n.send(0, "a", "b")
	lost := n.loseSlaves(replication.ErrTooFew)
	lease := n.expect(one, "a1")[0]
	lost.refusal.Store(&replication.ErrLeaseLost)

	var b workqueue.Batch
	is(t, n.Sync(t.Context()), replication.ErrLeaseLost)
	is(t, n.Take(1, &b), replication.ErrLeaseLost)
	is(t, n.Ack(t.Context(), lease), replication.ErrLeaseLost)
	_, err := n.Extend(t.Context(), lease, time.Hour)
	is(t, err, replication.ErrLeaseLost)
	n.passMinute()
	is(t, n.Take(1, &b), replication.ErrLeaseLost)
}

func TestRenewalsWithoutSlavesDoNotFillTheLog(t *testing.T) {
	n := start(t, warmlog.Options{}, workqueue.Options{})
	const messages = 400
	for range messages {
		n.send(0, "a")
	}
	lost := n.loseSlaves(replication.ErrTooFew)
	var leases []workqueue.Lease
	round := func() {
		n.seconds.Add(60)
		for leases = nil; len(leases) < messages; {
			var b workqueue.Batch
			must(t, n.Take(messages, &b))
			b.Release()
			leases = append(leases, b.Leases...)
		}
	}
	for range 150 { // 1.5 MB
		round()
	}
	written := n.store.Stats().Written
	for range 30 { // enough for a snapshot
		round()
	}
	_, err := n.Extend(t.Context(), leases[0], time.Hour)
	must(t, err)
	if now := n.store.Stats().Written; now != written {
		t.Errorf("the log has grown from %d to %d", written, now)
	}
	must(t, n.Ack(t.Context(), leases[2:]...))

	lost.comeBack()
	n.expect(one, "")
	n.replay()
	n.passMinute()
	n.expect(workqueue.Request{}, "a181")
	must(t, n.Ack(t.Context(), leases[0]))
}

func TestDeadLettersWaitForSlaves(t *testing.T) {
	n, req := start(t, warmlog.Options{}, workqueue.Options{}), workqueue.Request{Max: 1, MaxAttempts: 1}
	n.send(0, "a", "b")
	n.expect(req, "a1")
	lost := n.loseSlaves(replication.ErrTooFew)
	n.passMinute()
	must(t, n.Ack(t.Context(), n.expect(req, "b1")...))
	if at, err := n.Position(ctx, "jobs", 0); at.Oldest != 0 || err != nil {
		t.Errorf("the group has passed the dead letter: %+v, %v", at, err)
	}

	lost.comeBack()
	n.passMinute()
	n.expect(req, "")
	must(t, errors.Join(n.Sync(ctx), n.store.Dispatch(ctx)))
	if dead := n.end("%DLQ%g"); dead != 1 {
		t.Errorf("%d dead letters", dead)
	}
}

// leadAgain begins another term of the store, which keeps its high watermark.
func (n *node) leadAgain() {
	must(n.t, n.store.SetRole(ctx, getmessage.Slave))
	must(n.t, parts.Of(n.store).Lead(ctx, parts.Of(n.store).Ends().Visible))
}

func TestGroupContinuesAfterHiddenRecords(t *testing.T) {
	restarts := map[string]func(*node){"next term": (*node).leadAgain, "next journal": (*node).replay}
	bubble.Each(t, restarts, func(t *testing.T, restart func(*node)) {
		n := start(t, warmlog.Options{}, workqueue.Options{})
		n.send(0, "a", "b", "c", "d")
		lost := n.loseSlaves(nil)
		leases := n.expect(workqueue.Request{Max: 3}, "a1b1c1")
		timedOut, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		is(t, n.Forward(timedOut, leases[0], &message.Message{Topic: "out"}), context.DeadlineExceeded)
		lost.refusal.Store(&replication.ErrTooFew)
		must(t, n.Ack(ctx, leases[1]))

		restart(n)
		n.passMinute()
		n.expect(one, "c2")
		n.expect(one, "d1")
		n.expect(one, "")

		lost.comeBack()
		n.replay()
		n.passMinute()
		n.expect(workqueue.Request{}, "c3d2")
		if forwarded := n.end("out"); forwarded != 1 {
			t.Errorf("%d messages were forwarded", forwarded)
		}
	})
}

// After a power cut the high watermark can be below messages that a group has received.
func TestGroupWaitsForHiddenMessages(t *testing.T) {
	first := start(t, warmlog.Options{}, workqueue.Options{})
	first.send(0, "a")
	shown := parts.Of(first.store).Ends().Written
	first.send(0, "b", "c")
	leases := first.expect(workqueue.Request{}, "a1b1c1")
	must(t, first.Ack(ctx, leases[1]))
	log := make([]byte, parts.Of(first.store).Ends().Written)
	_, err := parts.Of(first.store).ReadRaw(0, log)
	must(t, err)

	n := start(t, warmlog.Options{Role: getmessage.Slave}, workqueue.Options{})
	must(t, parts.Of(n.store).SetVisibleLimit(shown))
	must(t, parts.Of(n.store).AppendRaw(ctx, 0, log))
	n.leadAgain()
	n.passMinute()
	is(t, n.Take(1, &workqueue.Batch{}), replication.ErrTooFew)

	must(t, parts.Of(n.store).SetVisibleLimit(math.MaxInt64))
	n.expect(one, "a2")
	n.expect(one, "c2")
}

// After a power cut the high watermark can be below the only snapshot that retention has left.
func TestMasterFindsAHiddenSnapshot(t *testing.T) {
	const segment = 64 << 10
	o := warmlog.Options{SegmentSize: segment, Retention: warmlog.Retention{MaxBytes: 1}}
	first := start(t, o, workqueue.Options{})
	from := parts.Of(first.store)
	first.send(0, "old")
	must(t, first.Ack(ctx, first.expect(one, "old1")...))
	for from.Ends().Written < segment {
		_, err := first.store.Append(ctx, &message.Message{Topic: "other", Body: make([]byte, 10_000)})
		must(t, err)
	}
	first.send(0, "a", "b")
	leases := first.expect(workqueue.Request{}, "a1b1")
	shown := from.Ends().Written
	_, err := first.store.Retain(ctx)
	must(t, err)
	must(t, first.Ack(ctx, leases[0]))
	if begin := from.Ends().Min; begin != segment {
		t.Fatalf("the log begins at %d", begin)
	}
	log := make([]byte, from.Ends().Written-segment)
	_, err = from.ReadRaw(segment, log)
	must(t, err)

	n := start(t, warmlog.Options{Role: getmessage.Slave, SegmentSize: segment}, workqueue.Options{})
	must(t, parts.Of(n.store).SetVisibleLimit(shown))
	must(t, parts.Of(n.store).AppendRaw(ctx, segment, log))
	n.leadAgain()
	n.passMinute()
	n.expect(workqueue.Request{}, "b2")
	must(t, n.store.Health())
}
