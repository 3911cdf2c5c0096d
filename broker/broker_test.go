package broker_test

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/tempdir"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	tempdir.InMemory()
	goleak.VerifyTestMain(m)
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// open opens a broker on free ports. The test closes it at its end.
func open(t testing.TB, o broker.Options) *broker.Broker {
	t.Helper()
	b := begin(t, o)
	t.Cleanup(func() {
		var err error
		waitfor.Return(t, "Close of the broker", func() { err = b.Close() })
		must(t, err)
	})
	return b
}

// begin opens a broker on free ports. The caller closes it.
func begin(t testing.TB, o broker.Options) *broker.Broker {
	t.Helper()
	if o.Dir == "" {
		o.Dir = t.TempDir()
	}
	// A promoted broker calls the last address of its master, and would depose a broker of another test there.
	o.Name, o.Listen, o.HA = "broker-a", testport.BrokerAddress(t), testport.Address(t)
	o.Store.SegmentSize = cmp.Or(o.Store.SegmentSize, 1<<20)
	o.Store.QueueFileSize = cmp.Or(o.Store.QueueFileSize, 20*1000)
	o.Store.IndexEntries = cmp.Or(o.Store.IndexEntries, 4096) // a check of the default file reads 20 MB of slots
	b, err := broker.Open(context.Background(), o)
	must(t, err)
	return b
}

// client is a connection to a broker.
type client struct {
	t    testing.TB
	conn *remoting.Conn
}

func connect(t testing.TB, b *broker.Broker) client { return connectTo(t, b.Address()) }

func connectTo(t testing.TB, address string) client {
	t.Helper()
	return client{t, brokertest.Dial(t, address)}
}

// ask sends a request. fields alternates between names and values.
func (c client) ask(code int32, body string, fields ...any) *remoting.Command {
	c.t.Helper()
	return c.do(brokertest.Request(code, body, fields...))
}

// do returns the answer to a request, whatever its code is.
func (c client) do(request *remoting.Command) *remoting.Command {
	c.t.Helper()
	return brokertest.Ask(c.t, c.conn, request)
}

func (c client) runtimeInfo() string { return string(c.ask(remoting.GetBrokerRuntimeInfo, "").Body) }

// awaitCode repeats a request until its answer has a code.
func (c client) awaitCode(what string, code int32, request func() *remoting.Command) {
	c.t.Helper()
	waitfor.State(c.t, what, func() (string, bool) {
		a := request()
		return fmt.Sprintf("code %d: %s", a.Code, a.Remark), a.Code == code
	})
}

// awaitMessage waits until a group can pull a message of queue 0 of Orders.
func (c client) awaitMessage(group string, offset int64) {
	c.t.Helper()
	c.awaitCode("a message", remoting.Success, func() *remoting.Command {
		return c.pull(group, "Orders", 0, offset, 0)
	})
}

// awaitTopic waits until the broker has a topic.
func (c client) awaitTopic(topic string) {
	c.t.Helper()
	waitfor.True(c.t, "the topic "+topic, func() bool { return c.topicQueues(topic) > 0 })
}

// awaitCommitted waits until the broker has the progress of a group in queue 0 of Orders.
func (c client) awaitCommitted(group string, offset int64) {
	c.t.Helper()
	waitfor.Equal(c.t, "the progress of "+group, offset, func() int64 { return c.committed(group, "Orders", 0) })
}

func command(code int32, fields ...any) *remoting.Command {
	return brokertest.Request(code, "", fields...)
}

// withCode turns a request into another one that has the same fields.
func withCode(code int32, request *remoting.Command) *remoting.Command {
	request.Code = code
	return request
}

func (c client) send(topic string, queue int, body string, props ...string) *remoting.Command {
	c.t.Helper()
	return c.do(brokertest.Send(topic, queue, body, "g", 1700000000000, "i", properties(props...)))
}

