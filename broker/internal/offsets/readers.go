package offsets

import (
	"errors"
	"iter"
	"maps"
	"math"
	"sync"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/message"
)

// scheduleGroup is the consumer group of delayed messages: the broker itself. Source: MixAll.
const scheduleGroup = "SCHEDULE_CONSUMER"

// Readers returns the groups that lose messages if the store deletes them from a queue, with the offset of each. A
// connected group without progress counts if it would begin with the first message. A deleted group whose progress was
// kept gets math.MaxInt64, so that its leases in the journal do not count either.
func (o *Offsets) Readers(topic string, queue int32) iter.Seq2[string, int64] {
	if o.isHeldByJournal(topic) {
		return nil
	}
	if topic == message.ScheduleTopic {
		return maps.All(map[string]int64{scheduleGroup: o.tables.Delayed(queue + 1)})
	}
	groups := o.table.Groups(topic, queue)
	isYoung := sync.OnceValue(func() bool {
		young, err := o.Young(topic, queue, true)
		return young && err == nil
	})
	for group, from := range o.consumers.GroupsReading(topic) {
		if _, begun := groups[group]; !begun && (from == "CONSUME_FROM_FIRST_OFFSET" || isYoung()) {
			groups[group] = 0
		}
	}
	if len(groups) == 0 {
		return nil
	}
	for group := range groups {
		if !protocol.IsInternalTopic(topic) && o.isDeleted(group) {
			groups[group] = math.MaxInt64
		}
	}
	return maps.All(groups)
}

// isHeldByJournal reports whether the keep point of the journal covers the work in a topic of delay levels or
// transactions. The master copies that work forward, so its progress must not keep segments. The slave of a master
// without a journal, such as a RocketMQ broker, has only the progress.
func (o *Offsets) isHeldByJournal(topic string) bool {
	if topic == protocol.MarkTopic {
		topic = protocol.HalfTopic
	}
	if !parts.Of(o.store).Work.IsHeld(topic) {
		return false
	}
	_, err := o.store.QueueEnd(o.ctx, warmlog.JournalTopic, 0)
	return o.store.Role() == getmessage.Master || !errors.Is(err, warmlog.ErrUnknownQueue)
}

// isDeleted reports whether a group that has progress or consumers was deleted. A slave can receive the progress of a
// new group before its settings. It therefore needs the record of the deletion, unless its table is that of a RocketMQ
// broker, which has no such records.
func (o *Offsets) isDeleted(group string) bool {
	if _, exists := o.tables.Group(group); exists {
		return false
	}
	_, groups := o.tables.Revisions()
	fromRocketMQ := !groups.HasStamps && len(o.tables.Snapshot().Groups.Table) > 0
	return o.tables.GroupEntry(group).IsDeletion() || fromRocketMQ || o.store.Role() == getmessage.Master
}
