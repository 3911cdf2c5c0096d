package broker

import (
	"encoding/json"
	"fmt"

	"github.com/warmlog/warmlog/broker/internal/clients"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
)

// Requests of administrators about the files of the store. mqadmin sends those that delete to masters and slaves alike.

// deleteExpired handles DELETE_EXPIRED_COMMITLOG. It applies the retention in effect now.
func (b *Broker) deleteExpired(_ *remoting.Request, answer *remoting.Command) error {
	deleted, err := b.store.Retain(b.ctx)
	answer.Remark = fmt.Sprintf("deleted segments: %d", len(deleted))
	return err
}

// cleanQueues handles CLEAN_EXPIRED_CONSUMEQUEUE and CLEAN_UNUSED_TOPIC, which find no work here: the files of queues
// are deleted together with their segments and with their topic.
func (b *Broker) cleanQueues(*remoting.Request, *remoting.Command) error { return nil }

// queueInfo is a part of a queue. Source: QueryConsumeQueueResponseBody.
type queueInfo struct {
	Min          int64                 `json:"minQueueIndex"`
	Max          int64                 `json:"maxQueueIndex"`
	Entries      []queueEntry          `json:"queueData,omitempty"`
	Subscription *clients.Subscription `json:"subscriptionData,omitempty"`
	Note         string                `json:"filterData,omitempty"`
}

// queueEntry is a consumequeue.Entry in a queueInfo.
type queueEntry struct {
	Offset  int64 `json:"physicOffset"`
	Size    int32 `json:"physicSize"`
	TagCode int64 `json:"tagsCode"`
}

// Limits of the entries in an answer, and of the bytes of their records, which are read.
const (
	maxQueueEntries = 10_000
	maxQueueBytes   = 256 << 20
)

// queryQueue handles QUERY_CONSUME_QUEUE. The answer has the bounds of a queue, its entries from an offset on, and the
// subscription of a group.
func (b *Broker) queryQueue(r *remoting.Request, answer *remoting.Command) (err error) {
	h := protocol.Header{Fields: r.Fields}
	name, queue, from, count := h.String("topic"), h.Int32("queueId"), h.Int64("index"), h.Int32("count")
	if h.Err != nil {
		return h.Err
	}
	if topic, _ := b.tables.Topic(name); queue < 0 || queue >= max(topic.ReadQueues, topic.WriteQueues) {
		if end, err := b.offsets.End(name, queue); err == nil && end <= 0 { // a topic may have had more queues
			return protocol.Refuse(remoting.SystemError, "queue %.255s/%d does not exist", name, queue)
		}
	}
	var info queueInfo
	if info.Min, info.Max, err = b.offsets.Bounds(name, queue); err != nil {
		return err
	}
	if from >= info.Min && from < info.Max { // mqadmin numbers the entries from the requested offset
		if info.Entries, err = b.queueEntries(name, queue, from, min(int(count), maxQueueEntries)); err != nil {
			return err
		}
		if n := int64(len(info.Entries)); n < min(int64(count), info.Max-from) {
			protocol.MarkIncomplete(answer, "the entries from offset %d on need another request", from+n)
		}
	}
	if group := h.OptionalString("consumerGroup"); group != "" {
		g, _ := b.consumers.Describe(group)
		if s, ok := g.Subscriptions[name]; ok {
			info.Subscription = &s
		} else {
			info.Note = fmt.Sprintf("no consumer of group %.255s subscribes to topic %s", group, name)
		}
	}
	answer.Body, err = json.Marshal(info)
	return err
}

// queueEntries returns up to count consecutive entries of a queue.
func (b *Broker) queueEntries(topic string, queue int32, from int64, count int) (entries []queueEntry, err error) {
	bytes := 0
	for v, err := range b.parts.LocalMessages(b.ctx, topic, queue, from) {
		if len(entries) >= count || bytes >= maxQueueBytes {
			break
		}
		if err != nil {
			return nil, err
		}
		if v.QueueOffset() != from+int64(len(entries)) { // retention has deleted the first ones by now
			break
		}
		entries = append(entries, queueEntry(consumequeue.EntryOf(v, v.PhysicalOffset())))
		bytes += len(v.Raw())
	}
	return entries, nil
}
