package broker_test

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// promotedPair returns a former master and its promoted slave. change adjusts the options of both.
func promotedPair(t testing.TB, change func(broker.Options) broker.Options) (former, master *broker.Broker) {
	g := &group{t: t}
	var both [2]*broker.Broker
	for id := range both {
		o := g.options(t.TempDir(), int64(id))
		o.SetHoldTime(time.Hour)
		both[id] = open(t, change(o))
		g.lead(both[0])
	}
	former, master = both[0], both[1]
	waitfor.Call(t, "the first master", former.Node().Ready)
	follows(t, master, former)
	must(t, master.Promote(t.Context(), false))
	waitfor.True(t, "the former master is a slave", func() bool { return !former.Node().IsMaster() })
	return former, master
}

func TestFormerMasterForwardsAllKindsOfWrites(t *testing.T) {
	t.Parallel()
	former, master := promotedPair(t, func(o broker.Options) broker.Options {
		o.DelayLevels = []time.Duration{time.Millisecond}
		return o
	})
	c := connect(t, former)
	single := c.send("Orders", 0, "single")
	wantCode(t, single, remoting.Success)
	id, _ := single.Fields.Get("msgId")
	if id != message.ID(netip.MustParseAddrPort(master.Address()), offsetOf(t, single)) {
		t.Errorf("the id %s does not name the master", id)
	}
	wantCode(t, c.ask(remoting.SendMessage, "long names",
		"topic", "Orders", "queueId", 0, "sysFlag", 0, "bornTimestamp", 1, "flag", 0), remoting.Success)
	member := brokertest.BatchMember("batch", 0)
	wantCode(t, c.do(brokertest.SendBatch("Orders", 0, member+member)), remoting.Success)
	oneWay := brokertest.Send("Orders", 0, "one-way")
	must(t, c.conn.SendOneWay(oneWay))
	wantCode(t, c.send("Orders", 0, "delayed", "DELAY", "1"), remoting.Success)
	wantCode(t, c.recall("Orders", c.send("Orders", 0, "recalled", "TIMER_DELAY_SEC", "3600")), remoting.Success)
	wantCode(t, c.endHalf(c.half("committed"), message.SysFlagCommit), remoting.Success)
	wantCode(t, c.send("Orders", 99, "refused"), remoting.InvalidParameter)
	wantCode(t, c.do(brokertest.SendBack("billing", offsetOf(t, single), -1)), remoting.Success)

	connect(t, master).awaitMessage("billing", 6)
	wantStored(t, master, "Orders", "batch", "batch", "committed", "delayed", "long names", "one-way", "single")
	wantStored(t, master, "%DLQ%billing", "single")
	for v, err := range master.Store().Messages(t.Context(), "Orders", 0, 0) {
		must(t, err)
		if v.BornHost().String() != c.conn.LocalAddr().String() {
			t.Errorf("%s was born at %v, the producer is at %v", v.Body(), v.BornHost(), c.conn.LocalAddr())
		}
	}
}

// A producer sends its heartbeats only to the master of its route.
func TestChecksAndRepliesReachAProducerAtTheFormerMaster(t *testing.T) {
	t.Parallel()
	former, master := promotedPair(t, func(o broker.Options) broker.Options {
		o.Transactions = quickChecks
		return o
	})
	replies := make(chan string, 1)
	producer := shopProducer(t, former, func(r *remoting.Request) {
		if r.Code == remoting.PushReplyToClient {
			replies <- string(r.Body)
			_ = r.Ticket().Answer(&remoting.Command{})
			return
		}
		end := command(remoting.EndTransaction, "producerGroup", "shop", "commitOrRollback", message.SysFlagCommit)
		end.Fields = append(end.Fields, r.Fields...)
		_ = r.Conn().SendOneWay(end)
	})
	producer.half("checked")
	connect(t, master).awaitMessage("billing", 0)
	wantStored(t, master, "Orders", "checked")

	for _, at := range []*broker.Broker{former, master} {
		wantCode(t, connect(t, at).ask(remoting.SendReplyMessageV2, at.Address(), "b", "DefaultCluster_REPLY_TOPIC",
			"e", 0, "f", 0, "g", 1, "h", 0, "i", properties("REPLY_TO_CLIENT", "ann")), remoting.Success)
		if got := waitfor.Receive(t, "the reply", replies); got != at.Address() {
			t.Errorf("the reply is %q", got)
		}
	}

	producers := func() string {
		return string(connect(t, master).ask(remoting.GetAllProducerInfo, "").Body)
	}
	producer.ask(remoting.HeartBeat, `{"clientID":"ann","producerDataSet":[{"groupName":"joined-later"}]}`)
	wantCode(t, producer.send("Orders", 0, "x"), remoting.Success)
	if got := producers(); !strings.Contains(got, "joined-later") {
		t.Errorf("the master has the producers %s", got)
	}
	must(t, producer.conn.Close())
	waitfor.True(t, "the producer has left the master", func() bool { return !strings.Contains(producers(), "ann") })
}

