package broker_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// While the master is away, the route is read-only and leads to the slave. A queue stays with its consumer both ways.
func TestSlaveActsAsMaster(t *testing.T) {
	service, _ := names(t)
	g, dir, routes := &group{t: t}, t.TempDir(), connectTo(t, service)
	start := func(dir string, id int64) *broker.Broker {
		o := g.options(dir, id)
		o.NameServers = []string{service}
		return begin(t, o)
	}
	awaitRoute := func(b *broker.Broker, perm int) {
		waitfor.State(t, fmt.Sprint("a route with permission ", perm), func() (string, bool) {
			route := string(routes.ask(remoting.GetRouteByTopic, "", "topic", "Orders").Body)
			both := strings.Contains(route, `"0":"`+b.Address()) && strings.Contains(route, `"1":"`)
			return route, both && strings.Contains(route, fmt.Sprint(`"perm":`, perm))
		})
	}
	request := func(c client, code int32, id string) bool {
		a := c.ask(code, `{"clientId":"`+id+`","consumerGroup":"billing","mqSet":[{"queueId":0,"topic":"Orders"}]}`)
		return strings.Contains(string(a.Body), "Orders")
	}
	master, slave := start(dir, 0), start(t.TempDir(), 1)
	defer func() { must(t, slave.Close()) }()
	g.lead(master)
	at, there := connect(t, master), connect(t, slave)
	at.send("Orders", 0, "x")
	awaitRoute(master, 6)
	request(at, remoting.LockBatch, "first")
	waitfor.Equal(t, "the lock at the slave", "first", func() string { return slave.LockHolder("billing", "Orders") })
	must(t, master.Close())

	awaitRoute(slave, 4)
	if request(there, remoting.LockBatch, "second") || !request(there, remoting.LockBatch, "first") {
		t.Error("the queue does not stay with its consumer")
	}
	if request(there, remoting.UnlockBatch, "first"); !request(there, remoting.LockBatch, "second") {
		t.Error("the slave does not grant a released queue")
	}

	master = start(dir, 0)
	defer func() { must(t, master.Close()) }()
	g.lead(master)
	awaitRoute(master, 6)
	holder := func() string { return master.LockHolder("billing", "Orders") }
	waitfor.Equal(t, "the lock at the master", "second", holder)
	request(there, remoting.UnlockBatch, "second")
	waitfor.Equal(t, "the release of the lock", "", holder)
}
