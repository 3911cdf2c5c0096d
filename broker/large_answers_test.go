package broker_test

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// The answers of each test take more than this limit, and more than the buffers of a socket hold.
const tightMemory = 8 << 20

func withTightMemory(o broker.Options) broker.Options {
	o.Remoting.MaxMemory = tightMemory
	return o
}

// burst sends requests on one connection. It reads the answers only after the broker has queued some, and checks that
// all of them succeed.
func burst(t *testing.T, b *broker.Broker, count int, request func(i int) *remoting.Command) {
	burstUntil(t, b, count, request, func() bool { return b.UsedMemory() > tightMemory/8 })
}

// burstUntil is burst with the condition that ends its pause.
func burstUntil(t *testing.T, b *broker.Broker, count int, request func(i int) *remoting.Command, reads func() bool) {
	var requests []byte
	for i := range count {
		requests = remoting.Append(requests, request(i))
	}
	conn, err := net.Dial("tcp", b.Address())
	must(t, err)
	defer conn.Close()
	go func() { _, _ = conn.Write(requests) }() // after an error the reads fail, too
	waitfor.True(t, "unread answers", func() bool { return reads() || b.ClosedAsFull() > 0 })
	for i := range count {
		if a, err := brokertest.ReadFrame(conn); err != nil || a.Code != remoting.Success {
			t.Errorf("answer %d: code %d, %s, %v", i, a.Code, a.Remark, err)
			return
		}
	}
}

// sendBacklog sends large messages with the key k to Orders/0, and returns the physical offset of the last one.
func (c client) sendBacklog() (offset int64) {
	for range 4 {
		offset = offsetOf(c.t, c.send("Orders", 0, strings.Repeat("x", 400<<10), "KEYS", "k"))
	}
	return offset
}

func popOfGroup(i int) *remoting.Command {
	return popCommand(remoting.PopMessage, "consumerGroup", fmt.Sprint("g", i), "queueId", 0)
}

func TestLargeAnswersKeepTheirConnection(t *testing.T) {
	b := open(t, withTightMemory(broker.Options{}))
	c := connect(t, b)
	offset := c.sendBacklog()
	must(t, b.Store().Dispatch(t.Context()))
	same := func(cmd *remoting.Command) func(int) *remoting.Command {
		return func(int) *remoting.Command { return cmd }
	}
	query := command(remoting.QueryMessage,
		"topic", "Orders", "key", "k", "maxNum", 4, "beginTimestamp", 0, "endTimestamp", int64(1)<<60)
	for name, request := range map[string]func(int) *remoting.Command{
		"pops":    popOfGroup,
		"peeks":   same(popCommand(remoting.PeekMessage, "queueId", 0)),
		"views":   same(command(remoting.ViewMessageByID, "offset", offset)),
		"queries": same(query),
	} {
		t.Run(name, func(t *testing.T) { burst(t, b, 40, request) })
	}
}

func TestTablesForManyClientsKeepTheirConnections(t *testing.T) {
	b := open(t, withTightMemory(broker.Options{}))
	group := fmt.Sprintf(`{"groupName":"G","attributes":{"+note":%q}}`, strings.Repeat("x", 900<<10))
	c := connect(t, b)
	c.succeeds(c.ask(remoting.UpdateAndCreateGroup, group))
	var clients sync.WaitGroup
	for range 6 {
		clients.Go(func() {
			burst(t, b, 16, func(int) *remoting.Command { return command(remoting.GetAllGroupConfig) })
		})
	}
	clients.Wait()
}

func TestForwardedPopsKeepTheirConnection(t *testing.T) {
	t.Parallel()
	former, _ := promotedPair(t, func(o broker.Options) broker.Options {
		o.Store.SegmentSize = 4 << 20
		if o.ID == 0 {
			return withTightMemory(o)
		}
		return o
	})
	// The master shrinks answers with several messages. A small one could then block the connection while a large one
	// waits for its room, and burst would wait in vain for more memory to be used.
	wantCode(t, connect(t, former).send("Orders", 0, strings.Repeat("x", 1600<<10)), remoting.Success)
	burst(t, former, 20, func(i int) *remoting.Command {
		// A pop gives up its wait for room 10 s after this time. A busy machine needs longer for the earlier answers.
		pop := popOfGroup(i)
		pop.Fields.Set("pollTime", "60000")
		return pop
	})
}

// A former master keeps each send until the new one has answered.
func TestLargeSendsKeepTheirConnection(t *testing.T) {
	t.Parallel()
	former, _ := promotedPair(t, withTightMemory)
	send := brokertest.Send("Orders", 0, "")
	send.Body = make([]byte, 400<<10)
	burstUntil(t, former, 100, func(int) *remoting.Command { return send }, func() bool { return true })
}

// Otherwise the answers would be errors, until the messages are dead letters.
func TestAnswersShrinkToTheLimitOfAFrame(t *testing.T) {
	c := connect(t, open(t, broker.Options{Remoting: remoting.Options{MaxFrame: 64 << 10}}))
	for i := range 3 {
		c.send("Orders", 0, fmt.Sprint(i, strings.Repeat(" ", 40<<10)), "KEYS", "k")
	}
	c.succeeds(c.popAsk(remoting.PeekMessage))
	for i := range 3 {
		c.pop(fmt.Sprint(i))
	}
	c.succeeds(c.ask(remoting.QueryMessage, "",
		"topic", "Orders", "key", "k", "maxNum", 4, "beginTimestamp", 0, "endTimestamp", int64(1)<<60))
	wantCode(t, c.do(brokertest.SendBatch("Orders", 0, strings.Repeat(batchMember(), 2500))), remoting.MessageIllegal)
}

func TestLongHeadersAreForwarded(t *testing.T) {
	t.Parallel()
	const messages = 8000
	former, _ := promotedPair(t, func(o broker.Options) broker.Options {
		o.Store.SegmentSize = 4 << 20
		return o
	})
	a := connect(t, former).do(brokertest.SendBatch("Orders", 0, strings.Repeat(batchMember(), messages)))
	if ids, _ := a.Fields.Get("msgId"); strings.Count(ids, ",") != messages-1 {
		t.Errorf("code %d: %s", a.Code, a.Remark)
	}

	conn, err := net.Dial("tcp", former.Address())
	must(t, err)
	defer conn.Close()
	sendWith := func(text string) *remoting.Command {
		header := `{"code":310,"extFields":{"b":"Orders","e":"0","f":"0","g":"1","h":"0","x":"` + text + `"}}`
		must(t, binary.Write(conn, binary.BigEndian, []uint32{uint32(4 + len(header)), uint32(len(header))}))
		_, err := io.WriteString(conn, header)
		must(t, err)
		a, err := brokertest.ReadFrame(conn)
		must(t, err)
		return a
	}
	wantCode(t, sendWith(strings.Repeat("\xff", 100<<10)), remoting.SystemError) // each becomes three bytes
	wantCode(t, sendWith(strings.Repeat("<é", 50<<10)), remoting.Success)        // encoding/json has six bytes for <
}