func TestForwardedSendPassesWrapOnce(t *testing.T) {
	t.Parallel()
	var accepted atomic.Int64
	former, master := promotedPair(t, func(o broker.Options) broker.Options {
		o.Wrap = func(next func(*remoting.Request)) func(*remoting.Request) {
			return func(r *remoting.Request) {
				if r.Code == remoting.SendMessageV2 {
					r.Body = fmt.Appendf(nil, "wrapped %s", r.Body)
				}
				next(r)
			}
		}
		o.Accept = func(*message.Message) error { accepted.Add(1); return nil }
		return secured(t, o)
	})
	wantCode(t, login(t, former, "root", "wrong").send("Orders", 0, "forged"), remoting.NoPermission)
	wantCode(t, login(t, former, "root", "secret").send("Orders", 0, "x"), remoting.Success)
	wantStored(t, master, "Orders", "wrapped x")
	if accepted.Load() != 1 {
		t.Errorf("Accept was called %d times", accepted.Load())
	}
}

func TestCloseAnswersTheWritesInFlight(t *testing.T) {
	t.Parallel()
	var o broker.Options
	o.SetHoldTime(time.Hour)
	b := open(t, o)
	pushed := make(chan remoting.Ticket, 1)
	shopProducer(t, b, func(r *remoting.Request) { pushed <- r.Ticket() })
	c := connect(t, b)
	request := brokertest.Send("Orders", 0, "", "i", properties("REPLY_TO_CLIENT", "ann"))
	reply, err := c.conn.Start(withCode(remoting.SendReplyMessageV2, request))
	must(t, err)
	push := waitfor.Receive(t, "the reply at the producer", pushed)

	go b.Close() // the cleanup gets the same result
	c.awaitCode("a refusal", remoting.ServiceNotAvailable, func() *remoting.Command { return c.send("Orders", 1, "x") })
	must(t, push.Answer(&remoting.Command{}))
	answer, err := reply.Wait(t.Context())
	must(t, err)
	wantCode(t, answer, remoting.Success)
}

// startPop starts a pop that waits for messages, and returns a function that waits for its answer.
func (c client) startPop() func() *remoting.Command {
	call, err := c.conn.Start(popCommand(remoting.PopMessage, "pollTime", time.Minute.Milliseconds()))
	must(c.t, err)
	return func() (answer *remoting.Command) {
		waitfor.Call(c.t, "the answer to the pop", func(ctx context.Context) (err error) {
			answer, err = call.Wait(ctx)
			return err
		})
		return answer
	}
}

func TestFormerMasterForwardsTheRequestsOfPoppingConsumers(t *testing.T) {
	t.Parallel()
	former, master := promotedPair(t, func(o broker.Options) broker.Options { return o })
	c, direct := connect(t, former), connect(t, master)
	c.sendNumbers(0, 3)
	if got := bodies(t, c.popAsk(remoting.PeekMessage).Body); fmt.Sprint(got) != "[0 1 2]" {
		t.Errorf("peeked %v", got)
	}
	c.popWant(remoting.Success, remoting.Notification)
	popped := c.popAsk(remoting.PopMessage)
	got, handles := receipts(t, popped)
	if fmt.Sprint(got) != "[0 1 2]" {
		t.Fatalf("popped %v: %+v", got, popped)
	}

	waiting := c.startPop() // the following requests pass it
	direct.awaitPolls(1)
	c.ack(handles[0])
	const second = `{"acks":[{"c":"G","t":"Orders","q":0,"so":1,"rq":%d,"b":"AQ=="}]}`
	c.succeeds(c.ask(remoting.BatchAckMessage, fmt.Sprintf(second, field(t, popped, "reviveQid"))))
	direct.awaitCommitted("G", 2)
	c.popWant(remoting.Success, remoting.ChangeInvisibleTime, append(handles[2], "invisibleTime", 0)...)
	if got, _ := receipts(t, waiting()); fmt.Sprint(got) != "[2+]" {
		t.Errorf("the waiting pop gets %v", got)
	}
}

func TestForwardedPopsNeedPermissions(t *testing.T) {
	t.Parallel()
	former, master := promotedPair(t, func(o broker.Options) broker.Options { return secured(t, o) })
	wantCode(t, login(t, former, "root", "secret").send("Orders", 0, "x"), remoting.Success)
	addUser(t, master, "other", "Allow Sub Group:G")
	addUser(t, master, "worker", "Allow Sub Group:G", "Allow Sub Topic:Orders")
	worker, other := login(t, former, "worker", "secret"), login(t, former, "other", "secret")
	worker.awaitCode("the permissions at the slave", remoting.Success, func() *remoting.Command {
		return worker.popAsk(remoting.PeekMessage)
	})
	other.popWant(remoting.NoPermission, remoting.PopMessage)
	handle := worker.pop("x")[0]
	other.popWant(remoting.NoPermission, remoting.AckMessage, handle...)
	login(t, former, "worker", "wrong").popWant(remoting.NoPermission, remoting.AckMessage, handle...)
	worker.ack(handle)
	login(t, master, "root", "secret").awaitCommitted("G", 1)
}
