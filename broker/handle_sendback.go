package broker

import (
	"errors"
	"math/rand/v2"
	"strconv"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/broker/config"
	"github.com/warmlog/warmlog/internal/node/journal"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
)

// sendBack handles CONSUMER_SEND_MSG_BACK: a consumer could not process a message. The message is delayed and stored
// again in the retry topic of the consumer's group; after too many retries, in the topic of its dead letters. Source:
// AbstractSendMessageProcessor.consumerSendMsgBack.
func (b *Broker) sendBack(r *remoting.Request, _ *remoting.Command) error {
	h := protocol.Header{Fields: r.Fields}
	group := h.String("group")
	offset := h.Int64("offset")
	level := h.Int32("delayLevel")
	id := h.OptionalString("originMsgId")
	limit := h.OptionalInt("maxReconsumeTimes", -1)
	if h.Err != nil {
		return h.Err
	}
	if err := b.requireMaster(); err != nil {
		return err
	}
	if !b.permits(config.Write) { // the consumer sends the message to another broker
		return b.notPermitted()
	}
	g, err := b.tables.EnsureGroup(group)
	if err != nil || g.RetryQueues <= 0 {
		return err
	}
	if retry, ok := b.tables.Topic(protocol.RetryPrefix + group); ok && retry.Perm&protocol.PermWrite == 0 {
		return protocol.Refuse(remoting.NoPermission, "writing is disabled for topic %s", protocol.RetryPrefix+group)
	}
	v, err := b.readRecord(r, offset, retryPatience)
	if err != nil {
		return err
	}
	if string(v.Topic()) == warmlog.JournalTopic || string(v.Topic()) == protocol.HalfTopic {
		return protocol.Refuse(remoting.SystemError, "offset %d has no message for consumers", offset)
	}
	m := journal.MessageOf(&v)
	// After a fail-over, another message may have this offset. Clients that get an error send the message themselves.
	if id != "" && id != protocol.Property(m.Properties, message.PropUniqueKey) && id != v.ID() {
		return protocol.Refuse(remoting.SystemError, "offset %d has another message than %s", offset, id)
	}
	topic := string(v.Topic())
	if first := protocol.Property(m.Properties, protocol.PropRetryTopic); first != "" {
		topic = first
	}
	m.Properties = protocol.WithProperty(m.Properties, protocol.PropRetryTopic, topic)
	m.Properties = protocol.WithProperty(m.Properties, "WAIT", "false")
	if protocol.Property(m.Properties, protocol.PropOrigin) == "" {
		m.Properties = append(m.Properties, message.Property{Name: protocol.PropOrigin, Value: v.ID()})
	}
	if limit < 0 {
		limit = int64(g.RetryMaxTimes)
	}
	times := v.ReconsumeTimes()
	m.Properties = protocol.WithoutProperties(m.Properties, message.PropDelay)
	if int64(times) >= limit || level < 0 || !b.hasSegmentRoom(m) {
		m.Topic, err = b.tables.EnsureDeadTopic(group)
		m.QueueID = 0
	} else {
		if level == 0 {
			level = 3 + times
		}
		m.Topic, err = b.tables.EnsureRetryTopic(group)
		topic, _ := b.tables.Topic(m.Topic) // it may have fewer queues than the group's current RetryQueues
		m.QueueID = rand.Int32N(max(topic.ReadQueues, 1))
		m.Properties = append(m.Properties, message.Property{Name: message.PropDelay, Value: strconv.Itoa(int(level))})
	}
	if err != nil {
		return err
	}
	m.ReconsumeTimes = times + 1
	b.delayRetry(m)
	err = b.appendReturned(m, group, &v)
	if errors.Is(err, warmlog.ErrInvalid) {
		err = b.appendNotice(m, group, &v)
	}
	// If too few slaves have the message, it is stored nevertheless. With an error, the consumer would send it again.
	if err != nil && !errors.Is(err, replication.ErrNotHeld) {
		return protocol.Refuse(remoting.SystemError, "%v", err)
	}
	b.traffic.AddSentBack(topic, group)
	if m.Topic == protocol.DeadPrefix+group {
		b.traffic.AddDead(topic, group)
	}
	return nil
}

// appendNotice replaces a returned message of which no valid copy exists, for example because it fills a segment. As in
// package group, the dead letter then has the place of the original. It keeps the body if only properties are invalid.
func (b *Broker) appendNotice(m *message.Message, group string, original *message.View) error {
	topic, err := b.tables.EnsureDeadTopic(group)
	if err != nil {
		return err
	}
	notice := work.Notice(topic, string(original.Topic()), original.QueueID(), original.QueueOffset())
	m.Topic, m.QueueID, m.Properties = notice.Topic, notice.QueueID, notice.Properties
	if !b.hasSegmentRoom(m) {
		*m = *notice
	}
	return b.appendReturned(m, group, original)
}

// appendReturned appends a message that a consumer has sent back. The consumer cannot commit its progress before
// that, and a full disk may wait for that progress. So Retention.RefuseAbove does not apply, and the message may use
// the disk space that producers leave to consumers.
func (b *Broker) appendReturned(m *message.Message, group string, original *message.View) error {
	input := &work.Position{
		Group: group, Topic: string(original.Topic()), QueueID: original.QueueID(), Offset: original.QueueOffset(),
	}
	ctx, class := b.ctx, work.Class{Origin: work.Accepted, Input: input}
	replica := parts.Of(b.store)
	_, wait, err := replica.Submit(ctx, class, replica.Term(), m)
	if err != nil {
		return err
	}
	return wait(ctx, class)
}
