package broker_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// Requests are rejected that would use much memory, or store names that the broker or RocketMQ cannot read again.
func TestHarmfulRequestsAreRejected(t *testing.T) {
	dir := t.TempDir()
	b := begin(t, broker.Options{Dir: dir})
	c := connect(t, b)
	c.send("Orders", 0, "x")
	c.consumer("billing", "Orders")
	topic := func(name string, queues any, more ...any) []any {
		return append([]any{"topic", name, "defaultTopic", "TBW102", "readQueueNums", queues, "writeQueueNums", queues, "perm", 6}, more...)
	}
	pull := func(group, subscription string) []any {
		return []any{"consumerGroup", group, "topic", "Orders", "queueId", 0, "queueOffset", 0, "maxMsgNums", 32,
			"sysFlag", 2 | 4, "subscription", subscription}
	}
	for _, row := range []struct {
		name   string
		code   int32
		body   string
		fields []any
		answer int32
	}{
		{"a topic with two billion queues", remoting.UpdateAndCreateTopic, "", topic("Many", 1<<31-1), remoting.InvalidParameter},
		{"a path as the name of a topic", remoting.UpdateAndCreateTopic, "", topic("../Orders", 1), remoting.InvalidParameter},
		{"a change of the topic of delayed messages", remoting.UpdateAndCreateTopic, "", topic("SCHEDULE_TOPIC_XXXX", 1), remoting.InvalidParameter},
		{"its deletion", remoting.DeleteTopicInBroker, "", []any{"topic", "SCHEDULE_TOPIC_XXXX"}, remoting.InvalidParameter},
		{"the deletion of a long topic", remoting.DeleteTopicInBroker, "", []any{"topic", strings.Repeat("x", 256)}, remoting.InvalidParameter},
		{"the deletion of a long group", remoting.DeleteGroup, "", []any{"groupName", strings.Repeat("x", 256), "cleanOffset", true}, remoting.InvalidParameter},
		{"an unknown filter type", remoting.UpdateAndCreateTopic, "", topic("Own", 1, "topicFilterType", "\xff"), remoting.InvalidParameter},
		{"a group with two billion queues", remoting.UpdateAndCreateGroup, `{"groupName":"many","retryQueueNums":2147483647}`, nil, remoting.InvalidParameter},
		{"a group that fastjson takes for a reference", remoting.UpdateAndCreateGroup, `{"groupName":"$ref"}`, nil, remoting.InvalidParameter},
		{"a pull of such a group", remoting.PullMessage, "", pull("$ref", "*"), remoting.SubscriptionGroupNotExist},
		{"a message that such a group sends back", remoting.ConsumerSendBack, "", []any{"group", "$ref", "offset", 0, "delayLevel", 1}, remoting.SubscriptionGroupNotExist},
		{"a group name that is not UTF-8", remoting.PullMessage, "", pull("\xff", "*"),
			remoting.SubscriptionGroupNotExist},
		{"progress in a missing queue", remoting.UpdateConsumerOffset, "", []any{"topic", "Orders", "consumerGroup", "billing", "queueId", 1<<31 - 1, "commitOffset", 0}, remoting.InvalidParameter},
		{"a reset of a missing group", remoting.ResetOffset, "", []any{"topic", "Orders", "group", "missing", "timestamp", -1}, remoting.SubscriptionGroupNotExist},
		{"a subscription with thousands of tags", remoting.PullMessage, "",
			pull("billing", strings.Repeat("a||", 10000)), remoting.SubscriptionParseFailed},
		{"a heartbeat with a million groups", remoting.HeartBeat, `{"clientID":"me","consumerDataSet":[0` + strings.Repeat(",0", 1<<20) + `]}`, nil, remoting.InvalidParameter},
		{"a long client id", remoting.HeartBeat, `{"clientID":"` + strings.Repeat("x", 1<<20) + `"}`, nil, remoting.InvalidParameter},
	} {
		for form := range remoting.Encoding(2) {
			cmd := command(row.code, row.fields...)
			cmd.Encoding, cmd.Body = form, []byte(row.body)
			if a, err := c.conn.Call(context.Background(), cmd); err != nil || a.Code != row.answer || a.Remark == "" {
				t.Errorf("%s: %+v %v, want code %d", row.name, a, err, row.answer)
			}
		}
	}
	// A heartbeat is accepted without its invalid groups, as in RocketMQ.
	c.ask(remoting.HeartBeat, `{"clientID":"me","consumerDataSet":[{"groupName":"$ref"},{"groupName":"audit"}]}`)
	wantCode(t, c.ask(remoting.GetConsumerListByGroup, "", "consumerGroup", "audit"), remoting.Success)
	must(t, b.Close())
	open(t, broker.Options{Dir: dir})
}