var (
	properties = brokertest.Properties
	field      = brokertest.Number
	offsetOf   = brokertest.OffsetOf
)

// pull pulls messages. wait is the longest time of the long poll, in ms.
func (c client) pull(group, topic string, queue int, offset int64, wait int, fields ...any) *remoting.Command {
	c.t.Helper()
	return c.do(brokertest.LongPoll(group, topic, queue, offset, time.Duration(wait)*time.Millisecond, fields...))
}

// view returns the message that a send has stored.
func (c client) view(sent *remoting.Command) message.View {
	c.t.Helper()
	v, err := message.Decode(c.ask(remoting.ViewMessageByID, "", "offset", offsetOf(c.t, sent)).Body)
	must(c.t, err)
	return v
}

// bodies returns the bodies of the records in an answer.
func bodies(t testing.TB, b []byte) (all []string) {
	t.Helper()
	for _, v := range brokertest.Records(t, b) {
		all = append(all, string(v.Body()))
	}
	return all
}

func TestSendAndPull(t *testing.T) {
	b := open(t, broker.Options{})
	c := connect(t, b)
	for i := range 3 {
		a := c.send("Orders", 1, fmt.Sprint("order ", i), "TAGS", []string{"paid", "open", "paid"}[i])
		if a.Code != remoting.Success || field(t, a, "queueOffset") != int64(i) || field(t, a, "queueId") != 1 {
			t.Fatalf("%+v", a)
		}
		v := c.view(a)
		if string(v.Body()) != fmt.Sprint("order ", i) {
			t.Errorf("message %d: %s", i, v.Body())
		}
		if v.Property("MSG_REGION") == nil { // Java consumers do not trace messages without it
			t.Error("the message has no region")
		}
	}
	must(t, b.Store().Dispatch(context.Background()))
	a := c.pull("billing", "Orders", 1, 0, 0)
	if got := bodies(t, a.Body); a.Code != remoting.Success || fmt.Sprint(got) != "[order 0 order 1 order 2]" || field(t, a, "nextBeginOffset") != 3 || field(t, a, "maxOffset") != 3 {
		t.Errorf("%v %+v", got, a)
	}
	a = c.do(brokertest.Pull("billing", "Orders", 1, 0, "subscription", "open || other"))
	if got := bodies(t, a.Body); fmt.Sprint(got) != "[order 1]" {
		t.Errorf("by tag: %v %+v", got, a)
	}
	for _, row := range []struct {
		a    *remoting.Command
		code int32
	}{
		{c.pull("billing", "Orders", 1, 3, 0), remoting.PullNotFound},
		{c.pull("billing", "Orders", 1, 9, 0), remoting.PullOffsetMoved},
		{c.pull("billing", "RMQ_SYS_TRACE_TOPIC", 0, 0, 0), remoting.PullNotFound}, // every broker has this topic
		{c.pull("billing", "Orders", 99, 0, 0), remoting.InvalidParameter},
		{c.pull("billing", "Nothing", 0, 0, 0), remoting.TopicNotExist},
		{c.send("no name!", 0, "x"), remoting.InvalidParameter},
		{c.send("Orders", 99, "x"), remoting.InvalidParameter},
		{c.send("rmq_sys_WARMLOG_JOURNAL", 0, "x"), remoting.NoPermission},
		{c.send(message.ScheduleTopic, 0, "x"), remoting.NoPermission},
		{c.send("Orders", 0, "x", "TRAN_MSG", "true", "DELAY", "1"), remoting.MessageIllegal},
		{c.ask(424242, ""), remoting.NotSupported},
		{c.ask(remoting.PullMessage, ""), remoting.InvalidParameter},
		{c.ask(remoting.SendMessage, ""), remoting.InvalidParameter},
		{c.ask(remoting.HeartBeat, "{"), remoting.InvalidParameter},
	} {
		if row.a.Code != row.code || row.a.Code != remoting.PullNotFound && row.a.Code != remoting.PullOffsetMoved && row.a.Remark == "" {
			t.Errorf("%+v, want code %d", row.a, row.code)
		}
	}
}

