package interop

import (
	"fmt"
	"strings"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
)

// aMessage returns the fields of SEND_MESSAGE_V2, which have short names.
func aMessage(topic string, queue int, properties ...string) []any {
	return []any{"a", "producers", "b", topic, "c", "TBW102", "d", "4", "e", queue, "f", 0, "g", 1700000000000, "h", 0,
		"i", brokertest.Properties(properties...), "j", "0", "k", "false", "m", "false"}
}

// longNames maps the short names to those of SEND_MESSAGE.
var longNames = map[any]string{"a": "producerGroup", "b": "topic", "c": "defaultTopic", "d": "defaultTopicQueueNums", "e": "queueId", "f": "sysFlag",
	"g": "bornTimestamp", "h": "flag", "i": "properties", "j": "reconsumeTimes", "k": "unitMode", "l": "maxReconsumeTimes", "m": "batch"}

func long(fields []any) []any {
	var all []any
	for i := 0; i < len(fields); i += 2 {
		all = append(all, longNames[fields[i]], fields[i+1])
	}
	return all
}

// aBatch encodes the body of a batch.
func aBatch(bodies ...string) (members string) {
	for i, body := range bodies {
		members += brokertest.BatchMember(body, 7, "UNIQ_KEY", fmt.Sprint("BATCH", i), "TAGS", "in")
	}
	return members
}

func sendQuestions() (s script) {
	send := func(name string, fields ...any) *question {
		return s.ask(name, remoting.SendMessageV2, fields...).with("body of " + name)
	}
	all := func(name, topic string, queue int) {
		s.waitDispatched()
		s.ask(name, remoting.PullMessage, aPull("readers", topic, queue, 0)...)
	}
	send("send", aMessage("T", 0, "UNIQ_KEY", "K1", "KEYS", "key other", "TAGS", "red")...)
	s.ask("send with long names", remoting.SendMessage, long(aMessage("T", 0, "UNIQ_KEY", "K2", "TAGS", "blue"))...).with("long")
	send("send with a property", aMessage("T", 0, "UNIQ_KEY", "K3", "own", "1")...)
	send("send without a key", aMessage("T", 0)...)
	send("send nothing", aMessage("Odd", 0, "UNIQ_KEY", "K4")...).with("")
	send("send one way", aMessage("T", 0, "UNIQ_KEY", "K5")...).oneWay = true
	s.ask("end after a one-way message", remoting.GetMaxOffset, "topic", "T", "queueId", 0).when(offsetIs(5))
	s.ask("send a batch", remoting.SendBatchMessage, change(aMessage("T", 0), "m", "true")...).with(aBatch("one", "two"))
	s.ask("send a batch with long names", remoting.SendMessage, long(change(aMessage("T", 0), "m", "true"))...).with(aBatch("three"))
	s.ask("send a batch that is broken", remoting.SendBatchMessage, change(aMessage("T", 0), "m", "true")...).with(aBatch("one", "two")[:50]).wrong()
	s.ask("send a batch of nothing", remoting.SendBatchMessage, change(aMessage("T", 0), "m", "true")...).wrong()
	s.ask("send a batch to be read again", remoting.SendBatchMessage, change(aMessage("%RETRY%readers", 0), "m", "true")...).with(aBatch("one", "two"))
	send("send with a flag, and again", change(aMessage("T", 0, "UNIQ_KEY", "K6"), "h", 5, "j", 2)...)
	send("send compressed", change(aMessage("T", 0, "UNIQ_KEY", "K7"), "f", 1)...)
	all("all that was sent", "T", 0)

	send("send to any queue", aMessage("One", -1, "UNIQ_KEY", "K8")...)
	send("send to no queue", aMessage("T", 99)...)
	for _, topic := range []string{"a b", fmt.Sprintf("%0128d", 1), "SCHEDULE_TOPIC_XXXX", "RMQ_SYS_TRANS_HALF_TOPIC", "OFFSET_MOVED_EVENT", "SELF_TEST_TOPIC",
		"TRANS_CHECK_MAX_TIME_TOPIC", "RMQ_SYS_TRANS_OP_HALF_TOPIC", "TBW102", "rmq_sys_mine", "%RETRY%readers", "%RETRY%unknown", "%DLQ%readers", "%DLQ%unknown"} {
		send("send to "+topic, aMessage(topic, 0, "UNIQ_KEY", "K9")...)
	}
	send("send to a topic that is not to be written", aMessage("Unwritten", 0)...)
	send("send to a new topic", change(aMessage("New", 0), "d", 3)...)
	s.ask("how the new topic is", remoting.GetTopicConfig, "topic", "New")
	send("send to a new topic of many queues", change(aMessage("New2", 0), "d", 99)...)
	s.ask("how the new topic of many queues is", remoting.GetTopicConfig, "topic", "New2")
	send("send to a new topic like none", change(aMessage("New3", 0), "c", "None")...)
	send("send to a new topic like another", change(aMessage("New3", 0), "c", "T")...)
	s.ask("how %RETRY%unknown is", remoting.GetTopicConfig, "topic", "%RETRY%unknown")
	s.ask("how %DLQ%unknown is", remoting.GetTopicConfig, "topic", "%DLQ%unknown")
	s.faulty("send a faulty one", remoting.SendMessageV2, change(aMessage("One", 0, "UNIQ_KEY", "F"), "l", "3")...)
	s.faulty("send a faulty one with long names", remoting.SendMessage, long(change(aMessage("One", 0, "UNIQ_KEY", "F"), "l", "3"))...)
	send("send long properties", aMessage("T", 1, "UNIQ_KEY", "L", "long", strings.Repeat("x", 32000))...)
	send("send properties that are too long", aMessage("T", 1, "UNIQ_KEY", "L", "long", strings.Repeat("x", 40000))...)
	send("send properties that are none", change(aMessage("T", 1), "i", "UNIQ_KEY\x01P\x02\x02\x01\x02a\x01\x02\x01b\x02c\x01d\x02f")...)
	send("send a property with a separator", aMessage("Odd", 0, "UNIQ_KEY", "P", "c", "d\x01e")...)
	all("all with odd properties", "T", 1)

	s.ask("send a batch with properties of its own", remoting.SendBatchMessage, change(aMessage("Batches", 0, "UNIQ_KEY", "B", "WAIT", "true"), "m", "true", "f", 1, "j", 1)...).with(aBatch("one", "two"))
	all("messages of a batch with properties", "Batches", 0)
	// Flags for compression, multiple tags, transactions and batches. 16 and 32 are omitted: they announce IPv6
	// hosts, and RocketMQ then stores records that it cannot read.
	for _, flag := range []int{1, 2, 4, 8, 12, 64, 128, 256, 512, 768, 1024} {
		send(fmt.Sprint("send with the flag ", flag), change(aMessage("Flags", 0, "UNIQ_KEY", "S", "TAGS", "red"), "f", flag)...)
	}
	all("all with flags", "Flags", 0)
	send("send half of a transaction", aMessage("Odd", 0, "UNIQ_KEY", "H", "TRAN_MSG", "true")...)
	send("send a timer", aMessage("Odd", 0, "UNIQ_KEY", "H", "TIMER_DELAY_MS", "3600000")...)
	return s
}