// The tables of topics, groups, progress and clients stop growing at their limit. Known topics and groups continue to
// work.
func TestTablesAreLimited(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	const limit = 16 << 10
	dir := t.TempDir()
	b := begin(t, broker.Options{Dir: dir, MaxTable: limit})
	c, untrusted := connect(t, b), connect(t, b)
	c.send("Orders", 0, "x")
	c.consumer("billing", "Orders")
	c.commit("billing", "Orders", 0, 1)
	c.do(brokertest.CreateTopic("Wide", 500))
	if a := c.do(brokertest.CreateTopic("Wider", 500)); a.Code != remoting.SystemBusy {
		t.Errorf("too many queues: %+v", a)
	}
	for name, ask := range map[string]func(i int) *remoting.Command{
		"topics": func(i int) *remoting.Command { return untrusted.send(fmt.Sprint("Topic", i), 0, "x") },
		"groups": func(i int) *remoting.Command { return untrusted.pull(fmt.Sprint("group", i), "Orders", 0, 0, 0) },
		"progress": func(i int) *remoting.Command {
			return untrusted.do(brokertest.Commit("billing", "Wide", i, 1))
		},
		"clients": func(i int) *remoting.Command {
			return untrusted.ask(remoting.HeartBeat, fmt.Sprintf(`{"clientID":"x","consumerDataSet":[{"groupName":"billing","subscriptionDataSet":[{"topic":"%d"}]}]}`, i))
		},
	} {
		last := &remoting.Command{}
		for i := 0; i < limit && last.Code != remoting.SystemBusy; i++ {
			last = ask(i)
		}
		if last.Code != remoting.SystemBusy || last.Remark == "" {
			t.Errorf("%s: %+v", name, last)
		}
	}
	wantCode(t, c.send("Orders", 0, "x"), remoting.Success)
	c.consumer("billing", "Orders")
	c.commit("billing", "Orders", 0, 2)
	must(t, b.Close())
	topics, _, err := tables.LoadTopics(filepath.Join(dir, "config", "topics.json"))
	must(t, err)
	groups, _, err := tables.LoadGroups(filepath.Join(dir, "config", "subscriptionGroup.json"))
	must(t, err)
	if n, m := len(topics.Encode()), len(groups.Encode()); n > limit || m > limit {
		t.Errorf("the tables have %d and %d bytes", n, m)
	}
	open(t, broker.Options{Dir: dir})
}

// Clients cannot set DELAYED_FROM, which marks delayed messages as delivered.
func TestClientsCannotMarkDelayedMessages(t *testing.T) {
	b := open(t, broker.Options{})
	c := connect(t, b)
	v := c.view(c.send("Orders", 0, "x", "DELAYED_FROM", "0", "TAGS", "t"))
	if v.Property("DELAYED_FROM") != nil || string(v.Property("TAGS")) != "t" {
		t.Errorf("%s", v.Properties())
	}
}

// A pull of two billion messages, none of which matches, examines a limited number of them.
func TestPullExaminesLimitedMessages(t *testing.T) {
	b := open(t, broker.Options{Store: warmlog.Options{QueueFileSize: 20 * 2000}}) // one file
	c := connect(t, b)
	for range 1100 {
		c.send("Orders", 0, "x", "TAGS", "open")
	}
	must(t, b.Store().Dispatch(context.Background()))
	a := c.do(brokertest.Pull("billing", "Orders", 0, 0, "maxMsgNums", 1<<31-1, "subscription", "paid"))
	if next := field(t, a, "nextBeginOffset"); a.Code != remoting.PullRetryImmediately || next < 100 || next > 1024 {
		t.Errorf("%+v", a)
	}
}

