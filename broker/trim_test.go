package broker_test

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/node/purge"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

const everything = `"allQueues":true,"all":true`

func (c client) askTrim(topic, selection string) *remoting.Command {
	c.t.Helper()
	return c.ask(purge.RequestCode, fmt.Sprintf(`{"topic":%q,%s}`, topic, selection))
}

// trim returns the result of a trim that must succeed in each queue.
func (c client) trim(topic, selection string) (r purge.Result) {
	c.t.Helper()
	a := c.askTrim(topic, selection)
	c.succeeds(a)
	must(c.t, json.Unmarshal(a.Body, &r))
	if r.Failure != "" {
		c.t.Fatalf("%+v", r)
	}
	return r
}

func TestOnlySuperUsersTrim(t *testing.T) {
	b := open(t, secured(t, broker.Options{}))
	admin, user := login(t, b, "root", "secret"), addUser(t, b, "shop", "Allow All *")
	admin.succeeds(admin.send("Orders", 0, "a"))
	wantCode(t, user.askTrim("Orders", everything), remoting.NoPermission)
	wantCode(t, user.askTrim("Orders", everything+`,"dryRun":true`), remoting.NoPermission)
	wantStored(t, b, "Orders", "a")
	admin.trim("Orders", everything)
	wantStored(t, b, "Orders")
}

func TestWhichTopicsAndQueuesAreTrimmed(t *testing.T) {
	b := open(t, broker.Options{})
	c := connect(t, b)
	c.consumer("billing", "Orders")
	for _, topic := range []string{"%RETRY%billing", "%DLQ%billing"} {
		c.succeeds(c.setQueues(topic, 1), c.send(topic, 0, "a"))
		if r := c.trim(topic, everything); r.Trimmed() != 1 {
			t.Errorf("%s: %+v", topic, r)
		}
	}
	c.succeeds(c.send("Orders", 0, "later", "DELAY", "18"), c.setQueues("Unused", 4))
	for _, topic := range []string{warmlog.JournalTopic, "SCHEDULE_TOPIC_XXXX", "RMQ_SYS_TRANS_HALF_TOPIC", "TBW102"} {
		wantCode(t, c.askTrim(topic, everything), remoting.InvalidParameter)
	}
	c.trim("Unused", everything)
	c.trim("Unused", `"queue":3,"all":true`)
	wantCode(t, c.askTrim("Unused", `"queue":4,"all":true`), remoting.InvalidParameter)
	wantCode(t, c.askTrim("Unused", `"queue":3,"below":1`), remoting.InvalidParameter)
	wantCode(t, c.askTrim("Missing", everything), remoting.TopicNotExist)
	c.succeeds(c.send("Deleted", 0, "a"), c.ask(remoting.DeleteTopicInBroker, "", "topic", "Deleted"))
	wantCode(t, c.askTrim("Deleted", everything), remoting.TopicNotExist)
}

func TestConsumersContinueAfterATrim(t *testing.T) {
	c := connect(t, open(t, broker.Options{}))
	c.sendNumbers(0, 5)
	c.consumer("billing", "Orders")
	c.commit("billing", "Orders", 0, 1)
	c.consumer("deleted", "Orders")
	c.commit("deleted", "Orders", 0, 0)
	c.succeeds(c.ask(remoting.DeleteGroup, "", "groupName", "deleted"))
	popped := c.pop("0 1 2", "maxMsgNums", 3)
	c.ack(popped[:2]...)

	planned := c.trim("Orders", everything+`,"dryRun":true`)
	if got := fmt.Sprint(planned.Queues); got != "[{0 5 5 5 [{G 3} {billing 4}]}]" {
		t.Errorf("the dry run has %s", got)
	}
	c.trim("Orders", everything)
	c.sendNumbers(5, 6)
	a := c.pull("billing", "Orders", 0, 1, 0)
	wantCode(t, a, remoting.PullOffsetMoved)
	if field(t, a, "nextBeginOffset") != 5 || field(t, a, "lostMessages") != 4 {
		t.Errorf("the pull gets %v", a.Fields)
	}
	c.awaitMessage("billing", 5)
	c.ack(popped[2]) // the consumer was still busy with it
	c.ack(c.pop("5")...)
	c.awaitCommitted("G", 6)
}

