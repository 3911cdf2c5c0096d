package nameservice

import (
	"maps"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

func TestDeprecatedClientRegistersWithAllServers(t *testing.T) {
	ctx := t.Context()
	first, firstAddress := serve(t, testport.Address(t))
	defer first.Close()
	second, secondAddress := serve(t, testport.Address(t))
	defer second.Close()
	c := NewClient(firstAddress, secondAddress)
	defer c.Close()
	master := &Registration{Cluster: "c", Name: "a", Address: "m:1", HA: "m:2", Topics: orders(4)}
	slave := &Registration{Cluster: "c", Name: "a", ID: 1, Address: "s:1"}
	if _, err := c.Register(ctx, master); err != nil {
		t.Fatal(err)
	}
	if got, err := c.Register(ctx, slave); err != nil || got != (Registered{MasterAddress: "m:1", MasterHA: "m:2"}) {
		t.Errorf("the slave gets %+v: %v", got, err)
	}
	if counters := first.Counters(); counters.Open != 1 || c.Lost() {
		t.Errorf("%+v, lost: %v", counters, c.Lost())
	}
	if got, err := c.Brokers(ctx, "a"); err != nil || !maps.Equal(got, map[int64]string{0: "m:1", 1: "s:1"}) {
		t.Errorf("brokers %v: %v", got, err)
	}
	if err := c.Unregister(ctx, slave); err != nil {
		t.Error(err)
	}
	for _, s := range []*Server{first, second} {
		if got := addresses(s, "Orders"); !maps.Equal(got, map[int64]string{0: "m:1"}) {
			t.Errorf("route without the slave: %v", got)
		}
	}
	c.Close()
	waitfor.Equal(t, "the brokers in the route after Close", 0, func() int { return len(addresses(first, "Orders")) })
}

func TestDeprecatedClientReportsAndRenewsALostConnection(t *testing.T) {
	ctx := t.Context()
	s, address := serve(t, testport.Address(t))
	defer s.Close()
	s.Table.mu.Lock()
	s.Table.MaxBrokers = 1
	s.Table.mu.Unlock()
	c := NewClient(address)
	defer c.Close()
	master := &Registration{Cluster: "c", Name: "a", Address: "m:1", Topics: orders(4)}
	if _, err := c.Register(ctx, master); err != nil {
		t.Fatal(err)
	}
	_, err := c.Register(ctx, &Registration{Cluster: "c", Name: "b", Address: "m:2"})
	if err == nil || !strings.Contains(err.Error(), address) || c.Lost() {
		t.Errorf("a refused registration: %v, lost: %v", err, c.Lost())
	}

	s.mu.Lock()
	conn := s.conns[brokerKey{"a", "m:1"}]
	s.mu.Unlock()
	conn.Close()
	waitfor.True(t, "the lost connection", c.Lost)
	waitfor.Equal(t, "the brokers in the route", 0, func() int { return len(addresses(s, "Orders")) })
	if _, err := c.Register(ctx, master); err != nil || c.Lost() || len(addresses(s, "Orders")) != 1 {
		t.Errorf("route %v, lost: %v: %v", addresses(s, "Orders"), c.Lost(), err)
	}
}

func TestDeprecatedMethodsOfARegistrarLeaveACurrentServerAlone(t *testing.T) {
	s, server := serve(t, testport.Address(t))
	t.Cleanup(s.Close)
	r := claimant(t, server, firstBroker, 0, 1)
	if err := r.UnregisterSlave(t.Context(), secondBroker); err != nil || len(r.Faults()) > 0 {
		t.Errorf("%v, and the faults %v", err, r.Faults())
	}
}
