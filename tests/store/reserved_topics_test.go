package store_test

import (
	"errors"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// The rows are those of the comment of message.Message.Topic.
func TestReservedTopicsBehaveAsDocumented(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	s := storetest.Create(t, t.TempDir(), warmlog.Options{Deduplication: warmlog.Deduplication{Window: time.Hour}})
	if _, err := s.Append(ctx, &message.Message{Topic: warmlog.JournalTopic}); !errors.Is(err, message.ErrInvalid) {
		t.Errorf("an append to the journal: %v", err)
	}
	type behaviour struct{ isFollowed, isTrimmed, isDeduplicated bool }
	for want, topics := range map[behaviour][]string{
		{isDeduplicated: true}: {
			warmlog.JournalTopic, "SCHEDULE_TOPIC_XXXX", "RMQ_SYS_TRANS_HALF_TOPIC", "RMQ_SYS_TRANS_OP_HALF_TOPIC",
			"rmq_sys_wheel_timer",
		},
		{isTrimmed: true, isDeduplicated: true}: {"TRANS_CHECK_MAX_TIME_TOPIC", "rmq_sys_REVIVE_LOG_a", "rmq_sys_a"},
		{isFollowed: true, isTrimmed: true}:     {"%RETRY%a", "%DLQ%a"},
		{isFollowed: true, isTrimmed: true, isDeduplicated: true}: {
			"%LMQ%a", "TBW102", "BenchmarkTest", "CHECKPOINT_TOPIC", "RMQ_SYS_TRACE_TOPIC", "SELF_TEST_TOPIC",
			"OFFSET_MOVED_EVENT",
		},
	} {
		for _, topic := range topics {
			m := &message.Message{Topic: topic, QueueID: 1, UniqueKey: "key"}
			placed, err := s.Put(ctx, warmlog.PutOptions{}, m, m, &message.Message{Topic: "orders"})
			must(t, err)
			got := behaviour{isDeduplicated: placed[1].Duplicate}
			for item, err := range s.FollowMessages(ctx, warmlog.PositionAt(placed[0].PhysicalOffset)) {
				must(t, err)
				got.isFollowed = string(item.Topic()) == topic
				break
			}
			if err = s.Trim(ctx, topic, 1, 1); !errors.Is(err, warmlog.ErrInvalid) {
				must(t, err)
				got.isTrimmed = true
			}
			if got != want {
				t.Errorf("%s: %+v, want %+v", topic, got, want)
			}
		}
	}
}
