package broker_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/message"
)

// setUp creates or changes a topic, like mqadmin updateTopic.
func (c client) setUp(topic, attributes string) *remoting.Command {
	c.t.Helper()
	return c.do(brokertest.CreateTopic(topic, 4, "defaultTopic", "TBW102", "topicFilterType", "SINGLE_TAG",
		"order", false, "attributes", attributes))
}

// Attributes of a topic are changed one by one, with RocketMQ's checks, and persisted.
func TestAttributes(t *testing.T) {
	dir := t.TempDir()
	b := begin(t, broker.Options{Dir: dir})
	c := connect(t, b)
	for _, row := range []struct {
		topic, changes string
		code           int32
		want           map[string]string // afterwards
	}{
		{"Orders", "-message.type", remoting.SystemError, nil},
		{"Orders", "+unheard.of=1", remoting.SystemError, nil},
		{"Orders", "message.type=FIFO", remoting.SystemError, nil},
		{"Orders", "+queue.type=BatchCQ", remoting.InvalidParameter, nil}, // the store does not support such queues
		{"Orders", "+message.type=FIFO,+queue.type=SimpleCQ", remoting.Success, map[string]string{"message.type": "FIFO", "queue.type": "SimpleCQ"}},
		{"Orders", "", remoting.Success, map[string]string{"message.type": "FIFO", "queue.type": "SimpleCQ"}},
		{"Orders", "+queue.type=SimpleCQ", remoting.SystemError, map[string]string{"message.type": "FIFO", "queue.type": "SimpleCQ"}},
		{"Orders", "+message.type=fifo", remoting.SystemError, map[string]string{"message.type": "FIFO", "queue.type": "SimpleCQ"}},
		{"Orders", "+message.type=DELAY,-message.type", remoting.SystemError, map[string]string{"message.type": "FIFO", "queue.type": "SimpleCQ"}},
		{"Orders", "+reserve.time=-2", remoting.SystemError, map[string]string{"message.type": "FIFO", "queue.type": "SimpleCQ"}},
		{"Orders", "+reserve.time=72,-message.type", remoting.Success, map[string]string{"reserve.time": "72", "queue.type": "SimpleCQ"}},
		{"TBW102", "", remoting.InvalidParameter, map[string]string{}},
	} {
		if a := c.setUp(row.topic, row.changes); a.Code != row.code || a.Code != remoting.Success && a.Remark == "" {
			t.Errorf("%s of %s: %+v", row.changes, row.topic, a)
		}
		a := c.ask(remoting.GetTopicConfig, "", "topic", row.topic)
		var got struct{ Attributes map[string]string }
		if a.Code == remoting.Success {
			must(t, json.Unmarshal(a.Body, &got))
		}
		if !maps.Equal(got.Attributes, row.want) {
			t.Errorf("after %s: %s", row.changes, a.Body)
		}
	}
	must(t, b.Close())
	topics, _, err := tables.LoadTopics(filepath.Join(dir, "config", "topics.json"))
	must(t, err)
	if got := topics.Table["Orders"].Attributes; !maps.Equal(got, map[string]string{"reserve.time": "72", "queue.type": "SimpleCQ"}) {
		t.Errorf("topics.json: %v", got)
	}
}

// Delayed messages of a deleted topic are deleted, too. They are not delivered to a new topic with the same name.
func TestDelayedMessagesOfDeletedTopic(t *testing.T) {
	o := broker.Options{DelayLevels: []time.Duration{time.Hour}}
	hours := hourClock(&o)
	b := open(t, o)
	c := connect(t, b)
	c.send("Orders", 0, "old")
	c.send("Orders", 0, "old and late", "DELAY", "1")
	c.succeeds(c.ask(remoting.DeleteTopicInBroker, "", "topic", "Orders"))
	c.send("Orders", 0, "new and late", "DELAY", "1")
	hours.Add(1)
	b.Scheduler().Wake()
	if got := delivered(t, b, 1, 2); fmt.Sprint(got) != "[new and late]" {
		t.Errorf("%q", got)
	}
	if a := c.ask(remoting.DeleteTopicInBroker, "", "topic", message.ScheduleTopic); a.Code != remoting.InvalidParameter {
		t.Errorf("the topic of delayed messages was deleted: %+v", a)
	}
}

// The retry topic of a group has fewer queues than the group's current settings say. Retried messages are stored in
// existing queues.
func TestRetryTopicWithFewerQueues(t *testing.T) {
	b := open(t, broker.Options{DelayLevels: []time.Duration{time.Millisecond}})
	c := connect(t, b)
	c.consumer("billing", "Orders")
	c.ask(remoting.UpdateAndCreateGroup, `{"groupName":"billing","retryQueueNums":8}`)
	sent := c.send("Orders", 0, "hard")
	const times = 20
	for range times {
		c.do(brokertest.SendBack("billing", offsetOf(t, sent), 1))
	}
	delivered(t, b, 1, times)
	var got []string // several pulls may be necessary: the limits for messages on disk are lower
	for a := c.pull("billing", "%RETRY%billing", 0, 0, 0); a.Code == remoting.Success; a = c.pull("billing", "%RETRY%billing", 0, int64(len(got)), 0) {
		got = append(got, bodies(t, a.Body)...)
	}
	if len(got) != times {
		t.Errorf("%d of %d messages were delivered again", len(got), times)
	}
}

// If a consumer consumes in order, a message that it sends to the retry topic becomes a dead letter. Another delivery
// would be out of order.
func TestOrderedMessagesGoToDeadLetters(t *testing.T) {
	b := open(t, broker.Options{})
	c := connect(t, b)
	c.consumer("billing", "Orders")
	c.ask(remoting.LockBatch, `{"clientId":"me","consumerGroup":"billing","mqSet":[{"brokerName":"broker-a","queueId":0,"topic":"Orders"}]}`)
	c.send("%RETRY%billing", 0, "hard", "DELAY", "3")
	must(t, b.Store().Dispatch(context.Background()))
	if got := bodies(t, c.pull("billing", "%DLQ%billing", 0, 0, 0).Body); fmt.Sprint(got) != "[hard]" {
		t.Error(got)
	}
}

// When the broker confirms a new topic, the name server already has its route.
func TestRoutesOfNewTopics(t *testing.T) {
	address, service := names(t)
	b := open(t, broker.Options{NameServers: []string{address}})
	c := connect(t, b)
	for i := range 20 {
		sent, made := fmt.Sprint("Sent", i), fmt.Sprint("Made", i)
		c.send(sent, 0, "x")
		if at, _ := service.Table.Brokers(sent); len(at) != 1 {
			t.Errorf("%s: %+v", sent, at)
		}
		c.setUp(made, "")
		if at, _ := service.Table.Brokers(made); len(at) != 1 {
			t.Errorf("%s: %+v", made, at)
		}
	}
}
