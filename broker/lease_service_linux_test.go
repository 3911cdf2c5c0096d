package broker_test

import (
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/etcdtest"
	"github.com/warmlog/warmlog/replication/etcdlease"
)

// With a lease, a master without its slave serves pops, and a slave without a master has a route.
func TestConsumersAreServedWithOneOfTwoMembers(t *testing.T) {
	t.Parallel()
	etcd := etcdtest.Start(t)
	member := func(id int64) broker.Options {
		lease, err := etcdlease.Open(etcdlease.Options{Endpoints: []string{etcd.Address}, Cluster: "c"})
		must(t, err)
		t.Cleanup(func() { _ = lease.Close() })
		return broker.Options{Dir: t.TempDir(), ID: id, Lease: lease, Init: id == 1, Acks: 1}
	}
	second := member(2)
	master, slave := begin(t, member(1)), begin(t, second)
	defer func() { must(t, master.Close()) }()
	awaitAccepts(t, master, true)
	c := connect(t, master)
	c.sendNumbers(0, 4)
	follows(t, slave, master)
	if info := c.runtimeInfo(); !strings.Contains(info, `"acceptsMessages":"true"`) ||
		!strings.Contains(info, `"inSyncNodes":"`+strings.Join(master.Node().Status().InSync, ",")) {
		t.Errorf("the status with a slave is %s", info)
	}

	must(t, slave.Close())
	awaitAccepts(t, master, false)
	if info := c.runtimeInfo(); !strings.Contains(info, `"acceptsMessages":"false"`) ||
		!strings.Contains(info, "too few slaves") {
		t.Errorf("the status without a slave is %s", info)
	}
	c.popWithoutOrder()
	// Without an answer of a slave, the master cannot know that no successor gives the queue to another consumer.
	if a := c.popAsk(remoting.PopMessage, "consumerGroup", "Ordered", "order", true); len(a.Body) > 0 ||
		!strings.Contains(a.Remark, "too few slaves") {
		t.Errorf("an ordered pop without a slave: %+v", a)
	}

	must(t, master.Close())
	etcd.Stop()
	service, _ := names(t)
	second.NameServers = []string{service}
	slave = open(t, second)
	connectTo(t, service).awaitRoute(slave, 4)
	connect(t, slave).awaitMessage("billing", 3)
}
