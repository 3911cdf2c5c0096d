package broker

import (
	"errors"
	"iter"
	"maps"
	"strconv"
	"strings"
	"sync"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/fastjson"
	"github.com/warmlog/warmlog/message"
)

// queryOffset handles QUERY_CONSUMER_OFFSET. A group without progress begins at 0 if the queue is young. Otherwise it
// begins where the settings of its client say. Source: ConsumerManageProcessor.
func (b *Broker) queryOffset(r *remoting.Request, answer *remoting.Command) error {
	h := protocol.Header{Fields: r.Fields}
	topic, group, queue := h.String("topic"), h.String("consumerGroup"), h.Int32("queueId")
	zero := h.OptionalString("setZeroIfNotFound")
	if h.Err != nil {
		return h.Err
	}
	if err := b.awaitProgress(); err != nil {
		return err
	}
	offset, ok := b.progress().Offset(topic, group, queue)
	if !ok {
		// Tools query offsets, too. Only a consumer of the queue gets progress.
		_, consumes := b.consumers.GroupsReading(topic)[group]
		consumes = consumes && b.checkProgress(topic, group, queue) == nil
		young, err := b.young(topic, queue, consumes)
		if err != nil {
			return err
		}
		if !young || zero == "false" {
			return protocol.Refuse(remoting.QueryNotFound, "group %s has no progress on queue %s/%d",
				group, topic, queue)
		}
		if consumes {
			offset = b.progress().OffsetOrBegin(topic, group, queue)
		}
	}
	answer.Fields.Set("offset", strconv.FormatInt(offset, 10))
	return nil
}

// young reports whether a queue still has its first message, and that is near the end of the log. A new group reads all
// of such a queue, but not the backlog of an old one. young returns empty for a queue without messages: a consumer that
// began at its end could miss the first message.
func (b *Broker) young(topic string, queue int32, empty bool) (bool, error) {
	batch := batches.Get().(*getmessage.Batch)
	defer batches.Put(batch)
	defer batch.Release()
	if err := b.store.Get(b.ctx, &getmessage.Request{Topic: topic, QueueID: queue, MaxMessages: 1}, batch); err != nil {
		return false, err
	}
	switch batch.Status {
	case getmessage.Found:
		return batch.Decision.Diff <= batch.Decision.Threshold, nil
	case getmessage.NoMessageInQueue:
		return empty, nil
	}
	return false, nil
}

// updateOffset handles UPDATE_CONSUMER_OFFSET.
func (b *Broker) updateOffset(r *remoting.Request, _ *remoting.Command) error {
	h := protocol.Header{Fields: r.Fields}
	topic, group := h.String("topic"), h.String("consumerGroup")
	queue, offset := h.Int32("queueId"), h.Int64("commitOffset")
	if h.Err != nil {
		return h.Err
	}
	return b.commit(topic, group, queue, offset)
}

// resetOffset handles INVOKE_BROKER_TO_RESET_OFFSET: a group continues at the first message that was stored at a time or
// later, in one queue or in all of a topic; with a negative time at the ends. For one queue the request can have an
// offset instead. Source: AdminBrokerProcessor.resetOffset.
func (b *Broker) resetOffset(r *remoting.Request, answer *remoting.Command) error {
	h := protocol.Header{Fields: r.Fields}
	name, group, stored := h.String("topic"), h.String("group"), h.Int64("timestamp")
	queue, wanted := h.OptionalInt("queueId", -1), h.OptionalInt("offset", -1)
	if h.Err != nil {
		return h.Err
	}
	topic, ok := b.tables.Topic(name)
	if !ok {
		return protocol.Refuse(remoting.TopicNotExist, "topic[%s] not exist", name)
	}
	from, to := int32(0), topic.ReadQueues
	if queue >= 0 {
		from = int32(min(queue, protocol.MaxQueues-1)) // ResetOffset refuses unknown queues
		to = from + 1
	}
	return offsetTable(answer, "", 0, func(w *fastjson.Writer) error {
		return b.writeQueues(w, name, from, to, func(id int32) error {
			low, offset, err := b.bounds(name, id)
			switch {
			case err != nil:
			case queue >= 0 && wanted >= 0:
				if wanted < low || wanted > offset {
					return protocol.Refuse(remoting.SystemError, "offset %d is not in queue %s/%d, which has %d to %d",
						wanted, name, id, low, offset)
				}
				offset = wanted
			case stored >= 0 && offset > 0:
				offset, err = b.store.OffsetByTime(b.ctx, name, id, stored, consumequeue.Lower)
			}
			if err == nil {
				err = b.ResetOffset(name, group, id, offset)
			}
			w.Integer(offset)
			return err
		})
	})
}