// The number of queue locks is limited. Existing locks can be renewed at the limit.
func TestQueueLocksAreLimited(t *testing.T) {
	b := open(t, broker.Options{MaxTable: 64 << 10})
	c := connect(t, b)
	lock := func(code int32, client string, from, to int) int {
		var set []string
		for i := from; i < to; i++ {
			set = append(set, `{"brokerName":"broker-a","topic":"Wide","queueId":`+strconv.Itoa(i)+`}`)
		}
		a := c.ask(code, `{"clientId":"`+client+`","consumerGroup":"billing","mqSet":[`+strings.Join(set, ",")+`]}`)
		return strings.Count(string(a.Body), "queueId")
	}
	if n := lock(remoting.LockBatch, "me", 9990, 10000); n != 10 {
		t.Errorf("%d of 10 queues are locked", n)
	}
	if n := lock(remoting.LockBatch, "untrusted", 0, 10000); n < 100 || n > 1000 {
		t.Errorf("another client has locked %d queues", n)
	}
	if n := lock(remoting.LockBatch, "me", 9990, 10000); n != 10 {
		t.Errorf("%d of 10 queues are still locked", n)
	}
	lock(remoting.UnlockBatch, "untrusted", 0, 10000)
	if n := lock(remoting.LockBatch, "other", 0, 10); n != 10 {
		t.Errorf("%d of 10 queues are locked after others were unlocked", n)
	}
}

// If a connection changes its client id, the old client is removed.
func TestOneClientPerConnection(t *testing.T) {
	b := open(t, broker.Options{})
	c := connect(t, b)
	for i := range 10 {
		c.ask(remoting.HeartBeat, fmt.Sprintf(`{"clientID":"%d","consumerDataSet":[{"groupName":"billing"}]}`, i))
	}
	if a := c.ask(remoting.GetConsumerListByGroup, "", "consumerGroup", "billing"); string(a.Body) != `{"consumerIdList":["9"]}` {
		t.Errorf("%s", a.Body)
	}
}

func TestRefusedClientsAreCounted(t *testing.T) {
	b := open(t, broker.Options{Remoting: remoting.Options{MaxConns: 2}})
	c := connect(t, b)
	figure := func(name string) int64 {
		n, err := brokertest.Figure(c.ask(remoting.GetBrokerRuntimeInfo, ""), name)
		must(t, err)
		return n
	}
	sendText := func(text string) {
		conn, err := net.Dial("tcp", b.Address())
		must(t, err)
		defer conn.Close()
		_, _ = io.WriteString(conn, text) // fails if the broker closes the connection first
		_, _ = io.Copy(io.Discard, conn)  // returns when the broker has closed it
	}
	sendText("GET / HTTP/1.1\r\n\r\n")
	waitfor.Equal(t, "broken connections", 1, func() int64 { return figure("connectionsBroken") })
	waitfor.Equal(t, "open connections", 1, func() int64 { return figure("connections") })
	connect(t, b).ask(remoting.GetMinOffset, "", "topic", "T", "queueId", 0)
	sendText("")
	if n := figure("connectionsRefused"); n != 1 {
		t.Errorf("%d connections were refused", n)
	}
}

// The broker is closed while clients send random requests. Its files are valid afterwards.
func TestCloseDuringRandomRequests(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for seed := range uint64(2) {
		b := begin(t, broker.Options{Dir: dir})
		connect(t, b).send("Others", 0, "x")
		var clients sync.WaitGroup
		var sent atomic.Int64
		for id := range uint64(4) {
			clients.Go(func() {
				dice := rand.New(rand.NewPCG(seed, id))
				for { // some requests end the connection
					conn, err := remoting.Dial(context.Background(), b.Address(), remoting.Options{})
					if err != nil {
						return
					}
					for !errors.Is(conn.SendOneWay(randomRequest(dice)), remoting.ErrClosed) {
						sent.Add(1)
					}
				}
			})
		}
		waitfor.AtLeast(t, "sent requests", 500, sent.Load)
		must(t, b.Close())
		clients.Wait()
		checkStore(t, dir)
	}
	checkTables(t, connect(t, open(t, broker.Options{Dir: dir})))
}

// randomRequest returns a request in which a tenth of the fields have unusual values.
func randomRequest(dice *rand.Rand) *remoting.Command {
	request := requests[dice.IntN(len(requests))]
	cmd := &remoting.Command{Code: request.code, Body: []byte(request.body)}
	fields := strings.FieldsFunc(request.fields, func(c rune) bool { return c == ' ' }) // handles have tabs
	for i := 0; i < len(fields); i += 2 {
		if dice.IntN(10) == 0 {
			fields[i+1] = unusualValues[dice.IntN(len(unusualValues))]
		}
		cmd.Fields.Set(fields[i], fields[i+1])
	}
	return cmd
}
