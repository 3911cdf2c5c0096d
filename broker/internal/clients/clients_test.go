package clients

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// connect returns a request as the server of a new connection has received it, and the groups about whose changes the
// client of that connection is notified.
func connect(t *testing.T) (*remoting.Request, <-chan string) {
	t.Helper()
	requests := make(chan *remoting.Request, 1)
	server := remoting.NewServer(remoting.Options{Handler: func(r *remoting.Request) { requests <- r.Keep() }})
	notified := make(chan string, 100)
	conn := brokertest.DialWith(t, brokertest.Serve(t, server), remoting.Options{Handler: func(r *remoting.Request) {
		group, _ := r.Fields.Get("consumerGroup")
		notified <- strings.Clone(group)
		_ = r.Ticket().Answer(&remoting.Command{})
	}})
	if err := conn.SendOneWay(&remoting.Command{Code: remoting.HeartBeat}); err != nil {
		t.Fatal(err)
	}
	r := waitfor.Receive(t, "the request", requests)
	t.Cleanup(func() { _ = r.Ticket().Answer(&remoting.Command{}) })
	return r, notified
}

// wakes records the calls of a Waker.
type wakes []Pulls

func (w *wakes) Wake(p Pulls) { *w = append(*w, p) }

func heartbeat(client string, subscriptions ...Subscription) *Heartbeat {
	data := ConsumerData{GroupName: "g", SubscriptionDataSet: subscriptions}
	return &Heartbeat{ClientID: client, ConsumerDataSet: []ConsumerData{data}}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A subscription ends when no member of the group has had it for a while. A member that unsubscribes does not affect
// the others.
func TestSubscriptionsExpire(t *testing.T) {
	c := NewConsumers(1 << 20)
	r, _ := connect(t)
	a, b := Subscription{Topic: "A"}, Subscription{Topic: "B"}
	subscribed := func(after, topic string, want bool) {
		t.Helper()
		if _, _, got := c.Subscription("g", topic); got != want {
			t.Errorf("after %s: subscription of %s: %t", after, topic, got)
		}
	}
	must(t, c.Update(heartbeat("ann", a, b), r, nil))
	must(t, c.Update(heartbeat("ann", a), r, nil))
	subscribed("the only member has unsubscribed", "B", false)
	must(t, c.Update(heartbeat("bob", b), r, nil))
	must(t, c.Update(heartbeat("ann", a), r, nil))
	c.Expire(time.Now())
	subscribed("heartbeats of two members", "A", true)
	subscribed("heartbeats of two members", "B", true)
	later := time.Now().Add(clientTimeout + time.Minute)
	c.groups["g"].members["ann"].LastSeen = later // the group stays
	c.Expire(later)
	subscribed("the timeout", "B", false)
	if ids := c.MemberIDs("g"); fmt.Sprint(ids) != "[ann]" {
		t.Errorf("members after the timeout: %v", ids)
	}
}

func TestOnlyANewerExpressionWakesPulls(t *testing.T) {
	c := NewConsumers(1 << 20)
	r, _ := connect(t)
	var woken wakes
	for _, step := range []struct {
		text    string
		version int64
		want    string
	}{{"a", 1, "a []"}, {"a", 2, "a []"}, {"b", 1, "a []"}, {"b", 3, "b [{g  0}]"}} {
		s := Subscription{Topic: "T", SubString: step.text, SubVersion: step.version}
		must(t, c.Update(heartbeat("ann", s), r, &woken))
		filter, _, _ := c.Subscription("g", "T")
		if got := fmt.Sprint(filter.Text, " ", woken); got != step.want {
			t.Errorf("%+v: %s", step, got)
		}
	}
}

func TestMembersAreNotifiedOfJoinsAndDepartures(t *testing.T) {
	c := NewConsumers(1 << 20)
	ann, notified := connect(t)
	bob, _ := connect(t)
	expect := func(event, members string) {
		t.Helper()
		group := waitfor.Receive(t, "the notification of "+event, notified)
		ids, err := DecodeMembers(c.EncodeMembers(), group)
		if err != nil || fmt.Sprint(ids) != members {
			t.Errorf("after %s: group %s has %v, error %v", event, group, ids, err)
		}
	}
	must(t, c.Update(heartbeat("ann"), ann, nil))
	expect("the first join", "[ann]")
	must(t, c.Update(heartbeat("bob"), bob, nil))
	expect("the second join", "[ann bob]")
	c.RemoveConn(bob.Conn())
	expect("the departure", "[ann]")
	if c.Changes() != 3 || !c.IsMember("g", ann.Conn()) || c.IsMember("g", bob.Conn()) {
		t.Errorf("%d changes, connections %v", c.Changes(), c.Conns("g", ""))
	}
}

func TestConsumersAreLimited(t *testing.T) {
	c := NewConsumers(memberBytes + len("ann"))
	r, _ := connect(t)
	must(t, c.Update(heartbeat("ann"), r, nil))
	for _, beat := range []*Heartbeat{heartbeat("bob"), heartbeat("ann", Subscription{Topic: "T"})} {
		if c.Update(beat, r, nil) == nil {
			t.Errorf("%+v is accepted", beat)
		}
	}
	c.Unregister("g", "ann")
	c.Expire(time.Now())
	must(t, c.Update(heartbeat("bob"), r, nil))
}

func TestProducersAreLimited(t *testing.T) {
	ps := NewProducers(2 * (&Producer{Client: Client{ID: "ann"}, Group: "a"}).bytes())
	beat := &Heartbeat{ClientID: "ann", ProducerDataSet: []ProducerData{{"a"}, {"no name"}, {"b"}, {"a"}, {"c"}}}
	if err := ps.Update(beat, &remoting.Request{}); err == nil || fmt.Sprint(ps.GroupNames()) != "[a b]" {
		t.Errorf("groups %v, error %v", ps.GroupNames(), err)
	}
	ps.Expire(time.Now().Add(clientTimeout + time.Minute))
	if ps.bytes != 0 || len(ps.groups)+len(ps.byID) > 0 {
		t.Errorf("after all have left: %+v", ps)
	}
}

func lockRequest(client string, queues ...int32) *LockRequest {
	r := &LockRequest{ClientID: client, ConsumerGroup: "g"}
	for _, id := range queues {
		r.MQSet = append(r.MQSet, Queue{BrokerName: "of " + client, Topic: "T", QueueID: id})
	}
	return r
}

func TestLocksAreExclusiveAndLimited(t *testing.T) {
	l := NewLocks(2 * lockBytes)
	now := time.Now()
	l.Lock(lockRequest("ann", 0), now)
	l.Unlock(lockRequest("bob", 0))
	if got := l.Lock(lockRequest("bob", 0, 1, 2), now); len(got) != 1 || got[0].QueueID != 1 {
		t.Errorf("the second client holds %v", got)
	}
	if got := l.Lock(lockRequest("bob", 0), now.Add(lockTimeout)); len(got) != 1 {
		t.Error("an expired lock still counts")
	}
}

func TestSharedLocksFollowTheirBroker(t *testing.T) {
	master, slave := NewLocks(1<<20), NewLocks(1<<20)
	now := time.Now()
	share := func(want string) {
		t.Helper()
		if !master.TakeUnsent() {
			t.Fatal("the change is not marked")
		}
		must(t, slave.Merge("master", master.Encode(), now))
		if got := slave.Holder("g", "T", 0) + "," + slave.Holder("g", "T", 1); got != want {
			t.Errorf("holders %s, want %s", got, want)
		}
	}
	slave.Lock(lockRequest("bob", 1), now)
	master.Lock(lockRequest("ann", 0, 1), now)
	share("ann,bob")
	master.Unlock(lockRequest("ann", 0))
	share(",bob")
}
