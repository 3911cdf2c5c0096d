package broker_test

import (
	"context"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/internal/naming"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// One of two name servers accepts connections and never answers. The first message of each new topic is acknowledged as
// soon as the other name server has its route.
func TestSilentNameServerDelaysNoProducer(t *testing.T) {
	t.Parallel()
	silent := testport.Listen(t) // the kernel accepts
	defer silent.Close()
	address, service := names(t)
	c := connect(t, open(t, broker.Options{NameServers: []string{silent.Addr().String(), address}}))
	const topics = 20
	began := time.Now()
	for i := range topics {
		topic := fmt.Sprint("Topic", i)
		c.send(topic, 0, "x")
		if at, _ := service.Table.Brokers(topic); len(at) != 1 {
			t.Errorf("%s: %+v", topic, at)
		}
	}
	if took := time.Since(began); took > topics*time.Second {
		t.Errorf("%d topics took %v", topics, took)
	}
}

// A slave is promoted. The name server has the new route at once. The former master, whose configured id is 0, gets the id
// of the promoted slave.
func TestPromotionChangesRouteAtOnce(t *testing.T) {
	address, service := names(t)
	g := &group{t: t}
	var brokers [2]*broker.Broker
	for id := range brokers {
		o := g.options(t.TempDir(), int64(id))
		o.NameServers = []string{address}
		b := begin(t, o)
		defer func() { must(t, b.Close()) }()
		if brokers[id] = b; id == 0 {
			g.lead(b)
		}
	}
	connect(t, brokers[0]).send("Orders", 0, "x")
	awaitRoute := func(master, slave int) {
		t.Helper()
		want := map[int64]string{0: brokers[master].Address(), 1: brokers[slave].Address()}
		waitfor.State(t, fmt.Sprint("the route ", want), func() (string, bool) {
			list, _ := service.Table.Brokers("Orders")
			return fmt.Sprint(list), len(list) == 1 && maps.Equal(list[0].Addresses, want)
		})
	}
	awaitRoute(0, 1)
	for _, promoted := range []int{1, 0} {
		follows(t, brokers[promoted], brokers[1-promoted])
		must(t, brokers[promoted].Promote(context.Background(), false))
		began := time.Now()
		awaitRoute(promoted, 1-promoted)
		if took := time.Since(began); took > 10*time.Second { // far less than the interval of registrations
			t.Errorf("the route has the new master after %v", took)
		}
	}
}

// A broker with many topics registers only its changes.
func TestDeletedTopicLeavesTheRoute(t *testing.T) {
	for _, others := range []int{0, 300} {
		address, service := names(t)
		c := connect(t, open(t, broker.Options{NameServers: []string{address}}))
		for i := range others + 2 {
			wantCode(t, c.do(brokertest.CreateTopic(fmt.Sprint("T", i), 1)), remoting.Success)
		}
		_, err := service.Table.Register(&naming.Registration{
			Name: "other", Address: "127.0.0.1:1", Topics: map[string]tables.Topic{"T0": {}},
		}, time.Now())
		must(t, err)
		if others > 0 { // only a whole registration shows how many topics there are
			c.configure("brokerPermission=4")
			c.configure("brokerPermission=6")
		}
		wantCode(t, c.ask(remoting.DeleteTopicInBroker, "", "topic", "T0"), remoting.Success)
		if route, _ := service.Table.Brokers("T0"); len(route) != 1 || route[0].Name != "other" {
			t.Errorf("with %d other topics, the deleted one has the route %+v", others, route)
		}
		if route, _ := service.Table.Brokers("T1"); len(route) != 1 {
			t.Errorf("with %d other topics, one of them has the route %+v", others, route)
		}
	}
}

// The slave keeps the group at the name server. The master returns without the topic, which it has deleted while it
// did not know the name server.
func TestReturningMasterReplacesTheTopicsOfItsGroup(t *testing.T) {
	address, service := names(t)
	for id := range int64(2) {
		_, err := service.Table.Register(&naming.Registration{
			Name: "broker-a", ID: id, Address: fmt.Sprint("127.0.0.1:", id+1),
			Topics: map[string]tables.Topic{"Orders": {}},
		}, time.Now())
		must(t, err)
	}
	open(t, broker.Options{NameServers: []string{address}})
	waitfor.Equal(t, "the groups in the route", 0, func() int {
		route, _ := service.Table.Brokers("Orders")
		return len(route)
	})
}
