package node_test

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	workqueue "github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

// supplies waits until m follows a master, which can fetch records from it.
func (m *member) supplies(master *member) {
	m.t.Helper()
	m.follows(master)
	waitfor.True(m.t, "the connection for fetches", func() bool {
		return parts.Of(master.Store()).Replication.Supplier(m.self().Name) != nil
	})
}

// spread appends count messages of 1 KiB to each of some empty queues, in turn. storetest.Check knows their bodies.
func (m *member) spread(queues int32, count int64) {
	m.t.Helper()
	waitfor.Call(m.t, "the master", m.Ready)
	for offset := range count {
		for queue := range queues {
			next := storetest.Message(topic, queue, offset, 1024)
			next.Keys = key(offset)
			_, err := m.Append(m.t.Context(), next)
			storetest.Must(m.t, err)
		}
	}
	storetest.Must(m.t, m.Store().Dispatch(m.t.Context()))
}

// key returns that of a message of [member.spread].
func key(offset int64) string { return fmt.Sprint("key-", offset) }

func (m *member) cold() warmlog.ColdStats { return m.Store().Stats().Cold }

// tally checks that a reader gets the messages of [member.spread] from an offset on: each once, and in order.
type tally struct {
	t     *testing.T
	first int64
	next  map[int32]int64
	count int64

	last   time.Time
	stalls int // pauses between two batches that are as long as the wait for a slave
}

func newTally(t *testing.T, first int64) *tally {
	return &tally{t: t, first: first, next: map[int32]int64{}, last: time.Now()}
}

func (c *tally) add(records []message.View) {
	if time.Since(c.last) >= remote.Patience {
		c.stalls++
	}
	c.last = time.Now()
	for i := range records {
		queue := records[i].QueueID()
		want := max(c.next[queue], c.first)
		if err := storetest.Check(&records[i], topic, queue, want); err != nil && !c.t.Failed() {
			c.t.Errorf("instead of message %d of queue %d: %v", want, queue, err)
		}
		c.next[queue] = want + 1
		c.count++
	}
}

// stayingReader reads the topic at a master as a new group, until a tally has count messages.
type stayingReader func(ctx context.Context, m *member, name string, queues int32, c *tally, count int64) error

// stayingReaders are the readers that cannot be sent to a slave.
var stayingReaders = map[string]stayingReader{
	"Consume": readByConsume, "work queue": readByWorkQueue, "Pull": readByPull, "Follow": readByFollow,
	"Consume with results": readWithResults,
}

func readByConsume(ctx context.Context, m *member, name string, _ int32, c *tally, count int64) error {
	return m.consumeInto(ctx, node.ConsumeOptions{Topic: topic, Group: name}, c, count)
}

func readWithResults(ctx context.Context, m *member, name string, _ int32, c *tally, count int64) error {
	return m.consumeInto(ctx, node.ConsumeOptions{Topic: topic, Group: name, Results: new(node.Results)}, c, count)
}

func (m *member) consumeInto(ctx context.Context, o node.ConsumeOptions, c *tally, count int64) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	err := m.Consume(ctx, o, func(records []message.View) error {
		if o.Results != nil {
			o.Results.Add(&message.Message{Topic: "invoices"})
		}
		if c.add(records); c.count >= count {
			stop()
		}
		return nil
	})
	if c.count >= count {
		return nil
	}
	return err
}

func readByWorkQueue(ctx context.Context, m *member, _ string, _ int32, c *tally, count int64) error {
	scheduler, workers := m.openWorkers()
	defer func() { storetest.Must(m.t, scheduler.Close()) }()
	var batch workqueue.Batch
	defer batch.Release()
	for c.count < count {
		if err := workers.Pull(ctx, 32, &batch); err != nil {
			return err
		}
		if c.add(batch.Records()); batch.Lost > 0 {
			m.t.Errorf("the work queue has lost %d messages", batch.Lost)
		}
		if err := workers.Ack(ctx, batch.Leases...); err != nil {
			return err
		}
	}
	return nil
}

func readByPull(ctx context.Context, m *member, name string, queues int32, c *tally, count int64) error {
	requests := make([]node.PullRequest, queues)
	for queue := range queues {
		requests[queue] = node.PullRequest{
			Topic: topic, Group: name, QueueID: queue, Offset: node.Committed, Stay: true, Wait: forever,
		}
	}
	var batch getmessage.Batch
	defer batch.Release()
	for c.count < count {
		i, result, err := m.PullAny(ctx, requests, &batch)
		if err != nil {
			return err
		}
		if c.add(batch.Records()); result.Moved || result.Next != m.asNext(node.AtMaster) {
			m.t.Errorf("the master answers %+v", result)
		}
		requests[i].Offset = result.NextOffset
	}
	return nil
}

func readByFollow(ctx context.Context, m *member, _ string, queues int32, c *tally, count int64) error {
	for queue := range queues {
		for item, err := range m.Store().FollowFrom(ctx, topic, queue, warmlog.Position{}) {
			if err != nil {
				return err
			}
			if c.add([]message.View{item.View}); c.count == count/int64(queues)*int64(queue+1) {
				break
			}
		}
	}
	return nil
}

// reads checks that a reader gets the messages between two offsets of each queue.
func (m *member) reads(read stayingReader, queues int32, first, end int64) {
	m.t.Helper()
	waitfor.Call(m.t, "the reader", func(ctx context.Context) error {
		return read(ctx, m, group, queues, newTally(m.t, first), int64(queues)*(end-first))
	})
}

// get reads from queue 0 of the store.
func (m *member) get(offset int64) *getmessage.Batch {
	m.t.Helper()
	b := new(getmessage.Batch)
	m.t.Cleanup(b.Release)
	storetest.Must(m.t, m.Store().Get(m.t.Context(), &getmessage.Request{Topic: topic, Offset: offset}, b))
	return b
}

// cable is the network of a slave. Every second connection carries the fetched records, and leaves from a machine of
// its own, so that a fault can concern it alone.
type cable struct {
	*bubble.Machine
	fetches, master *bubble.Machine
	connections     atomic.Int64
}

// newCable connects a slave that is not open yet with its master.
func newCable(master, slave *member) *cable {
	c := &cable{Machine: slave.machine, fetches: bubble.NewMachine(slave.t), master: master.machine}
	slave.options.Replication.Network = c
	return c
}

func (c *cable) Dial(ctx context.Context, address string) (net.Conn, error) {
	if c.connections.Add(1)%2 == 0 {
		return c.fetches.Dial(ctx, address)
	}
	return c.Machine.Dial(ctx, address)
}

// hold holds up the fetched records until release.
func (c *cable) hold()    { c.fetches.SetFault(c.master, memnet.Fault{Cut: memnet.Stalled}) }
func (c *cable) release() { c.fetches.SetFault(c.master, memnet.Fault{}) }
