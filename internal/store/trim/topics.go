package trim

import (
	"strings"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// The topics in which RocketMQ keeps transactions and timers. Source: TopicValidator and TimerMessageStore.
const (
	HalfTopic  = "RMQ_SYS_TRANS_HALF_TOPIC"
	MarkTopic  = "RMQ_SYS_TRANS_OP_HALF_TOPIC" // lists the half messages that have ended
	wheelTopic = "rmq_sys_wheel_timer"
)

// IsQueueName is [consumequeue.Valid] for the input of a user, which it does not copy if that is too long.
func IsQueueName(topic string, id int32) bool {
	return len(topic) <= message.MaxTopic && consumequeue.Valid([]byte(topic), id)
}

// IsSystemTopic reports whether a topic contains waiting work, its state, or a table. Such a topic has no point and no
// age of its own: a missing record would lose or repeat that work, or lose a value.
func IsSystemTopic(topic string) bool {
	switch topic {
	case work.JournalTopic, message.ScheduleTopic, HalfTopic, MarkTopic, wheelTopic:
		return true
	}
	return consumequeue.IsTable(topic)
}

// IsArchivedTopic reports whether an archive gets the records of a topic. Waiting work stays in the log.
func IsArchivedTopic(topic string) bool { return consumequeue.IsTable(topic) || !IsSystemTopic(topic) }

// IsInternalTopic reports whether a topic contains the state of a store or broker, or messages that are not delivered:
// timers, delay levels and transactions. Source: TopicValidator.
func IsInternalTopic(topic string) bool {
	return IsSystemTopic(topic) || topic == "TRANS_CHECK_MAX_TIME_TOPIC" || strings.HasPrefix(topic, "rmq_sys_")
}
