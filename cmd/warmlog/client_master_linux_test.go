package main

import (
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/node/groupstate"
)

// serveState returns the address of a broker that reports a state, and must get no other request.
func serveState(t *testing.T, s groupstate.State) string {
	body := mustJSON(t, haStatus{Own: &s, IsMaster: s.Role == groupstate.Master})
	return serveWith(t, func(r *remoting.Request) {
		if r.Code != remoting.GetBrokerHAStatus {
			t.Errorf("the broker %+v got the request %d", s, r.Code)
		}
		_ = r.Ticket().Answer(&remoting.Command{Body: []byte(body)})
	})
}

func TestCommandsFollowOnlyToTheMasterOfTheirSlave(t *testing.T) {
	t.Parallel()
	slaveOf := func(address string) []string {
		master := &groupstate.Peer{Node: "a", Address: address}
		s := groupstate.State{Node: "b", Role: groupstate.Slave, State: "no voter answers", Master: master}
		return at(serveState(t, s), "topics delete orders")
	}
	wantRefused(t, exitFailed, "cannot name its master (no voter answers)", slaveOf("")...)
	for _, change := range []func(*groupstate.State){
		func(s *groupstate.State) { s.Cluster = "other" },
		func(s *groupstate.State) { s.Broker = "other" },
		func(s *groupstate.State) { s.Node = "other" },
		func(s *groupstate.State) { s.Role = groupstate.Slave },
		func(s *groupstate.State) { s.Slaves[0].Connected = false },
	} {
		s := groupstate.State{Node: "a", Role: groupstate.Master}
		s.Slaves = []groupstate.Peer{{Node: "b", Connected: true}}
		change(&s)
		wantRefused(t, exitFailed, "not the master of this slave", slaveOf(serveState(t, s))...)
	}
}

func TestCommandsVerifyTheCertificateOfTheMaster(t *testing.T) {
	t.Parallel()
	files := certificates(t)
	_, master := serveMember(t, t.TempDir())
	_, slave := serveMember(t, t.TempDir(), "--broker-id", "1", "--master-ha", master.HA,
		"--listen-cert", files[1], "--listen-key", files[3])
	awaitStatus(t, slave, master.Address)
	wantRefused(t, exitFailed, "certificate", append(at(slave.Address, "topics create a"), "--tls-ca", files[5])...)
}