// scheduleGroup is the consumer group of delayed messages: the broker itself. Source: MixAll.
const scheduleGroup = "SCHEDULE_CONSUMER"

// readers returns the groups that lose messages if the store deletes them from a queue, with the offset of each. A group
// without progress counts if it would begin with the first message.
func (b *Broker) readers(topic string, queue int32) iter.Seq2[string, int64] {
	if topic == message.ScheduleTopic {
		return maps.All(map[string]int64{scheduleGroup: b.tables.Delayed(queue + 1)})
	}
	groups := b.offsets.consumers.Groups(topic, queue)
	young := sync.OnceValue(func() bool { young, err := b.young(topic, queue, true); return young && err == nil })
	for group, from := range b.consumers.GroupsReading(topic) {
		if _, begun := groups[group]; !begun && (from == "CONSUME_FROM_FIRST_OFFSET" || young()) {
			groups[group] = 0
		}
	}
	if len(groups) == 0 {
		return nil
	}
	return maps.All(groups)
}

// bounds returns the bounds of a queue, or 0 and 0 if the store does not have it.
func (b *Broker) bounds(topic string, queue int32) (min, max int64, err error) {
	min, max, err = b.store.QueueBounds(b.ctx, topic, queue)
	if errors.Is(err, warmlog.ErrUnknownQueue) {
		return 0, 0, nil
	}
	return min, max, err
}

// end returns the end of a queue, or 0 if the store does not have it. ok is false if the end is not known.
func (b *Broker) end(topic string, queue int32) (end int64, ok bool) {
	end, err := b.store.QueueEnd(b.ctx, topic, queue)
	return end, err == nil || errors.Is(err, warmlog.ErrUnknownQueue)
}

// maxOffset handles GET_MAX_OFFSET.
func (b *Broker) maxOffset(r *remoting.Request, answer *remoting.Command) error {
	return b.bound(r, answer, func(_, max int64) int64 { return max })
}

// minOffset handles GET_MIN_OFFSET.
func (b *Broker) minOffset(r *remoting.Request, answer *remoting.Command) error {
	return b.bound(r, answer, func(min, _ int64) int64 { return min })
}

func (b *Broker) bound(r *remoting.Request, answer *remoting.Command, which func(min, max int64) int64) error {
	h := protocol.Header{Fields: r.Fields}
	topic, queue := h.String("topic"), h.Int32("queueId")
	if h.Err != nil {
		return h.Err
	}
	min, max, err := b.bounds(topic, queue)
	answer.Fields.Set("offset", strconv.FormatInt(which(min, max), 10))
	return err
}

// searchOffset handles SEARCH_OFFSET_BY_TIMESTAMP.
func (b *Broker) searchOffset(r *remoting.Request, answer *remoting.Command) error {
	h := protocol.Header{Fields: r.Fields}
	topic, queue, stored := h.String("topic"), h.Int32("queueId"), h.Int64("timestamp")
	if h.Err != nil {
		return h.Err
	}
	bound := consumequeue.Lower
	if strings.EqualFold(h.OptionalString("boundaryType"), "UPPER") {
		bound = consumequeue.Upper
	}
	offset, err := b.store.OffsetByTime(b.ctx, topic, queue, stored, bound)
	if errors.Is(err, warmlog.ErrUnknownQueue) {
		offset, err = 0, nil
	}
	answer.Fields.Set("offset", strconv.FormatInt(offset, 10))
	return err
}

// earliestTime handles GET_EARLIEST_MSG_STORETIME. The time is -1 if the queue has no message.
func (b *Broker) earliestTime(r *remoting.Request, answer *remoting.Command) error {
	h := protocol.Header{Fields: r.Fields}
	topic, queue := h.String("topic"), h.Int32("queueId")
	if h.Err != nil {
		return h.Err
	}
	stored := int64(-1)
	for v, err := range b.store.Messages(b.ctx, topic, queue, 0) {
		if err == nil {
			stored = v.StoreTimestamp()
			break
		}
	}
	answer.Fields.Set("timestamp", strconv.FormatInt(stored, 10))
	return nil
}
