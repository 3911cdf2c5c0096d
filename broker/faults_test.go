package broker_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
)

// commit commits the progress of a group.
func (c client) commit(group, topic string, queue int, offset int64) {
	c.t.Helper()
	if a := c.do(brokertest.Commit(group, topic, queue, offset)); a.Code != remoting.Success {
		c.t.Errorf("commit of %d: %+v", offset, a)
	}
}

// committed returns the progress of a group, or -1 if it has none.
func (c client) committed(group, topic string, queue int) int64 {
	c.t.Helper()
	a := c.do(brokertest.Committed(group, topic, queue, "setZeroIfNotFound", false))
	if a.Code == remoting.SystemBusy { // the master takes seconds to start
		return c.committed(group, topic, queue)
	}
	if a.Code != remoting.Success {
		return -1
	}
	return field(c.t, a, "offset")
}

// consumer sends a heartbeat of a consumer.
func (c client) consumer(group, topic string) { c.subscribe(group, topic, "*", 1) }

// subscribe does the same, with a filter by tags.
func (c client) subscribe(group, topic, tags string, version int) {
	c.t.Helper()
	body := fmt.Sprintf(`{"clientID":"me","consumerDataSet":[{"consumeFromWhere":"CONSUME_FROM_LAST_OFFSET","consumeType":"CONSUME_PASSIVELY","groupName":%q,`+
		`"messageModel":"CLUSTERING","subscriptionDataSet":[{"expressionType":"TAG","subString":%q,"subVersion":%d,"topic":%q}]}],"producerDataSet":[]}`, group, tags, version, topic)
	wantCode(c.t, c.ask(remoting.HeartBeat, body), remoting.Success)
}

// Close returns while clients send, pull, and wait in long polls.
func TestCloseUnderLoad(t *testing.T) {
	b := begin(t, broker.Options{})
	first := connect(t, b)
	first.send("Orders", 0, strings.Repeat("x", 10000))
	must(t, b.Store().Dispatch(context.Background()))
	var group sync.WaitGroup
	run := func(cmd func() *remoting.Command) {
		c := connect(t, b)
		for range 4 {
			group.Go(func() {
				for {
					if _, err := c.conn.Call(context.Background(), cmd()); err != nil {
						return // the broker was closed
					}
				}
			})
		}
	}
	for _, offset := range []int64{0, 1} { // with an immediate answer, and a long poll
		run(func() *remoting.Command {
			return brokertest.LongPoll("billing", "Orders", 0, offset, 20*time.Second)
		})
	}
	run(func() *remoting.Command {
		return brokertest.Send("Orders", 0, "")
	})
	run(func() *remoting.Command { return command(remoting.GetTopicStatsInfo, "topic", "Orders") })
	held := connect(t, b)
	group.Go(func() {
		_, _ = held.conn.Call(context.Background(), brokertest.LongPoll("billing", "Empty", 0, 0, 20*time.Second))
	})
	first.send("Empty", 1, "x")
	must(t, b.Close())
	group.Wait()
}

