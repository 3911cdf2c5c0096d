package naming

import (
	"fmt"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/testing/testport"
)

func actingSlave(id, epoch int64, topics map[string]tables.Topic) Registration {
	r := Registration{Name: "a", ID: id, Address: fmt.Sprint("slave", id), Topics: topics, ActingMaster: true}
	r.Version.StateVersion = epoch
	return r
}

// expectRoute compares the broker with the id 0, the queues and the permission that clients get for Orders.
func (r *routes) expectRoute(when, want string) {
	r.t.Helper()
	got := "none"
	if list, topics := r.Brokers("Orders"); len(list) > 0 {
		addActingMasters(list, topics)
		got = fmt.Sprintf("%s %d %d", list[0].Addresses[masterID], topics[0].ReadQueues, topics[0].Perm)
	}
	if listed := len(r.Topics()) > 0; got != want || listed != (want != "none") {
		r.t.Errorf("%s: the route is %q, want %q; topics %v", when, got, want, r.Topics())
	}
}

func TestTopicsOfSlavesCountOnlyWithoutMaster(t *testing.T) {
	table := routes{t: t, now: time.UnixMilli(1e12)}
	slave, master := actingSlave(1, 1, orders(9)), Registration{Name: "a", Address: "master"}
	table.register(slave)
	table.expectRoute("only a slave", "slave1 9 4")
	table.register(master)
	table.register(slave)
	table.expectRoute("the master has deleted the topic", "none")
	master.Topics = orders(4)
	table.register(master)
	table.register(slave)
	table.expectRoute("the master has other queues", "master 4 6")
	table.Unregister("a", "master")
	table.register(slave)
	table.expectRoute("the master has left", "slave1 4 4")
	table.DeleteTopic("Orders")
	table.expectRoute("the topic is deleted", "none")
}

func TestActingMasterHasTheTopicAndTheNewestEpoch(t *testing.T) {
	table := routes{t: t, now: time.UnixMilli(1e12)}
	table.register(actingSlave(1, 5, nil))
	table.register(actingSlave(2, 3, orders(2)))
	table.expectRoute("the first slave lacks the topic", "slave2 2 4")
	table.register(actingSlave(4, 4, orders(8)))
	table.register(actingSlave(3, 4, orders(4)))
	table.expectRoute("two slaves have a newer epoch", "slave3 4 4")
}

func TestTopicsOfSlavesAreLimitedSeparately(t *testing.T) {
	table := routes{t: t, now: time.UnixMilli(1e12)}
	table.MaxTopics = 1
	table.register(actingSlave(1, 1, orders(2)))
	table.register(actingSlave(1, 1, orders(3)))
	table.register(actingSlave(2, 2, orders(4)))
	table.expectRoute("the second slave exceeds the limit", "slave1 3 4")
	table.register(Registration{Name: "a", Address: "master", Topics: orders(5)})
	table.expectRoute("the master fits", "master 5 6")
}

func TestTemplateHasARouteOnlyWhileAMasterAcceptsMessages(t *testing.T) {
	s, address := serve(t, testport.Address(t))
	defer s.Close()
	client := dial(t, address)
	topics := orders(4)
	topics[templateTopic] = topics["Orders"]
	register := func(r Registration) {
		t.Helper()
		if _, err := s.Table.Register(&r, time.Now()); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(when string, template int32) {
		t.Helper()
		for topic, want := range map[string]int32{templateTopic: template, "Orders": remoting.Success} {
			request := &remoting.Command{Code: remoting.GetRouteByTopic}
			request.Fields.Set("topic", topic)
			if answer := ask(t, client, request); answer.Code != want {
				t.Errorf("%s: the route of %s has the code %d, want %d", when, topic, answer.Code, want)
			}
		}
	}
	register(actingSlave(1, 1, topics))
	expect("a slave acts as the master", remoting.TopicNotExist)
	register(Registration{Name: "a", Address: "master", Topics: topics})
	expect("the master has registered", remoting.Success)
	s.Table.setDrained("a", true)
	expect("the group is drained", remoting.TopicNotExist)
	s.Table.setDrained("a", false)
	register(Registration{Name: "a", ID: 1, Address: "slave1"})
	s.Table.Unregister("a", "master")
	expect("only a plain slave is left", remoting.TopicNotExist)
	register(Registration{Name: "b", Address: "other master", Topics: topics})
	expect("another group has a master", remoting.Success)
}