// A pull at the end of a queue is answered when a message arrives that matches its filter.
func TestLongPoll(t *testing.T) {
	b := open(t, broker.Options{})
	c := connect(t, b)
	c.send("Orders", 0, "first")
	must(t, b.Store().Dispatch(context.Background()))
	answers := make(chan *remoting.Command)
	go func() {
		var a *remoting.Command
		// If the first read finds only other messages, the broker answers at once, and the client pulls again.
		for offset := "1"; a == nil || a.Code == remoting.PullRetryImmediately; offset, _ = a.Fields.Get("nextBeginOffset") {
			cmd := brokertest.LongPoll("billing", "Orders", 0, 0, 20*time.Second,
				"queueOffset", offset, "subscription", "paid")
			if a, _ = c.conn.Call(context.Background(), cmd); a == nil { // reported below
				break
			}
		}
		answers <- a
	}()
	i := 0
	waitfor.Spin(t, "the answer to the long poll", func() (sent int, answered bool) {
		select {
		case a := <-answers:
			if a == nil || a.Code != remoting.Success || i == 0 || !strings.HasPrefix(bodies(t, a.Body)[0], "paid") {
				t.Errorf("%+v", a)
			}
			return i, true
		default:
			tag := "open"
			if i > 20 {
				tag = "paid"
			}
			c.send("Orders", 0, fmt.Sprint(tag, i), "TAGS", tag)
			i++
			return i, false
		}
	})
}

// A consumer of thousands of topics has a long poll for each queue. Its other requests on the same connection are
// answered.
func TestManyLongPolls(t *testing.T) {
	const pulls = 12_000
	b := open(t, broker.Options{})
	c := connect(t, b)
	c.send("Orders", 0, "first")
	must(t, b.Store().Dispatch(context.Background()))
	var calls sync.WaitGroup
	for range pulls {
		calls.Go(func() {
			for err := error(nil); err == nil; { // a poll can time out before the last one has begun
				poll := brokertest.LongPoll("billing", "Orders", 0, 1, 20*time.Second)
				_, err = c.conn.Call(context.Background(), poll)
			}
		})
	}
	waitfor.Text(t, "all long polls", fmt.Sprintf(`"heldPulls":"%d"`, pulls), c.runtimeInfo)
	must(t, c.conn.Close())
	calls.Wait()
}

// A long poll ends when the subscription of the group changes, or its progress is reset. It skips no message of the new
// subscription.
func TestLongPollEndsAfterChanges(t *testing.T) {
	b := open(t, broker.Options{})
	c := connect(t, b)
	c.subscribe("billing", "Orders", "open", 1)
	c.send("Orders", 0, "first", "TAGS", "paid")
	must(t, b.Store().Dispatch(context.Background()))
	during := func(offset, version int, change func()) *remoting.Command { // change happens during a long poll
		t.Helper()
		answer := make(chan *remoting.Command)
		go func() {
			a, _ := c.conn.Call(context.Background(), command(remoting.PullMessage, "consumerGroup", "billing", "topic", "Orders", "queueId", 0, "queueOffset", offset,
				"maxMsgNums", 32, "sysFlag", 2, "commitOffset", 0, "suspendTimeoutMillis", 20000, "subVersion", version))
			answer <- a
		}()
		waitfor.Text(t, "the long poll", `"heldPulls":"1"`, c.runtimeInfo)
		change()
		return waitfor.Receive(t, "the answer", answer)
	}
	a := during(1, 1, func() {
		c.send("Orders", 0, "second", "TAGS", "paid")
		must(t, b.Store().Dispatch(context.Background()))
		c.subscribe("billing", "Orders", "paid", 2)
	})
	if a.Code != remoting.PullRetryImmediately || field(t, a, "nextBeginOffset") != 1 {
		t.Errorf("after a change of the subscription: %+v", a)
	}
	c.send("Orders", 0, "third", "TAGS", "open")
	must(t, b.Store().Dispatch(context.Background()))
	a = c.ask(remoting.PullMessage, "", "consumerGroup", "billing", "topic", "Orders", "queueId", 0, "queueOffset", 2, "maxMsgNums", 32,
		"sysFlag", 0, "commitOffset", 0, "suspendTimeoutMillis", 0, "subVersion", 3)
	if fmt.Sprint(bodies(t, a.Body)) != "[third]" {
		t.Errorf("with a newer subscription than in the last heartbeat: %+v", a)
	}
	a = during(3, 2, func() { must(t, b.ResetOffset("Orders", "billing", 0, 1)) })
	if a.Code != remoting.PullOffsetMoved || field(t, a, "nextBeginOffset") != 1 {
		t.Errorf("after a reset: %+v", a)
	}
}