// lagsOf returns the lag of billing in Orders, as the metrics and as mqadmin show it.
func lagsOf(t *testing.T, b *broker.Broker, c client) string {
	t.Helper()
	lags, err := b.Lags(t.Context())
	must(t, err)
	var inMetrics, inTool int64
	for _, lag := range lags {
		if lag.Group == "billing" {
			inMetrics += lag.Messages()
		}
	}
	stats := c.ask(remoting.GetConsumeStats, "", "consumerGroup", "billing", "topic", "Orders").Body
	for _, m := range regexp.MustCompile(`"brokerOffset":(\d+),"consumerOffset":(\d+)`).FindAllSubmatch(stats, -1) {
		var end, offset int64
		_, err := fmt.Sscan(string(m[1])+" "+string(m[2]), &end, &offset)
		must(t, err)
		inTool += end - offset
	}
	return fmt.Sprint(inMetrics, inTool)
}

func TestLagsOmitTrimmedMessages(t *testing.T) {
	t.Parallel()
	m := newMembers(t, func(o *broker.Options) { o.Store.Retention.Interval = 10 * time.Millisecond })
	clients := []client{m.start(0, 0), m.start(1, 1)}
	follows(t, m.running[1], m.running[0])
	at := clients[0]
	for range 10 {
		at.succeeds(at.send("Orders", 0, strings.Repeat("x", 300<<10)))
	}
	at.consumer("billing", "Orders")
	at.commit("billing", "Orders", 0, 1)
	await := func(want string) {
		t.Helper()
		for i, c := range clients {
			waitfor.Equal(t, "the lags", want, func() string { return lagsOf(t, m.running[i], c) })
		}
	}
	await("9 9")
	at.trim("Orders", `"queue":0,"below":2`)
	await("8 8")
	at.trim("Orders", `"queue":0,"below":9`) // the end of a segment, whose deletion also ends the trim point
	for _, b := range m.running[:2] {
		waitfor.Equal(t, "the segments", 1, func() int { return len(b.Store().Segments()) })
	}
	await("1 1")
	if got := at.committed("billing", "Orders", 0); got != 1 {
		t.Errorf("the offset of the group is %d", got)
	}
}

func TestLagsCountTheOlderMessagesOfASlave(t *testing.T) {
	t.Parallel()
	p := newUnevenPair(t, false)
	p.atMaster.consumer("billing", "Orders")
	p.atMaster.commit("billing", "Orders", 0, 1)
	wantProgress := func(want string) {
		t.Helper()
		stats := p.atMaster.ask(remoting.GetConsumeStats, "", "consumerGroup", "billing", "topic", "Orders").Body
		if !strings.Contains(string(stats), want) {
			t.Errorf("%s lacks %s", stats, want)
		}
	}
	wantProgress(`"brokerOffset":6,"consumerOffset":1`)
	p.atMaster.trim("Orders", everything)
	wantProgress(`"brokerOffset":6,"consumerOffset":6`)
}

func TestTrimFreesTheDisksOfMasterAndSlave(t *testing.T) {
	t.Parallel()
	m := newMembers(t, func(o *broker.Options) { o.Store.Retention.Interval = 10 * time.Millisecond })
	at := m.start(0, 0)
	m.start(1, 1)
	follows(t, m.running[1], m.running[0])
	for i := range 12 {
		at.succeeds(at.send("Orders", i%4, strings.Repeat("x", 300<<10)))
	}
	at.trim("Orders", everything)
	for _, b := range m.running[:2] {
		waitfor.Equal(t, "the segments", 1, func() int { return len(b.Store().Segments()) })
	}
}

func TestTrimAndTheOlderMessagesOfASlave(t *testing.T) {
	t.Parallel()
	p := newUnevenPair(t, false)
	if r := p.atMaster.trim("Orders", `"queue":0,"below":5`); r.Trimmed() != 5 || r.Notes != nil {
		t.Errorf("%+v", r)
	}
	firstAtSlave := func() int64 {
		return field(t, p.atSlave.ask(remoting.GetMinOffset, "", "topic", "Orders", "queueId", 0), "offset")
	}
	waitfor.Equal(t, "the first offset at the slave", 5, firstAtSlave)
	if r := p.atMaster.trim("Orders", everything); r.Trimmed() != 1 || r.Notes != nil {
		t.Errorf("%+v", r)
	}
	waitfor.Equal(t, "the first offset at the slave", 6, firstAtSlave)
}
