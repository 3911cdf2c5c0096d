package broker_test

import (
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/internal/naming"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// registeredPair opens a master and a slave that register at the address of a name service.
func registeredPair(t *testing.T, address string, service *naming.Server) (g *group, slave *broker.Broker) {
	g = &group{t: t}
	var pair [2]*broker.Broker
	for id := range pair {
		o := g.options(t.TempDir(), int64(id))
		o.NameServers, o.DeadAfter = []string{address}, 2*time.Second
		if pair[id] = open(t, o); id == 0 {
			g.lead(pair[id])
		}
	}
	follows(t, pair[1], pair[0])
	waitfor.Equal(t, "usable slaves", 1, pair[0].UsableSlaves)
	awaitBothBrokers(t, service)
	return g, pair[1]
}

func awaitBothBrokers(t *testing.T, service *naming.Server) {
	t.Helper()
	waitfor.State(t, "both brokers in the routes", func() ([]naming.Brokers, bool) {
		list, _ := service.Table.Brokers("")
		return list, len(list) == 1 && len(list[0].Addresses) == 2
	})
}

func TestSilentSlaveExpiresAfterThreeTimesDeadAfterAndReturns(t *testing.T) {
	t.Parallel()
	address, service := names(t)
	_, slave := registeredPair(t, address, service)
	if got := service.Table.Expire(time.Now().Add(6 * time.Second)); !slices.Equal(got, []string{slave.Address()}) {
		t.Errorf("%v have expired, want only the slave %s", got, slave.Address())
	}
	awaitBothBrokers(t, service)
}

// asRelease49 returns an address at which a name service answers with the version of RocketMQ 4.9.7. It calls
// requested with each request.
func asRelease49(t *testing.T, service string, requested func(*remoting.Command)) (address string) {
	l := testport.Listen(t)
	var copying sync.WaitGroup
	t.Cleanup(func() {
		must(t, l.Close())
		waitfor.Return(t, "the end of the connections", copying.Wait)
	})
	copying.Go(func() {
		for broker, err := l.Accept(); err == nil; broker, err = l.Accept() {
			server, err := net.Dial("tcp", service)
			if err != nil {
				t.Error(err)
				return
			}
			copying.Go(func() { copyFrames(server, broker, requested) })
			copying.Go(func() { copyFrames(broker, server, func(answer *remoting.Command) { answer.Version = 407 }) })
		}
	})
	return l.Addr().String()
}

// copyFrames passes each frame through edit until a connection ends, and then closes to.
func copyFrames(to, from net.Conn, edit func(*remoting.Command)) {
	defer to.Close()
	for {
		c, err := brokertest.ReadFrame(from)
		if err != nil {
			return
		}
		edit(c)
		if _, err := to.Write(remoting.Append(nil, c)); err != nil {
			return
		}
	}
}

// The slave is healthy, so it returns to the routes, although its link stays cut.
func TestMasterUnregistersALostSlaveAtOldNameServers(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	address, service := names(t)
	var removed atomic.Value
	var registrations atomic.Int64 // of the slave, since its removal
	removed.Store("")
	g, slave := registeredPair(t, asRelease49(t, address, func(c *remoting.Command) {
		id, _ := c.Fields.Get("brokerId")
		at, _ := c.Fields.Get("brokerAddr")
		switch {
		case c.Code == remoting.UnregisterBroker:
			registrations.Store(0)
			removed.Store(id + " at " + at)
		case c.Code == remoting.RegisterBroker && id == "1":
			registrations.Add(1)
		case c.Code == remoting.GetBrokerMemberGroup:
			t.Error("the name server gets a request that it would never answer")
		}
	}), service)
	g.ha.Store(nil)
	must(t, slave.Node().Follow(t.Context(), func() string { return "" }))
	waitfor.Text(t, "the removed broker", "1 at "+slave.Address(), func() string { return removed.Load().(string) })
	waitfor.AtLeast(t, "registrations of the slave", 1, registrations.Load)
	awaitBothBrokers(t, service)
}
