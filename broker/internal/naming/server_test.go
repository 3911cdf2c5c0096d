package naming

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/fastjson"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// serve starts a name server on an address. The caller closes it.
func serve(t testing.TB, address string) (*Server, string) {
	t.Helper()
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	s := NewServer(remoting.Options{})
	go func() { _ = s.Serve(l) }() // until Close
	return s, l.Addr().String()
}

var dial, ask = brokertest.Dial, brokertest.Ask

// awaitAddresses waits until the route of a topic has n addresses.
func awaitAddresses(t *testing.T, s *Server, topic string, n int) {
	t.Helper()
	waitfor.Equal(t, "the number of addresses", n, func() int { return len(addresses(s, topic)) })
}

func awaitRegistrar(t *testing.T, r *Registrar) {
	t.Helper()
	waitfor.Call(t, "the registration", func(ctx context.Context) error {
		r.Wait(ctx)
		return ctx.Err()
	})
}

func addresses(s *Server, topic string) map[int64]string {
	if list, _ := s.Table.Brokers(topic); len(list) > 0 {
		return list[0].Addresses
	}
	return nil
}

func TestClientsGetRoutesInTheirFormat(t *testing.T) {
	s, address := serve(t, testport.Address(t))
	defer s.Close()
	master, slave, client := dial(t, address), dial(t, address), dial(t, address)
	registration := &Registration{Cluster: "c", Name: "a", Address: "m:1", HA: "m:2", Topics: orders(4)}
	ask(t, master, registration.command())
	answer := ask(t, slave, (&Registration{Cluster: "c", Name: "a", ID: 1, Address: "s:1"}).command())
	if ha, _ := answer.Fields.Get("haServerAddr"); ha != "m:2" {
		t.Fatalf("the slave gets %+v", answer)
	}
	request := func(code, version int32, topic string) *remoting.Command {
		cmd := &remoting.Command{Code: code, Version: version}
		cmd.Fields.Set("topic", topic)
		return ask(t, client, cmd)
	}
	for version, key := range map[int32]string{317: `{0:"m:1",1:"s:1"}`, 479: `{"0":"m:1","1":"s:1"}`} {
		answer := request(remoting.GetRouteByTopic, version, "Orders")
		text, err := fastjson.Standard(nil, answer.Body)
		if err != nil || !json.Valid(text) || !strings.Contains(string(answer.Body), key) {
			t.Errorf("version %d: %s %v", version, answer.Body, err)
		}
	}
	if answer := request(remoting.GetRouteByTopic, 0, "Unknown"); answer.Code != remoting.TopicNotExist {
		t.Errorf("unknown topic: %+v", answer)
	}
	if answer := request(remoting.GetBrokerClusterInfo, 479, ""); !strings.Contains(string(answer.Body), `"clusterAddrTable":{"c":["a"]}`) {
		t.Errorf("clusters: %s", answer.Body)
	}
	corrupt := registration.command()
	corrupt.Body = append(corrupt.Body, ' ')
	if answer := ask(t, client, corrupt); answer.Code != remoting.SystemError {
		t.Error("a body with another checksum is accepted:", answer)
	}
	_ = master.Close() // as if its process died
	awaitAddresses(t, s, "Orders", 1)
}

// A broker has connected again before the name server saw the end of its first connection.
func TestBrokerStaysWhenItsOldConnectionEnds(t *testing.T) {
	s, address := serve(t, testport.Address(t))
	defer s.Close()
	registration := &Registration{Cluster: "c", Name: "b", Address: "127.0.0.1:1", Topics: orders(1)}
	register := func() *remoting.Conn {
		ask(t, dial(t, address), registration.command())
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.conns[brokerKey{registration.Name, registration.Address}]
	}
	first, second := register(), register()
	s.closed(first)
	if len(addresses(s, "Orders")) != 1 {
		t.Error("the broker left the routes with its old connection")
	}
	s.closed(second)
	if len(addresses(s, "Orders")) != 0 {
		t.Error("the broker is in the routes without a connection")
	}
}

// The brokers of a client that registers without end are limited, and leave with its connection. Known brokers can still
// register.
func TestNumberOfBrokersIsLimited(t *testing.T) {
	s, address := serve(t, testport.Address(t))
	defer s.Close()
	s.Table.MaxBrokers, s.Table.MaxTopics = 10, 10
	register := func(conn *remoting.Conn, name string, topics int) bool {
		t.Helper()
		r := &Registration{Cluster: "c", Name: name, Address: name + ":1", Expiry: math.MaxInt32 * time.Millisecond, Topics: orders(1)}
		for i := range topics {
			r.Topics[fmt.Sprint(name, i)] = r.Topics["Orders"]
		}
		return ask(t, conn, r.command()).Code == remoting.Success
	}
	known, untrusted := dial(t, address), dial(t, address)
	if !register(known, "known", 0) {
		t.Fatal("the first broker is refused")
	}
	if register(untrusted, "wide", 10) {
		t.Error("there are more topics than the maximum")
	}
	for i := range 20 {
		if register(untrusted, fmt.Sprint("b", i), 0) != (i < 9) {
			t.Errorf("broker %d", i)
		}
	}
	if !register(known, "known", 0) {
		t.Error("a known broker is refused")
	}
	_ = untrusted.Close()
	waitfor.Equal(t, "the number of brokers", 1, func() int {
		list, _ := s.Table.Brokers("")
		return len(list)
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.conns) != 1 {
		t.Errorf("the server remembers %d connections", len(s.conns))
	}
}

// A broker whose registration expired while the name server was suspended learns it from the end of its connection.
func TestExpiredBrokersAreDisconnected(t *testing.T) {
	s, address := serve(t, testport.Address(t))
	defer s.Close()
	conn := dial(t, address)
	ask(t, conn, (&Registration{Cluster: "c", Name: "b", Address: "127.0.0.1:1"}).command())
	s.removeExpired(time.Now().Add(Expiry))
	waitfor.Receive(t, "the end of the connection", conn.Done())
}
