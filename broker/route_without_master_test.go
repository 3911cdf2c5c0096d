package broker_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// awaitRoute waits until a name server sends the clients of Orders to a broker, with a permission.
func (c client) awaitRoute(b *broker.Broker, perm int) {
	c.t.Helper()
	waitfor.State(c.t, fmt.Sprint("a route with permission ", perm), func() (string, bool) {
		route := string(c.ask(remoting.GetRouteByTopic, "", "topic", "Orders").Body)
		leads := strings.Contains(route, `"0":"`+b.Address())
		return route, leads && strings.Contains(route, fmt.Sprint(`"perm":`, perm))
	})
}

// A name server that has never met the master leads consumers to a slave that has not met it since its start.
func TestSlaveRegistersRouteWithoutMaster(t *testing.T) {
	g := &group{t: t}
	masterOptions, slaveOptions := g.options(t.TempDir(), 0), g.options(t.TempDir(), 1)
	master, slave := g.begin(masterOptions.Dir, 0), begin(t, slaveOptions)
	connect(t, master).send("Orders", 0, "x")
	follows(t, slave, master)
	must(t, master.Close())
	must(t, slave.Close())

	service, _ := names(t)
	routes := connectTo(t, service)
	masterOptions.NameServers, slaveOptions.NameServers = []string{service}, []string{service}
	slave = open(t, slaveOptions)
	routes.awaitRoute(slave, 4)
	connect(t, slave).awaitMessage("billing", 0)
	routes.awaitRoute(open(t, masterOptions), 6)
}

// The name server has never met the master, so the route begins when the slave loses it.
func TestSlaveRegistersRouteWhenItLosesItsMaster(t *testing.T) {
	t.Parallel()
	g := &group{t: t}
	service, _ := names(t)
	master, o := g.begin(t.TempDir(), 0), g.options("", 1)
	o.NameServers = []string{service}
	slave := open(t, o)
	connect(t, master).send("Orders", 0, "x")
	follows(t, slave, master)
	must(t, master.Close())
	connectTo(t, service).awaitRoute(slave, 4)
}
