package node_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	workqueue "github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
)

// take leases a job, and does not wait for its receipt.
func take(t *testing.T, workers *workqueue.Group) {
	t.Helper()
	var b workqueue.Batch
	defer b.Release()
	if err := workers.Take(1, &b); err != nil || len(b.Leases) != 1 {
		t.Fatalf("%d leases: %v", len(b.Leases), err)
	}
}

// nextJob returns the offset of the first job that a master has not leased.
func (m *member) nextJob() int64 {
	m.t.Helper()
	scheduler, workers := m.openWorkers()
	defer scheduler.Close()
	at, err := workers.Position(m.t.Context(), topic, 0)
	storetest.Must(m.t, err)
	return at.Next
}

func TestSyncGivesTheSlaveEachKindOfChange(t *testing.T) {
	type row struct {
		change              func(*member)
		offset, end, leased int64 // afterwards
	}
	rows := map[string]row{
		"commit":        {func(m *member) { m.commit(3) }, 3, 5, 0},
		"reset":         {func(m *member) { storetest.Must(m.t, m.Reset(topic, group, 0, 0)) }, 0, 5, 0},
		"deleted group": {func(m *member) { storetest.Must(m.t, m.DeleteGroup(group)) }, -1, 5, 0},
		"asynchronous put": {func(m *member) {
			m.PutAsync(m.t.Context(), warmlog.PutOptions{}, nil, &message.Message{Topic: topic})
		}, 1, 6, 0},
		"receipt": {func(m *member) {
			_, workers := m.openWorkers()
			take(m.t, workers)
		}, 1, 5, 1},
	}
	bubble.Each(t, rows, func(t *testing.T, r row) {
		master, slave := openPair(t, synchronous, withoutSaves)
		master.fill("x", 5)
		master.commit(1)
		master.flush()
		master.reaches(slave, memnet.Fault{Delay: distance})
		r.change(master)
		waitfor.Call(t, "Sync", master.Sync)
		if e := parts.Of(master.Store()).Ends(); e.Visible != e.Written {
			t.Errorf("readers do not see the change: %+v", e)
		}
		next := slave.killed()
		end, err := next.Store().QueueEnd(t.Context(), topic, 0)
		storetest.Must(t, err)
		if offset, leased := slave.durableOffset(), next.nextJob(); offset != r.offset || end != r.end ||
			leased != r.leased {
			t.Errorf("the slave has the offset %d, the end %d, and %d receipts", offset, end, leased)
		}
	})
}

func TestConcurrentSyncsShareTheirWaitAndNeedNoDisk(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t, synchronous, withoutSaves, written)
		master.fill("x", 1)
		master.reaches(slave, memnet.Fault{Delay: distance / 10})
		began, durable := time.Now(), parts.Of(master.Store()).Ends().Durable
		var callers sync.WaitGroup
		for i := range 64 {
			callers.Go(func() {
				err := master.Commit(topic, fmt.Sprint(i), 0, 1)
				if err = errors.Join(err, master.Sync(t.Context())); err != nil {
					t.Error(err)
				}
			})
		}
		waitfor.Return(t, "the callers", callers.Wait)
		e := parts.Of(master.Store()).Ends()
		if took := time.Since(began); took > 3*distance/10 || e.Durable != durable || master.savedOffset() >= 0 {
			t.Errorf("the calls have taken %v: %+v", took, e)
		}
		began = time.Now()
		err := master.Sync(t.Context()) // it only asks the slave
		if err != nil || time.Since(began) > 2*distance/10 || master.logEnd() != e.Written {
			t.Errorf("without a change, Sync takes %v and writes up to %d: %v", time.Since(began), master.logEnd(), err)
		}
	})
}

func TestSyncFailsLikeAnAppend(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t, synchronous)
		fails := func(want error) {
			t.Helper()
			if err := master.Sync(t.Context()); !errors.Is(err, want) {
				t.Errorf("Sync: %v, want %v", err, want)
			}
		}
		master.fill("x", 1)
		master.isNamedBy("Sync", slave.Sync(t.Context()))
		master.reaches(slave, memnet.Fault{Cut: memnet.Stalled})
		master.commit(1)
		fails(replication.ErrNotHeld)
		waitfor.True(t, "the loss of the slave", func() bool { return len(master.Replication().Others(nil)) == 0 })
		fails(replication.ErrTooFew)
		master.reaches(slave, memnet.Fault{})
		waitfor.Call(t, "the slave", master.Ready)
		fails(nil)
		slave.hasDurableOffset(1)
		master.close()
		fails(warmlog.ErrClosed)
	})
}

func TestRepeatedDeletionOfAGroupWaitsForTheFirstOne(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t, synchronous)
		master.fill("x", 1)
		scheduler, workers := master.openWorkers()
		defer scheduler.Close()
		take(t, workers)
		waitfor.Call(t, "Sync", master.Sync)
		master.reaches(slave, memnet.Fault{Cut: memnet.Stalled})
		for i := range 2 {
			if err := master.DeleteGroup(group); err == nil {
				t.Errorf("call %d succeeds, although the slave still has the group", i)
			}
		}
		master.reaches(slave, memnet.Fault{})
		waitfor.Call(t, "the slave", master.Ready)
		storetest.Must(t, master.DeleteGroup(group))
		slave.close()
		waitfor.True(t, "the loss of the slave", func() bool { return len(master.Replication().Others(nil)) == 0 })
		storetest.Must(t, master.DeleteGroup("other")) // offsets need no slave
	})
}
