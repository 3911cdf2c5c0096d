package pubsub_test

import (
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/tests"
	"github.com/warmlog/warmlog/watermill/pubsub"
)

func TestSuiteOfWatermillOnAPair(t *testing.T) {
	master, _ := openPair(t)
	inGroup := func(t *testing.T, group string) (message.Publisher, message.Subscriber) {
		config := pubsub.SubscriberConfig{ConsumerGroup: group, NackResendSleep: time.Millisecond}
		return master.publisher(t), master.subscriber(t, config)
	}
	features := tests.Features{ConsumerGroups: true, GuaranteedOrder: true, Persistent: true}
	tests.TestPubSub(t, features, func(t *testing.T) (message.Publisher, message.Subscriber) {
		return inGroup(t, "default")
	}, inGroup)
}
