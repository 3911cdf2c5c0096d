package naming

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/fault"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// The addresses of two brokers. No test connects with them.
const firstBroker, secondBroker = "127.0.0.1:1", "127.0.0.1:2"

// claimant keeps a broker with the name "b" registered.
func claimant(t *testing.T, server, address string, id, epoch int64) *Registrar {
	registration := &Registration{
		Cluster: "c", Name: "b", ID: id, Address: address, Version: tables.DataVersion{StateVersion: epoch},
	}
	current := func() *Registration { return registration }
	r := NewRegistrar(RegistrarOptions{Servers: []string{server}, Current: current})
	t.Cleanup(r.Close)
	awaitRegistrar(t, r)
	return r
}

func awaitConflict(t *testing.T, faults func() []fault.Fault) {
	t.Helper()
	waitfor.State(t, "a conflict with both addresses", func() ([]fault.Fault, bool) {
		all := faults()
		return all, len(all) == 1 && all[0].Name == "name-conflict" &&
			strings.Contains(all[0].Cause, firstBroker+" and "+secondBroker)
	})
}

func TestTwoBrokersWithOneNameAndIDAreReported(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	for name, first := range map[string]struct{ id, epoch int64 }{
		"masters": {0, 1}, "a master that is ignored": {0, 7}, "slaves": {1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, server := serve(t, testport.Address(t))
			t.Cleanup(s.Close)
			one := claimant(t, server, firstBroker, first.id, first.epoch)
			other := claimant(t, server, secondBroker, first.id, 1)
			awaitConflict(t, one.Faults)
			awaitConflict(t, other.Faults)
			awaitConflict(t, s.faults.Lasting)

			other.Close()
			waitfor.True(t, "the end of the conflict", func() bool {
				list := s.Table.named("b")
				return len(one.Faults())+len(s.faults.Lasting()) == 0 &&
					len(list) == 1 && list[0].Addresses[first.id] == firstBroker
			})
		})
	}
}

func TestSuccessorIsNoRival(t *testing.T) {
	began := time.Now()
	at := func(seconds time.Duration) time.Time { return began.Add(seconds * time.Second) }
	for name, row := range map[string]struct {
		former claim
		peers  []string
		want   string
	}{
		"another group":                 {former: claim{seen: at(6)}, want: firstBroker},
		"a crash, and a new address":    {former: claim{seen: at(4)}},
		"a promotion":                   {former: claim{seen: at(6), id: 1}},
		"a master that is cut off":      {former: claim{seen: at(6), peers: []string{secondBroker}}},
		"such a master after a restart": {former: claim{seen: at(6)}, peers: []string{firstBroker}},
	} {
		row.former.address, row.former.since = firstBroker, at(0)
		successor := &claim{address: secondBroker, peers: row.peers, since: at(5), seen: at(7)}
		if got := (claims{&row.former, successor}).rival(successor); got != row.want {
			t.Errorf("%s: the rival is %q, want %q", name, got, row.want)
		}
	}
}

// foreignServer answers like a name server of RocketMQ that lists firstBroker as the master. Release 4 never answers a
// request that it does not know. Source: DefaultRequestProcessor.processRequest.
func foreignServer(t *testing.T, release int) (address string) {
	members := fmt.Sprintf(`{"brokerAddrs":{0:%q},"brokerName":"b","cluster":"c"}`, firstBroker)
	s := remoting.NewServer(remoting.Options{Handler: func(r *remoting.Request) {
		answer := &remoting.Command{}
		switch {
		case r.Code == remoting.GetBrokerMemberGroup && release < 5:
			return
		case r.Code == remoting.GetBrokerMemberGroup:
			answer.Body = []byte(`{"brokerMemberGroup":` + members + `}`)
		case r.Code == remoting.GetBrokerClusterInfo:
			answer.Body = []byte(`{"brokerAddrTable":{"b":` + members + `},"clusterAddrTable":{"c":["b"]}}`)
		}
		_ = r.Ticket().Answer(answer)
	}})
	return brokertest.Serve(t, s)
}

func TestConflictAtNameServersOfRocketMQ(t *testing.T) {
	t.Parallel() // it waits for one timeout
	for _, release := range []int{4, 5} {
		conn := dial(t, foreignServer(t, release))
		var asker looker
		for _, row := range []struct {
			address    string
			peers      []string
			isConflict bool
		}{{secondBroker, nil, true}, {firstBroker, nil, false}, {secondBroker, []string{firstBroker}, false}} {
			self := &identity{cluster: "c", name: "b", address: row.address}
			found, err := asker.lookUp(t.Context(), conn, self, row.peers, false)
			if conflict := found.conflict(self, row.peers); err != nil || (conflict != nil) != row.isConflict {
				t.Errorf("release %d, %+v: %v, %v", release, row, conflict, err)
			}
		}
	}
}

func TestNameServerThatStaysAwayIsAFault(t *testing.T) {
	long.Test(t)
	t.Parallel()
	address := testport.Address(t)
	r, _ := registrar(t, address)
	waitfor.State(t, "the fault", func() ([]fault.Fault, bool) {
		all := r.Faults()
		return all, len(all) == 1 && all[0].Name == "not-registered" && all[0].Subject == address
	})
	s, _ := serve(t, address)
	t.Cleanup(s.Close)
	waitfor.True(t, "the end of the fault", func() bool { return len(r.Faults()) == 0 })
}

func TestConflictEndsWithItsNameServer(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	s, server := serve(t, testport.Address(t))
	t.Cleanup(s.Close)
	one := claimant(t, server, firstBroker, 0, 1)
	claimant(t, server, secondBroker, 0, 1)
	awaitConflict(t, one.Faults)
	s.Close()
	waitfor.Receive(t, "the end of the connection", one.servers[0].conn.Load().Done())
	for _, f := range one.Faults() {
		if f.Name == fault.NameConflict.Name {
			t.Errorf("the fault %v", f)
		}
	}
}
