package broker_test

import (
	"maps"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// withSmallMemory returns options under which client.age makes all queues old.
func withSmallMemory(o broker.Options) broker.Options {
	o.Store.Memory.Bytes = 10_000
	return o
}

// age moves the end of the log away from all messages.
func (c client) age() { c.succeeds(c.send("Filler", 0, strings.Repeat("x", 20_000))) }

// start returns the offset at which a consumer of a queue of Orders begins, or -1 if its settings decide.
func (c client) start(group string, queue int) int64 {
	c.t.Helper()
	c.consumer(group, "Orders")
	a := c.do(brokertest.Committed(group, "Orders", queue))
	if a.Code == remoting.QueryNotFound {
		return -1
	}
	c.succeeds(a)
	return field(c.t, a, "offset")
}

// extendOrders lets groups read queue 0 of Orders. Then it adds queue 1, whose messages a and b become old.
func (c client) extendOrders() {
	c.succeeds(c.setQueues("Orders", 1), c.send("Orders", 0, "first"))
	for _, group := range []string{"billing", "reset"} {
		c.consumer(group, "Orders")
		c.commit(group, "Orders", 0, 1)
	}
	c.ack(c.pop("first", "initMode", 1)...)
	c.pop("first", "initMode", 1, "consumerGroup", "ordered", "order", true)
	c.succeeds(c.setQueues("Orders", 2), c.send("Orders", 1, "a"), c.send("Orders", 1, "b"))
	c.age()
}

func TestGroupReadsAnAddedQueueFromItsBeginning(t *testing.T) {
	for name, restarts := range map[string]bool{"running": false, "restarted": true} {
		t.Run(name, func(t *testing.T) {
			o := withSmallMemory(broker.Options{Dir: t.TempDir()})
			b := open(t, o)
			connect(t, b).extendOrders()
			if restarts {
				must(t, b.Close())
				b = open(t, o)
			}
			c := connect(t, b)
			if got := c.start("billing", 1); got != 0 {
				t.Errorf("a consumer that pulls begins at %d", got)
			}
			c.pop("a b", "initMode", 1)
			c.pop("a b", "initMode", 1, "consumerGroup", "ordered", "order", true, "queueId", 1)
			c.succeeds(c.ask(remoting.ResetOffset, "",
				"topic", "Orders", "group", "reset", "timestamp", -1, "isForce", false))
			if got := c.start("reset", 1); got != 0 {
				t.Errorf("a reset that must skip no message moves the group to %d", got)
			}
		})
	}
}

func TestSlaveStartsAGroupAtTheBeginningOfAnAddedQueue(t *testing.T) {
	g := &group{t: t}
	master := open(t, withSmallMemory(g.options(t.TempDir(), 0)))
	g.lead(master)
	slave := open(t, withSmallMemory(g.options(t.TempDir(), 1)))
	waitfor.Call(t, "the master", master.Node().Ready)
	connect(t, master).extendOrders()
	follows(t, slave, master)
	c := connect(t, slave)
	c.awaitCommitted("billing", 1)
	if got := c.start("billing", 1); got != 0 {
		t.Errorf("the consumer begins at %d", got)
	}
}

// The consumers of a new group begin in one queue after the other. Their first progress does not make the other queues
// added ones, unless those get their first messages later.
func TestNewGroupSkipsTheBacklogOfEachQueue(t *testing.T) {
	c := connect(t, open(t, withSmallMemory(broker.Options{})))
	c.succeeds(c.setQueues("Orders", 3))
	for queue := range 2 {
		c.succeeds(c.send("Orders", queue, "old"), c.send("Orders", queue, "last"))
	}
	c.age()
	c.consumer("billing", "Orders")
	c.commit("billing", "Orders", 0, 2)
	c.pop("last", "initMode", 1, "queueId", 0)
	c.succeeds(c.send("Orders", 2, "a"), c.send("Orders", 2, "b"))
	c.age()
	if old, later := c.start("billing", 1), c.start("billing", 2); old != -1 || later != 0 {
		t.Errorf("the group begins at %d in an old queue, and at %d in one that was empty", old, later)
	}
	c.pop("last", "initMode", 1, "queueId", 1)
	c.pop("a b", "initMode", 1, "queueId", 2)
}

func TestLagCountsTheQueuesThatAGroupWillRead(t *testing.T) {
	b := open(t, withSmallMemory(broker.Options{Dir: t.TempDir()}))
	c := connect(t, b)
	c.succeeds(c.setQueues("Orders", 2), c.send("Orders", 1, "before the group"))
	c.age()
	c.consumer("billing", "Orders")
	c.commit("billing", "Orders", 0, 0)
	c.succeeds(c.setQueues("Orders", 4))
	c.succeeds(c.send("Orders", 2, "a"), c.send("Orders", 2, "b"), c.send("Orders", 3, "hidden"))
	c.succeeds(c.setQueues("Orders", 3))
	c.age()
	lags, err := b.Lags(t.Context())
	got := map[int32]int64{}
	for _, lag := range lags {
		got[lag.QueueID] = lag.Messages()
	}
	if want := (map[int32]int64{0: 0, 2: 2}); err != nil || !maps.Equal(got, want) {
		t.Errorf("the lags are %v, want %v: %v", got, want, err)
	}
}
