package naming

import (
	"fmt"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/testing/testport"
)

func TestOneConnectionLeavesRoomForOtherBrokers(t *testing.T) {
	for _, limit := range []struct {
		name            string
		brokers, topics int
	}{{"brokers", 40, 0}, {"topics", 0, 40}} {
		s, address := serve(t, testport.Address(t))
		defer s.Close()
		s.Table.mu.Lock()
		s.Table.MaxBrokers, s.Table.MaxTopics = limit.brokers, limit.topics
		s.Table.mu.Unlock()
		register := func(conn *remoting.Conn, name string) *remoting.Command {
			r := Registration{Cluster: "c", Name: name, Address: name + ":1"}
			r.Topics = map[string]tables.Topic{"T": {}}
			return ask(t, conn, r.command())
		}
		greedy, n := dial(t, address), 0
		for register(greedy, fmt.Sprint("b", n)).Code == remoting.Success {
			n++
		}
		if a := register(greedy, "more"); n != 36 || !strings.Contains(a.Remark, "40 "+limit.name) {
			t.Errorf("%s: %d registrations, then %q", limit.name, n, a.Remark)
		}
		for _, a := range []*remoting.Command{register(greedy, "b0"), register(dial(t, address), "other")} {
			if a.Code != remoting.Success {
				t.Errorf("%s: %s", limit.name, a.Remark)
			}
		}
	}
}
