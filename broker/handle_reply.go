package broker

import (
	"cmp"
	"fmt"
	"strconv"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/message"
)

// sendReply handles SEND_REPLY_MESSAGE: a consumer replies to a request, which is an ordinary message with the id of its
// producer. The reply is passed to that producer, and then stored. Source: ReplyMessageProcessor.
func (b *Broker) sendReply(r *remoting.Request, answer *remoting.Command) error {
	answer.Fields = traceFields()
	var s sendRequest
	defer b.cluster.Settings().BeginSend().End()
	messages, err := b.parseMessages(r, &s)
	if err != nil {
		return err
	}
	m := messages[0]
	if s.batch || s.due != 0 || m.Topic != s.topic {
		return protocol.Refuse(remoting.MessageIllegal, "a reply cannot be a batch, delayed, or part of a transaction")
	}
	if err := r.Ticket().AddMemory(len(s.properties) + propertyBytes*len(m.Properties)); err != nil {
		return err
	}
	if !b.isKeyTaken(m) { // a reply is stored only after the producer has got it
		if err := b.pushReply(m); err != nil {
			return err
		}
	}
	// A failed append is no error for the consumer, which would send the reply again.
	stored, err := b.store.Append(b.ctx, m)
	id := "0"
	switch places := []warmlog.Appended{stored}; {
	case err != nil:
		protocol.MarkIncomplete(answer, "the producer has the reply, but storing it has failed: %v", err)
	case stored.Duplicate:
		if err := b.adoptOriginals(r.Conn(), &s, places); err != nil {
			return err
		}
		id = s.ids[0]
	default:
		id = message.ID(b.host, stored.PhysicalOffset)
		b.traffic.AddSend(s.topic, s.kind, places)
	}
	answer.Fields.Set("msgId", id)
	answer.Fields.Set("queueId", strconv.Itoa(int(s.queue)))
	answer.Fields.Set("queueOffset", strconv.FormatInt(stored.QueueOffset, 10))
	return nil
}

// pushReply passes a reply to the producer of its request.
func (b *Broker) pushReply(m *message.Message) error {
	// A frame that is too large would end the connection of the producer.
	if limit := cmp.Or(b.o.Store.MaxBody, maxBatch); len(m.Body) > limit {
		return protocol.Refuse(remoting.MessageIllegal, "the reply has %d bytes, --max-message-size is %d",
			len(m.Body), limit)
	}
	if err := m.Validate(false); err != nil {
		return protocol.Refuse(remoting.MessageIllegal, "%v", err)
	}
	client := protocol.Property(m.Properties, protocol.PropReplyTo)
	conn, user := b.producers.ConnOf(client)
	if conn == nil || b.o.Users != nil && b.accessAgain(conn, user).err != nil {
		return protocol.Refuse(remoting.SystemError,
			"the producer %q of property %s is not connected, its user has changed, or several users have its id",
			client, protocol.PropReplyTo)
	}
	now := strconv.FormatInt(b.store.Now().UnixMilli(), 10)
	var properties []byte
	for _, p := range protocol.WithProperty(m.Properties, "PUSH_REPLY_TIME", now) {
		properties = fmt.Appendf(properties, "%s\x01%s\x02", p.Name, p.Value)
	}
	var fields remoting.Fields
	for name, value := range map[string]any{
		"topic": m.Topic, "queueId": m.QueueID, "sysFlag": m.SysFlag, "flag": m.Flag, "properties": string(properties),
		"bornHost": m.BornHost, "bornTimestamp": m.BornTimestamp, "storeHost": b.host, "storeTimestamp": now,
		"reconsumeTimes": m.ReconsumeTimes,
		// Clients require these fields, but do not use them.
		"producerGroup": "DEFAULT_PRODUCER", "defaultTopic": protocol.TemplateTopic, "defaultTopicQueueNums": 1,
	} {
		fields.Set(name, fmt.Sprint(value))
	}
	push := &remoting.Command{Code: remoting.PushReplyToClient, Fields: fields, Body: m.Body}
	answer, err := callClient(b.ctx, conn, push)
	if err == nil && answer.Code != remoting.Success {
		return protocol.Refuse(remoting.SystemError, "the producer %q refuses the reply with code %d: %s",
			client, answer.Code, answer.Remark)
	}
	return err
}
