package interop

import (
	"fmt"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/message"
)

// place is a field value that stands for the physical offset of a message, which differs between the brokers.
// moment stands for its store time plus some ms.
type (
	place struct {
		topic  string
		queue  int
		offset int64
	}
	moment struct {
		place
		later int64
	}
)

func (p place) of(b *asked) int64 {
	v := p.message(b)
	return v.PhysicalOffset()
}

func (m moment) of(b *asked) int64 {
	v := m.message(b)
	return v.StoreTimestamp() + m.later
}

func (p place) message(b *asked) message.View {
	a := b.answer(&question{name: fmt.Sprint("where is ", p), code: remoting.PullMessage, fields: aPull("finders", p.topic, p.queue, p.offset), until: found})
	v, err := message.Decode(a.Body)
	must(b, err)
	return v
}

// againQuestions are about delayed messages, retries, dead letters, and searches.
func againQuestions() (s script) {
	send := func(name string, fields ...any) *question {
		return s.ask(name, remoting.SendMessageV2, fields...).with("body of " + name)
	}
	pull := func(name, topic string, queue int, offset int64) {
		s.waitDispatched()
		s.ask(name, remoting.PullMessage, aPull("readers", topic, queue, offset)...).when(found)
	}
	send("send for never", aMessage("Later", 1, "UNIQ_KEY", "L3", "DELAY", "-1")...) // first, so that no delivery overtakes it
	send("send for later", aMessage("Later", 1, "UNIQ_KEY", "L1", "DELAY", "1", "TAGS", "red", "KEYS", "later")...)
	send("send for much later", aMessage("Later", 1, "UNIQ_KEY", "L2", "DELAY", "99")...)
	send("send for an odd time", aMessage("Later", 1, "UNIQ_KEY", "L4", "DELAY", "x")...).wrong()
	pull("message with a short delay", "SCHEDULE_TOPIC_XXXX", 0, 0)
	pull("message with a long delay", "SCHEDULE_TOPIC_XXXX", 17, 0)

	send("send to fail", aMessage("Fails", 0, "UNIQ_KEY", "F1", "TAGS", "red", "KEYS", "fails", "WAIT", "true")...)
	send("send to fail again", aMessage("Fails", 0, "UNIQ_KEY", "F2")...)
	back := func(name string, fields ...any) *question { return s.ask(name, remoting.ConsumerSendBack, fields...) }
	aBack := []any{"offset", place{"Fails", 0, 0}, "group", "failing", "delayLevel", 1, "originMsgId", "F1", "originTopic", "Fails", "unitMode", "false", "maxReconsumeTimes", "3"}
	back("send back", aBack...)
	back("send back for 10 s", change(aBack, "delayLevel", 0, "group", "late")...) // not among the retries below, at whatever time it arrives
	back("send back for good", change(aBack, "delayLevel", -1)...)
	back("send back too often", change(aBack, "maxReconsumeTimes", "0")...)
	back("return a missing message", change(aBack, "offset", 1<<40)...)
	back("return an invalid offset", change(aBack, "offset", 7)...)
	back("send back for a group without retries", change(aBack, "group", "giving-up")...)
	back("send back for a new group", change(aBack, "group", "newly")...)
	s.faulty("send back, and wrong", remoting.ConsumerSendBack, change(aBack, "offset", 1<<40)...)
	pull("message returned for 10 s", "SCHEDULE_TOPIC_XXXX", 2, 0)
	pull("dead letter", "%DLQ%failing", 0, 0)
	pull("retry", "%RETRY%failing", 0, 0)
	s.ask("how the retry topic is", remoting.GetTopicConfig, "topic", "%RETRY%failing")
	s.ask("how the topic of dead letters is", remoting.GetTopicConfig, "topic", "%DLQ%failing")
	back("send back again", change(aBack, "offset", place{"%RETRY%failing", 0, 0})...)
	back("send back again, and too often", change(aBack, "offset", place{"%RETRY%failing", 0, 0}, "maxReconsumeTimes", "1")...)
	pull("second retry", "%RETRY%failing", 0, 1)
	pull("later dead letter", "%DLQ%failing", 0, 2)

	retried := change(aMessage("%RETRY%failing", 0, "UNIQ_KEY", "R1", "RETRY_TOPIC", "Fails", "ORIGIN_MESSAGE_ID", "F1", "DELAY", "1"), "j", 1, "l", 3)
	send("send to be consumed again", retried...)
	pull("message sent to the retry topic", "%RETRY%failing", 0, 2)
	send("send to be consumed too often", change(retried, "j", 4)...)
	pull("message with too many retries", "%DLQ%failing", 0, 3)
	s.ask("a lock of a failing client", remoting.LockBatch).with(`{"clientId":"ann","consumerGroup":"failing","mqSet":[{"brokerName":"broker-a","queueId":0,"topic":"Fails"}]}`)
	send("send an ordered message that fails", retried...)
	pull("failed ordered message", "%DLQ%failing", 0, 4)

	pull("last delayed message", "Later", 1, 1)
	pull("delayed messages", "Later", 1, 0)
	for _, bound := range []string{"LOWER", "UPPER"} {
		for later := range int64(3) {
			for _, at := range []place{{"Later", 1, 0}, {"Later", 1, 1}, {"Batches", 0, 0}} { // the first two are a second apart, the last two adjacent
				s.ask(fmt.Sprint(bound, " at ", later-1, " ms after ", at), remoting.SearchOffsetByTimestamp, "topic", at.topic, "queueId", at.queue, "timestamp", moment{at, later - 1}, "boundaryType", bound)
			}
		}
	}
	s.faulty("a message by its place", remoting.ViewMessageByID, "offset", place{"Fails", 0, 1})
	s.ask("a message that is not there", remoting.ViewMessageByID, "offset", 1<<30)
	s.ask("a message that begins nowhere", remoting.ViewMessageByID, "offset", 7)
	aKey := []any{"topic", "Fails", "key", "fails", "maxNum", 8, "beginTimestamp", 0, "endTimestamp", int64(1) << 50}
	s.ask("messages by a key", remoting.QueryMessage, aKey...).when(found)
	s.faulty("messages by a key, and wrong", remoting.QueryMessage, aKey...)
	s.ask("a message by its unique key", remoting.QueryMessage, change(aKey, "key", "F2", "_UNIQUE_KEY_QUERY", "true", "maxNum", 0)...)
	for i := range 5 {
		send(fmt.Sprint("send one of many ", i), aMessage("Keys", i%2, "UNIQ_KEY", fmt.Sprint("M", i), "KEYS", fmt.Sprint("many more ", i%2))...)
	}
	s.ask("the last of many", remoting.QueryMessage, change(aKey, "topic", "Keys", "key", "M4")...).when(found)
	for _, key := range []string{"many", "more", "0", "many more", "MANY"} {
		for _, most := range []int{1, 3, 99} {
			s.ask(fmt.Sprint(most, " messages by the key ", key), remoting.QueryMessage, change(aKey, "topic", "Keys", "key", key, "maxNum", most)...)
		}
	}
	s.ask("messages by a key that is not there", remoting.QueryMessage, change(aKey, "key", "none")...)
	s.ask("messages by a key before they were sent", remoting.QueryMessage, change(aKey, "endTimestamp", 1)...)
	s.ask("messages by a key of no topic", remoting.QueryMessage, change(aKey, "topic", "None")...)
	return s
}