func TestBatch(t *testing.T) {
	b := open(t, broker.Options{})
	c := connect(t, b)
	var body string
	for i := range 4 {
		body += brokertest.BatchMember(fmt.Sprint("member ", i), i, "TAGS", "t", "UNIQ_KEY", fmt.Sprint("key", i))
	}
	a := c.do(brokertest.SendBatch("Batches", 0, body, "m", true))
	if id, _ := a.Fields.Get("msgId"); a.Code != remoting.Success || strings.Count(id, ",") != 3 {
		t.Errorf("%+v", a)
	}
	for n := range len(body) {
		a := c.do(brokertest.SendBatch("Batches", 0, body[:n], "m", true))
		if a.Code == remoting.Success && n%len(body) != 0 && n%(len(body)/4) != 0 {
			t.Errorf("the first %d bytes of a batch: %+v", n, a)
		}
	}
	must(t, b.Store().Dispatch(context.Background()))
	if got := bodies(t, c.pull("g", "Batches", 0, 0, 0).Body); fmt.Sprint(got[:4]) != "[member 0 member 1 member 2 member 3]" {
		t.Error(got)
	}
}

// A message that a consumer sends back is delivered again after a delay, here a second. After too many retries, or with
// the level -1, it is stored in the topic of the dead letters.
func TestRetriedMessagesAreDelayed(t *testing.T) {
	t.Parallel() // mostly waits
	b := open(t, broker.Options{})
	c := connect(t, b)
	sent := c.send("Orders", 0, "hard")
	id, offset := brokertest.Field(sent, "msgId"), offsetOf(t, sent)
	c.succeeds(c.do(brokertest.SendBack("billing", offset, 1)))
	c.succeeds(c.do(brokertest.SendBack("billing", offset, -1)))
	if a := c.do(brokertest.SendBack("billing", offset, -1, "originMsgId", "another")); a.Code != remoting.SystemError {
		t.Errorf("wrong id of the message: %+v", a)
	}
	must(t, b.Store().Dispatch(context.Background()))
	if got := bodies(t, c.pull("billing", "%DLQ%billing", 0, 0, 0).Body); fmt.Sprint(got) != "[hard]" {
		t.Error("dead letters:", got)
	}
	a := c.pull("billing", "%RETRY%billing", 0, 0, 20000)
	if got := bodies(t, a.Body); fmt.Sprint(got) != "[hard]" {
		t.Errorf("%+v", a)
	}
	v, err := message.Decode(a.Body)
	must(t, err)
	if v.ReconsumeTimes() != 1 || string(v.Property("RETRY_TOPIC")) != "Orders" || string(v.Property("ORIGIN_MESSAGE_ID")) != id || len(v.Property("DELAY")) > 0 {
		t.Errorf("%s, ReconsumeTimes %d", v.Properties(), v.ReconsumeTimes())
	}
}
