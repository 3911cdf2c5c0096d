package broker_test

import (
	"bytes"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// stall sends requests on a connection that nothing reads.
func stall(t testing.TB, b *broker.Broker, requests []byte) {
	conn, err := net.Dial("tcp", b.Address())
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	go func() { _, _ = conn.Write(requests) }() // fails if the broker closes the connection
}

// The records are resident, but each answer has a list of them that takes 24 KiB.
func TestUnreadPullsOfSmallRecordsReachTheMemoryLimit(t *testing.T) {
	const pulls = 1000 // they count 10 MiB without their lists
	b := open(t, broker.Options{Remoting: remoting.Options{MaxMemory: 28 << 20}})
	c := connect(t, b)
	c.send("Orders", 0, "x")
	for range 1024 {
		_, err := b.Store().Append(t.Context(), &message.Message{Topic: "Orders", Body: []byte("x")})
		must(t, err)
	}
	must(t, b.Store().Dispatch(t.Context()))
	pull := brokertest.LongPoll("billing", "Orders", 0, 0, 0, "maxMsgNums", 1024)
	stall(t, b, bytes.Repeat(remoting.Append(nil, pull), pulls))
	waitfor.True(t, "the end of the connection", func() bool {
		return strings.Contains(c.runtimeInfo(), `"connectionsFull":"1"`)
	})
}

// Each member answers only when the other one has been asked, too.
func TestConsumersAreAskedForTheirStatusAtOnce(t *testing.T) {
	b := open(t, broker.Options{})
	asked := make(chan remoting.Ticket, 2)
	for _, id := range []string{"ann", "bob"} {
		member := shopProducer(t, b, func(r *remoting.Request) {
			if r.Code == remoting.GetConsumerStatusFromClient {
				asked <- r.Ticket()
			}
		})
		member.ask(remoting.HeartBeat, fmt.Sprintf(`{"clientID":%q,"consumerDataSet":[{"groupName":"G"}]}`, id))
	}
	call, err := connect(t, b).conn.Start(command(remoting.GetConsumerStatus, "group", "G", "topic", "Orders"))
	must(t, err)
	for _, ticket := range []remoting.Ticket{waitfor.Receive(t, "a call", asked), waitfor.Receive(t, "a call", asked)} {
		must(t, ticket.Answer(&remoting.Command{}))
	}
	a, err := call.Wait(t.Context())
	must(t, err)
	if !bytes.Contains(a.Body, []byte("ann")) || !bytes.Contains(a.Body, []byte("bob")) {
		t.Errorf("the answer lacks a member: %s", a.Body)
	}
}

func TestForwardedWritesPassAnUnansweredReply(t *testing.T) {
	t.Parallel()
	former, master := promotedPair(t, func(o broker.Options) broker.Options { return o })
	pushed := make(chan remoting.Ticket, 1)
	shopProducer(t, master, func(r *remoting.Request) { pushed <- r.Ticket() })
	c := connect(t, former)
	wantCode(t, c.send("Orders", 0, "before"), remoting.Success)
	reply, err := c.conn.Start(withCode(remoting.SendReplyMessageV2,
		brokertest.Send("DefaultCluster_REPLY_TOPIC", 0, "", "i", properties("REPLY_TO_CLIENT", "ann"))))
	must(t, err)
	ticket := waitfor.Receive(t, "the reply", pushed)
	wantCode(t, c.send("Orders", 0, "after"), remoting.Success)
	must(t, ticket.Answer(&remoting.Command{}))
	a, err := reply.Wait(t.Context())
	must(t, err)
	wantCode(t, a, remoting.Success)
}