// After a restart, a broker has its topics, groups and progress. They are stored in RocketMQ's files.
func TestRestart(t *testing.T) {
	dir := t.TempDir()
	b := begin(t, broker.Options{Dir: dir, DelayLevels: []time.Duration{time.Millisecond}})
	c := connect(t, b)
	c.consumer("billing", "Orders")
	c.send("Orders", 0, "one")
	c.send("Orders", 0, "later", "DELAY", "1")
	c.do(brokertest.CreateTopic("Made", 3, "defaultTopic", "TBW102", "writeQueueNums", 2, "order", true))
	c.ask(remoting.UpdateAndCreateGroup, `{"groupName":"slow","whichBrokerWhenConsumeSlowly":7,"retryMaxTimes":3,"unheardOf":{"a":1}}`)
	c.commit("billing", "Orders", 0, 1)
	must(t, b.Store().Dispatch(context.Background())) // creates the queue
	if a := c.pull("billing", "Orders", 0, 1, 20000); fmt.Sprint(bodies(t, a.Body)) != "[later]" {
		t.Errorf("%+v", a)
	}
	must(t, b.Close())

	topics, _, err := tables.LoadTopics(filepath.Join(dir, "config", "topics.json"))
	must(t, err)
	if made := topics.Table["Made"]; made.ReadQueues != 3 || made.WriteQueues != 2 || !made.Order || topics.Table["%RETRY%billing"].ReadQueues != 1 {
		t.Errorf("%+v", topics.Table)
	}
	text, err := os.ReadFile(filepath.Join(dir, "config", "consumerOffset.json"))
	must(t, err)
	if !strings.Contains(string(text), `"Orders@billing":{0:1`) {
		t.Errorf("not in RocketMQ's format: %s", text)
	}
	delays, _, err := tables.LoadDelayOffsets(filepath.Join(dir, "config", "delayOffset.json"))
	must(t, err)
	if delays.Table[1] != 1 {
		t.Errorf("delayOffset.json: %v", delays.Table)
	}

	b = open(t, broker.Options{Dir: dir, DelayLevels: []time.Duration{time.Millisecond}})
	b.Scheduler().Wake()
	c = connect(t, b)
	if at := c.committed("billing", "Orders", 0); at != 1 {
		t.Errorf("the group continues at %d", at)
	}
	if a := c.ask(remoting.GetAllGroupConfig, ""); !strings.Contains(string(a.Body), `"unheardOf"`) || !strings.Contains(string(a.Body), `"whichBrokerWhenConsumeSlowly":7`) {
		t.Errorf("%s", a.Body)
	}
	if _, end, err := b.Store().QueueBounds(context.Background(), "Orders", 0); err != nil || end != 2 {
		t.Errorf("the delayed message was delivered again: %d messages, %v", end, err)
	}
}

// A client that leaves one group stays a member of its other groups.
func TestClientLeavesOneGroup(t *testing.T) {
	b := open(t, broker.Options{})
	c := connect(t, b)
	c.consumer("billing", "Orders")
	c.consumer("audit", "Orders")
	c.ask(remoting.UnregisterClient, "", "clientID", "me", "consumerGroup", "billing")
	if a := c.ask(remoting.GetConsumerListByGroup, "", "consumerGroup", "billing"); a.Code == remoting.Success {
		t.Errorf("%s", a.Body)
	}
	if a := c.ask(remoting.GetConsumerListByGroup, "", "consumerGroup", "audit"); string(a.Body) != `{"consumerIdList":["me"]}` {
		t.Errorf("%+v", a)
	}
}

// A topic that was deleted and created again has no old messages and no old progress.
func TestRecreatedTopicStartsEmpty(t *testing.T) {
	b := open(t, broker.Options{})
	c := connect(t, b)
	c.consumer("billing", "Orders")
	for range 20 {
		c.send("Orders", 0, "old")
	}
	must(t, b.Store().Dispatch(context.Background()))
	c.commit("billing", "Orders", 0, 20)
	c.succeeds(c.ask(remoting.DeleteTopicInBroker, "", "topic", "Orders"))
	if a := c.do(brokertest.Commit("billing", "Orders", 0, 20)); a.Code != remoting.TopicNotExist {
		t.Errorf("progress in a deleted topic: %+v", a)
	}
	for i := range 3 {
		if at := field(t, c.send("Orders", 0, "new"), "queueOffset"); at != int64(i) {
			t.Errorf("message %d of the new topic is at %d", i, at)
		}
	}
	must(t, b.Store().Dispatch(context.Background()))
	if at := c.committed("billing", "Orders", 0); at != -1 {
		t.Errorf("the group has progress %d in the new topic", at)
	}
	if got := bodies(t, c.pull("billing", "Orders", 0, 0, 0).Body); fmt.Sprint(got) != "[new new new]" {
		t.Error(got)
	}
}