// aPull returns the fields of a pull without long polling.
func aPull(group, topic string, queue int, offset int64) []any {
	return []any{"consumerGroup", group, "topic", topic, "queueId", queue, "queueOffset", offset, "maxMsgNums", 32,
		"sysFlag", 4, "commitOffset", 0, "suspendTimeoutMillis", 0, "subscription", "*", "subVersion", "0"}
}

func pullQuestions() (s script) {
	pull := func(name string, fields ...any) *question { return s.ask(name, remoting.PullMessage, fields...) }
	pull("pull", aPull("readers", "T", 0, 0)...)
	s.ask("pull lite", remoting.LitePullMessage, aPull("readers", "T", 0, 2)...)
	for _, at := range []int64{-1, 1, 10, 11, 12, 13, 99} {
		pull(fmt.Sprint("pull at ", at), aPull("readers", "T", 0, at)...)
		pull(fmt.Sprint("pull of an empty queue at ", at), aPull("readers", "Empty", 0, at)...)
	}
	for _, n := range []int{-1, 0, 1, 3, 1000} {
		pull(fmt.Sprint("pull of ", n), change(aPull("readers", "T", 0, 0), "maxMsgNums", n)...)
	}
	pull("pull of few bytes", change(aPull("readers", "T", 0, 0), "maxMsgBytes", 400)...)
	for _, tags := range []string{"", "*", "red", "red || blue", "none", "||", "red||", "AaAa || BBBB"} {
		pull("pull of the tags "+tags, change(aPull("readers", "T", 0, 0), "subscription", tags)...)
	}
	pull("pull of tags, by type", change(aPull("readers", "T", 0, 0), "subscription", "red", "expressionType", "TAG")...)
	pull("pull by SQL", change(aPull("readers", "T", 0, 0), "subscription", "a = 1", "expressionType", "SQL92")...)
	pull("pull by something", change(aPull("readers", "T", 0, 0), "subscription", "a = 1", "expressionType", "NONE")...)
	pull("pull without a subscription", change(aPull("readers", "T", 0, 0), "sysFlag", 0)...)
	pull("pull of no queue", aPull("readers", "T", 99, 0)...)
	pull("pull below the queues", aPull("readers", "T", -1, 0)...)
	pull("pull of no topic", aPull("readers", "None", 0, 0)...)
	pull("pull of a topic that is not to be read", aPull("readers", "Ordered", 0, 0)...)
	pull("pull of a new group", aPull("new", "T", 0, 99)...)
	pull("pull of a group of a bad name", aPull("a b", "T", 0, 99)...)
	pull("pull of a group that is not to consume", aPull("idle", "T", 0, 0)...)
	pull("pull with a commit", change(aPull("pullers", "T", 0, 3), "sysFlag", 5, "commitOffset", 3)...)
	s.ask("offset committed by the pull", remoting.QueryConsumerOffset, "consumerGroup", "pullers", "topic", "T", "queueId", 0)
	pull("pull with a commit that does not count", change(aPull("pullers", "T", 0, 3), "commitOffset", 5)...)
	s.ask("offset ignored by the pull", remoting.QueryConsumerOffset, "consumerGroup", "pullers", "topic", "T", "queueId", 0)
	s.faulty("pull a faulty one", remoting.PullMessage, aPull("readers", "T", 0, 99)...)
	s.ask("pull of delayed messages", remoting.PullMessage, aPull("readers", "SCHEDULE_TOPIC_XXXX", 0, 0)...)
	return s
}
