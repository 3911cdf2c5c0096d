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
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
)

// takeOver copies the log of a master, and exchanges the roles.
func (n *node) takeOver(master *node) {
	must(n.t, master.store.SetRole(ctx, getmessage.Slave))
	ends, buf := master.store.Stats(), make([]byte, master.store.SegmentSize())
	for at := max(n.store.Stats().Written, ends.Min); at < ends.Written; {
		size, err := parts.Of(master.store).ReadRaw(at, buf)
		must(n.t, errors.Join(err, parts.Of(n.store).AppendRaw(ctx, at, buf[:size])))
		at += int64(size)
	}
	must(n.t, n.store.SetRole(ctx, getmessage.Master))
}

// A node that joins after the records of a deleted topic have expired gets no tombstone. The first node still has it.
func TestOldTombstoneDeletesNoStateOfAnotherMaster(t *testing.T) {
	first := start(t, warmlog.Options{}, workqueue.Options{})
	first.send(0, "deleted")
	must(t, errors.Join(first.store.DeleteTopic(ctx, "jobs"), first.fill(3, 40<<10)))
	first.expire()
	second := start(t, warmlog.Options{Role: getmessage.Slave}, workqueue.Options{})
	second.takeOver(first)
	second.begin()
	first.takeOver(second)
	if first.passMinute(); first.end("jobs") != 3 {
		t.Error("the scheduled message is not delivered")
	}
	first.expect(workqueue.Request{}, "a2")
	first.expect(workqueue.Request{}, "c1")
}

// countingContext ends itself after many calls of Err, so that a loop without a pause ends, too.
type countingContext struct {
	context.Context
	cancel context.CancelFunc
	calls  atomic.Int64
}

func (c *countingContext) Err() error {
	if c.calls.Add(1) > 10_000 {
		c.cancel()
	}
	return c.Context.Err()
}

// The store shows the deleted messages until the slaves have the log up to the deletion.
func TestWorkerSleepsWhileADeletionWaitsForSlaves(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		n := start(t, warmlog.Options{}, workqueue.Options{})
		n.send(0, "deleted")
		lost := n.loseSlaves(nil)
		_, err := n.store.Append(ctx, &message.Message{Topic: "jobs", Body: []byte("unconfirmed")})
		if !errors.Is(err, replication.ErrNotHeld) {
			t.Fatalf("an append without slaves: %v", err)
		}
		deleted := bubble.Waiting(t, func() error { return n.store.DeleteTopic(ctx, "jobs") })

		var counting countingContext
		counting.Context, counting.cancel = context.WithCancel(ctx)
		defer counting.cancel()
		var b workqueue.Batch
		defer b.Release()
		pulled := make(chan error, 1)
		go func() { pulled <- n.Pull(&counting, 1, &b) }()
		synctest.Wait()
		lost.comeBack()
		must(t, waitfor.Receive(t, "the deletion", deleted))

		began := time.Now()
		n.send(0, "new")
		must(t, waitfor.Receive(t, "the pull", pulled))
		if got := string(b.Records()[0].Body()); got != "new" || time.Since(began) > 0 {
			t.Errorf("the worker gets %q after %v", got, time.Since(began))
		}
	})
}

// A deletion lists the queues before it appends its record. The first message of another queue can arrive in between,
// and then stays, although the state of all groups in the topic is deleted.
func TestWorkerGetsAMessageThatADeletionHasLeft(t *testing.T) {
	n := start(t, warmlog.Options{}, workqueue.Options{})
	var queues int32
	for range 10 {
		first := queues
		n.send(first, "deleted")
		n.expect(workqueue.Request{QueueID: first}, "deleted1")
		deleted := make(chan error, 1)
		go func() { deleted <- n.store.DeleteTopic(ctx, "jobs") }()
		for queues++; len(deleted) == 0 && queues < first+100; queues++ {
			n.send(queues, "a")
		}
		must(t, waitfor.Receive(t, "the deletion", deleted))
		for queue := first + 1; queue < queues; queue++ {
			end, err := n.store.QueueEnd(ctx, "jobs", queue)
			if must(t, err); end > 0 {
				n.expect(workqueue.Request{QueueID: queue}, "a1")
			}
		}
	}
}
