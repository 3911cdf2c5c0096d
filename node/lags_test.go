package node_test

import (
	"context"
	"errors"
	"maps"
	"testing"

	workqueue "github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/schedule"
)

// hasLagsByQueue checks the lags of the only group, by queue.
func (m *member) hasLagsByQueue(want map[int32]int64) {
	m.t.Helper()
	lags, err := m.Lags(m.t.Context())
	got := map[int32]int64{}
	for _, lag := range lags {
		got[lag.QueueID] += lag.Messages()
	}
	if err != nil || !maps.Equal(got, want) {
		m.t.Errorf("%s has the lags %v, want %v: %v", m.options.Replication.Name, got, want, err)
	}
}

func TestLagCountsTheQueuesThatAGroupHasNotBegun(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t, synchronous)
		master.create(node.Topic{Name: topic, Queues: 4, MaxMessages: 20})
		master.put(0, "read", 10)
		master.commit(10)
		master.put(1, "later", 7)
		master.put(2, "beyond the limit", 30)
		slave.hasOffset(10)
		slave.follows(master)
		master.hasLagsByQueue(map[int32]int64{0: 0, 1: 7, 2: 20})
		slave.hasLagsByQueue(map[int32]int64{0: 0, 1: 7, 2: 20})

		ctx, stop := context.WithCancel(t.Context())
		ended := bubble.Waiting(t, func() error {
			o := node.ConsumeOptions{Topic: topic, Group: group, Queues: []int32{0}}
			return master.Consume(ctx, o, func([]message.View) error { return nil })
		})
		master.hasLagsByQueue(map[int32]int64{0: 0})
		stop()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("the loop ends with %v", err)
		}
	})
}

func TestLagOfAStoppedWorkQueueCountsTheQueuesThatItHasNotBegun(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a").open()
		m.put(0, "taken", 1)
		scheduler, err := schedule.Open(m.Store(), schedule.Options{})
		storetest.Must(t, err)
		workers, err := workqueue.Open(scheduler, group, workqueue.Options{Topics: []string{topic}})
		storetest.Must(t, err)
		var b workqueue.Batch
		storetest.Must(t, workers.Pull(t.Context(), 1, &b))
		storetest.Must(t, errors.Join(workers.Ack(t.Context(), b.Leases...), scheduler.Close()))
		b.Release()
		m.close()
		m.open().put(1, "later", 7)
		m.hasLagsByQueue(map[int32]int64{0: 0, 1: 7})
	})
}
