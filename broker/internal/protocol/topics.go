package protocol

import (
	"strings"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/broker/takeover"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/message"
)

// Permissions of a topic.
const (
	PermRead    = 4
	PermWrite   = 2
	PermInherit = 1
)

// MaxQueues limits the queues of a topic. An answer about all of them must fit into a frame.
const MaxQueues = 1 << 16

// Parts of the names of topics that belong to a group or a cluster. Source: MixAll.
const (
	RetryPrefix = "%RETRY%"      // before a group: the messages that it gets again
	DeadPrefix  = "%DLQ%"        // before a group: the messages that it could not consume
	ReplySuffix = "_REPLY_TOPIC" // after a cluster: replies to requests
)

// Reserved topics. Source: TopicValidator.
const (
	TemplateTopic = "TBW102" // clients name it as the template of new topics
	TraceTopic    = "RMQ_SYS_TRACE_TOPIC"

	// Each topic of transactions has one queue.
	HalfTopic      = "RMQ_SYS_TRANS_HALF_TOPIC"
	MarkTopic      = "RMQ_SYS_TRANS_OP_HALF_TOPIC" // a mark lists queue offsets of ended half messages
	AbandonedTopic = "TRANS_CHECK_MAX_TIME_TOPIC"
)

// RetryGroup returns the group of a retry topic. ok is false for all other topics.
func RetryGroup(topic string) (group string, ok bool) { return strings.CutPrefix(topic, RetryPrefix) }

// IsInternalTopic reports whether clients must not send to a topic. Source: TopicValidator.
func IsInternalTopic(topic string) bool {
	switch topic {
	case warmlog.JournalTopic, message.ScheduleTopic, HalfTopic, MarkTopic, AbandonedTopic, takeover.WheelTopic,
		"SELF_TEST_TOPIC", "OFFSET_MOVED_EVENT":
		return true
	}
	return strings.HasPrefix(topic, takeover.RevivePrefix) || consumequeue.IsTable(topic)
}

// IsSystemTopic reports whether clients must not change or delete a topic. Source: TopicValidator.
func IsSystemTopic(topic string) bool {
	switch topic {
	case TemplateTopic, "BenchmarkTest", TraceTopic, "CHECKPOINT_TOPIC":
		return true
	}
	return IsInternalTopic(topic) || strings.HasPrefix(topic, "rmq_sys_")
}
