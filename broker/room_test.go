package broker_test

import (
	"encoding/binary"
	"sort"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// openQuickRetries opens a broker whose retries are due at once.
func openQuickRetries(t testing.TB) (*broker.Broker, client) {
	o := broker.Options{DelayLevels: []time.Duration{time.Millisecond}}
	o.Store.RecordCRC = true
	b := open(t, o)
	return b, connect(t, b)
}

// awaitRecord waits for a record in queue 0 of a topic.
func awaitRecord(t testing.TB, b *broker.Broker, topic string, offset int64) *message.View {
	t.Helper()
	var record message.View
	waitfor.True(t, "a message in "+topic, func() bool {
		for v, err := range b.Store().Messages(t.Context(), topic, 0, offset) {
			if err == nil {
				record = v.Clone()
			}
			return err == nil
		}
		return false
	})
	return &record
}

func (c client) giveBack(group string, v *message.View, level int) {
	c.t.Helper()
	c.succeeds(c.ask(remoting.ConsumerSendBack, "", "group", group, "offset", v.PhysicalOffset(), "delayLevel", level))
}

// largestAccepted returns the largest size below a limit whose send succeeds.
func largestAccepted(t testing.TB, limit int, send func(text string) *remoting.Command) int {
	size := sort.Search(limit, func(n int) bool { return send(strings.Repeat("x", n)).Code != remoting.Success }) - 1
	wantCode(t, send(strings.Repeat("x", size+1)), remoting.MessageIllegal)
	return size
}

func TestLargestMessageStaysWholeInRetriesAndAsDeadLetter(t *testing.T) {
	b, c := openQuickRetries(t)
	topic, group := strings.Repeat("t", 127), strings.Repeat("g", 255-len("%RETRY%"))
	c.succeeds(c.setQueues(topic, 2))
	property := strings.Repeat("x", largestAccepted(t, 1<<15, func(text string) *remoting.Command {
		return c.send(topic, 1, "", "large", text)
	}))
	body := strings.Repeat("x", largestAccepted(t, 1<<20, func(text string) *remoting.Command {
		return c.send(topic, 1, text, "large", property)
	}))
	c.succeeds(c.send(topic, 0, body, "large", property))
	c.giveBack(group, awaitRecord(t, b, topic, 0), 1)
	c.giveBack(group, awaitRecord(t, b, "%RETRY%"+group, 0), 1)
	c.giveBack(group, awaitRecord(t, b, "%RETRY%"+group, 1), -1)
	dead := awaitRecord(t, b, "%DLQ%"+group, 0)
	if string(dead.Body()) != body || string(dead.Property("large")) != property {
		t.Errorf("the dead letter has %d bytes, its property %d", len(dead.Body()), len(dead.Property("large")))
	}
	for _, name := range []string{"RETRY_TOPIC", "ORIGIN_MESSAGE_ID", "WAIT", "CLUSTER", "UNIQ_KEY"} {
		if dead.Property(name) == nil {
			t.Errorf("the dead letter lacks the property %s", name)
		}
	}
}

func TestEachKindOfSendNeedsRoomForLaterProperties(t *testing.T) {
	_, c := openQuickRetries(t)
	large := strings.Repeat("x", message.MaxProperties-work.PropertyRoom/2)
	props := properties("large", large)
	member := append(binary.BigEndian.AppendUint32(nil, uint32(22+len(props))), make([]byte, 16)...)
	member = append(binary.BigEndian.AppendUint16(member, uint16(len(props))), props...)
	for _, a := range []*remoting.Command{
		c.send("Orders", 0, "x", "large", large, "DELAY", "1"),
		c.send("Orders", 0, "x", "large", large, "TIMER_DELAY_SEC", "1"),
		c.send("Orders", 0, "x", "large", large, "TRAN_MSG", "true", "PGROUP", "shop"),
		c.ask(remoting.SendBatchMessage, string(member), sendFields()...),
	} {
		wantCode(t, a, remoting.MessageIllegal)
	}
}

// RocketMQ and earlier releases have accepted such messages.
func TestMessagesWithoutRoomDoNotBlockTheirConsumer(t *testing.T) {
	b, c := openQuickRetries(t)
	large := strings.Repeat("x", message.MaxProperties-message.PropCRCSize-len("large")-2)
	for _, m := range []*message.Message{
		{Topic: "Orders", Body: []byte("crowded"), Properties: []message.Property{{Name: "large", Value: large}}},
		{Topic: "Orders", Body: make([]byte, b.Store().SegmentSize()-500)},
		{Topic: "Orders", Body: make([]byte, b.Store().SegmentSize()-150)},
	} {
		_, err := b.Store().Append(t.Context(), m)
		must(t, err)
	}
	c.giveBack("G", awaitRecord(t, b, "Orders", 0), -1)
	if v := awaitRecord(t, b, "%DLQ%G", 0); string(v.Property("large")) != large {
		t.Errorf("the property of the dead letter has %d bytes", len(v.Property("large")))
	}
	c.giveBack("G", awaitRecord(t, b, "Orders", 0), 1)
	c.succeeds(c.send("%RETRY%G", 0, "crowded", "large", large, "RETRY_TOPIC", "Orders", "DELAY", "1"))
	for offset := range int64(2) {
		v := awaitRecord(t, b, "%RETRY%G", offset)
		if string(v.Property("RETRY_TOPIC")) != "Orders" || v.Property(work.PropTruncated) == nil {
			t.Errorf("retry %d has the topic %q, or no mark", offset, v.Property("RETRY_TOPIC"))
		}
	}

	c.giveBack("G", awaitRecord(t, b, "Orders", 1), 1)
	if v := awaitRecord(t, b, "%DLQ%G", 1); len(v.Body()) == 0 {
		t.Error("the message that cannot wait for a retry is no whole dead letter")
	}
	c.giveBack("G", awaitRecord(t, b, "Orders", 2), 1)
	if place := awaitRecord(t, b, "%DLQ%G", 2).Property("DEAD_LETTER_OF"); string(place) != `"Orders"/0/2` {
		t.Errorf("the dead letter of a message that fills a segment has the place %q", place)
	}
}
