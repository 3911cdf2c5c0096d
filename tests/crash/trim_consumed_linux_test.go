package crash_test

import (
	"errors"
	"iter"
	"maps"
	"sync/atomic"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
)

// consumedOrders returns limits that trim "orders" up to one group, which has an offset in each queue.
func consumedOrders(offsets []atomic.Int64) warmlog.Retention {
	return warmlog.Retention{
		TrimConsumed: []string{"orders"},
		Readers: func(_ string, id int32) iter.Seq2[string, int64] {
			return maps.All(map[string]int64{"billing": offsets[id].Load()})
		},
	}
}

func TestSlowQueueDoesNotKeepConsumedOnesFromFreeingAFullDisk(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	const queues, rounds, slow = 20, 2000, 20
	offsets := make([]atomic.Int64, queues+1)
	o := warmlog.Options{SegmentSize: 1 << 20, Retention: consumedOrders(offsets)}
	c := newCrammed(t, disktest.Tmpfs.New(t, 16), o)
	c.put(queues, rounds, 1)
	for range 10 { // none is in the oldest segment
		_, err := c.Append(t.Context(), &message.Message{Topic: "orders", QueueID: slow})
		must(t, err)
	}
	c.settle()
	c.cram()
	_, refusal := c.trimUntilRefused()
	c.wantNoSpace(refusal)
	offsets[slow].Store(5)
	for id := range int32(queues) {
		offsets[id].Store(c.end(id) - int64(id%2))
	}
	c.getsFree()
}

// The master refuses appends, because its slave is full and has left.
func TestConsumedMessagesFreeAFullSlave(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	const queues = 50
	offsets := make([]atomic.Int64, queues)
	start := func(megabytes int64, o replication.Options) (*crammed, *replication.Node) {
		options := warmlog.Options{SegmentSize: 1 << 20, Role: getmessage.Slave, Retention: consumedOrders(offsets)}
		c := newCrammed(t, disktest.Tmpfs.New(t, megabytes), options)
		n, err := replication.Start(c.Store, o)
		must(t, err)
		t.Cleanup(func() { must(t, n.Close()) })
		return c, n
	}
	master, leader := start(9, replication.Options{Name: "a", Listen: testport.Address(t), Acks: 1})
	slave, _ := start(8, replication.Options{Name: "b", Master: replication.At(leader.Address().String())})
	must(t, leader.WaitForSlaves(t.Context()))
	master.put(queues, 10, 100)
	_ = master.produce()
	waitfor.True(t, "the refusal", func() bool {
		return errors.Is(parts.Of(master.Store).ReplicasRefusal(), parts.ErrFullSlave)
	})
	for id := range int32(queues) {
		offsets[id].Store(master.end(id))
	}
	written := master.Stats().Written
	for range 2 { // the slave may connect during one check
		_, err := master.Retain(t.Context())
		must(t, err)
	}
	if master.Stats().Written == written {
		t.Fatal("the master has written no trim")
	}
	waitfor.True(t, "the deletion of a segment at both nodes", func() bool {
		_, atMaster := master.Retain(t.Context())
		_, atSlave := slave.Retain(t.Context())
		return atMaster == nil && atSlave == nil && master.Stats().Min > 0 && slave.Stats().Min > 0
	})
	waitfor.Success(t, "an append", func() error {
		_, err := master.Append(t.Context(), storetest.Message("orders", 0, 0, 100_000))
		return err
	})
}
