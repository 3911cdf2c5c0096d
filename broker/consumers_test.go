package broker_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// A restarted master knows the consumers that are connected with its slave before it gets their heartbeats.
func TestConsumersAreKnownAfterRestart(t *testing.T) {
	g, dir := &group{t: t}, t.TempDir()
	master, slave := g.begin(dir, 0), g.begin(t.TempDir(), 1)
	defer func() { must(t, slave.Close()) }()
	connect(t, master).send("Orders", 0, "x", "TAGS", "paid")
	connect(t, slave).consumer("billing", "Orders")
	must(t, master.Close())
	master = g.begin(dir, 0)
	defer func() { must(t, master.Close()) }()
	at := connect(t, master)
	at.awaitCode("the list of consumers", remoting.Success, func() *remoting.Command {
		return at.ask(remoting.GetConsumerListByGroup, "", "consumerGroup", "billing")
	})
	a := at.ask(remoting.PullMessage, "", "consumerGroup", "billing", "topic", "Orders", "queueId", 0, "queueOffset", 0, "maxMsgNums", 32,
		"sysFlag", 0, "commitOffset", 0, "suspendTimeoutMillis", 0, "subVersion", 0)
	if got := bodies(t, a.Body); a.Code != remoting.Success || len(got) != 1 {
		t.Errorf("%v %+v", got, a)
	}
}

// After a restart, a client requests the members of its group before its first heartbeat. A list without the client would
// make it give up its queues, so the answer waits for the heartbeat.
func TestConsumerListIncludesCaller(t *testing.T) {
	dir := t.TempDir()
	b := begin(t, broker.Options{Dir: dir})
	connect(t, b).consumer("billing", "Orders")
	must(t, b.Close())
	c := connect(t, open(t, broker.Options{Dir: dir}))
	answer := make(chan *remoting.Command)
	go func() {
		a, err := c.conn.Call(context.Background(), command(remoting.GetConsumerListByGroup, "consumerGroup", "billing"))
		if err != nil {
			t.Error(err)
		}
		answer <- a
	}()
	time.Sleep(50 * time.Millisecond) // the request arrives first
	c.consumer("billing", "Orders")
	a := waitfor.Receive(t, "the list of consumers", answer)
	if a == nil || string(a.Body) != `{"consumerIdList":["me"]}` {
		t.Errorf("%+v", a)
	}
}

// A new group reads all of a queue that still has its first message near the end of the log, but not the backlog of an old
// one. So it loses nothing if retention deletes that backlog.
func TestStartOffsetOfNewGroup(t *testing.T) {
	var lost []warmlog.Unread
	var o broker.Options
	o.Store.Memory.Bytes = 1 << 20
	o.Store.Retention = warmlog.Retention{MaxBytes: 2 << 20}
	o.Store = storetest.ManualRetention(o.Store)
	o.Store.Events.Expiring = func(e warmlog.Expired) { lost = append(lost, e.Unread...) }
	b := open(t, o)
	c := connect(t, b)
	c.consumer("billing", "Orders")
	begins := func(when, group, topic string, want int32) {
		t.Helper()
		a := c.do(brokertest.Committed(group, topic, 0))
		if a.Code != want || a.Code == remoting.Success && field(t, a, "offset") != 0 {
			t.Errorf("%s: %s gets %+v", when, group, a)
		}
	}
	c.send("Orders", 0, "first")
	ctx := context.Background()
	must(t, b.Store().Dispatch(ctx))
	begins("young", "curious", "Orders", remoting.Success)
	for range 80 {
		c.send("Orders", 0, strings.Repeat(" ", 64<<10))
	}
	begins("old", "billing", "Orders", remoting.QueryNotFound)
	begins("old", "curious", "Orders", remoting.QueryNotFound)
	c.send("Bills", 1, "in the other queue")
	begins("empty", "curious", "Bills", remoting.QueryNotFound)
	c.consumer("early", "Bills") // at the end of the queue it could miss the first message
	begins("empty", "early", "Bills", remoting.Success)

	must(t, b.Store().Dispatch(ctx))
	_, err := b.Store().Retain(ctx)
	must(t, err)
	if low, _, err := b.Store().QueueBounds(ctx, "Orders", 0); err != nil || low == 0 || len(lost) > 0 {
		t.Errorf("the queue begins with %d (%v), lost are %+v", low, err, lost)
	}
}

// The statistics of all groups, as mqadmin requests them.
func TestAllGroups(t *testing.T) {
	b := open(t, broker.Options{})
	c := connect(t, b)
	c.do(brokertest.CreateTopic("Orders", 1))
	c.consumer("billing", "Orders")
	c.send("Orders", 0, "one")
	must(t, b.Store().Dispatch(t.Context()))
	c.commit("billing", "Orders", 0, 0)
	stats := func(all string, left string) string {
		return `{"brokerAddr":"` + b.Address() + `","consumeStatsList":[{"billing":[` + all + `]}],"totalDiff":` + left + `,"totalInflightDiff":0}`
	}
	for _, row := range []struct {
		code   int32
		fields []any
		want   string
	}{
		{remoting.GetBrokerConsumeStats, nil, stats(`{"consumeTps":0,"offsetTable":{{"brokerName":"broker-a","queueId":0,"topic":"Orders"}:`+
			`{"brokerOffset":1,"consumerOffset":0,"lastTimestamp":0,"pullOffset":0}}}`, "1")},
		{remoting.GetBrokerConsumeStats, []any{"isOrder", true}, stats("", "0")},
		{remoting.QueryTopicConsumeByWho, []any{"topic", "Orders"}, `{"groupList":["billing"]}`},
		{remoting.QueryTopicConsumeByWho, []any{"topic", "TBW102"}, `{"groupList":[]}`}, // mqadmin fails with null
	} {
		if a := c.ask(row.code, "", row.fields...); string(a.Body) != row.want {
			t.Errorf("%d %v: %s %s, not %s", row.code, row.fields, a.Remark, a.Body, row.want)
		}
	}
}
