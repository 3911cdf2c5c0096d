package pubsub

import (
	"context"
	"slices"
	"sync"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/node"
)

// A full disk refuses producers, but keeps space for the results of the oldest segment, whose consumers can then free
// it. Watermill publishes both through the same call. This file finds the input of a published message.

// delivery is a message that waits for its Ack.
type delivery struct {
	input    warmlog.Input
	physical int64 // offset of its record in the log
}

// source is a topic at a node.
type source struct {
	node  *node.Node
	topic string
}

// deliveries has those of all subscriptions. It belongs to the package, because publishers know no subscriber.
var deliveries = struct {
	sync.Mutex
	bySource map[source][]*delivery
}{bySource: map[source][]*delivery{}}

// deliveryKey is the key of the delivery in the context of its message. Watermill has no other link from a result.
type deliveryKey struct{}

// begin lists the delivery until end is called, and returns the context for its message.
func (d *delivery) begin(ctx context.Context, n *node.Node) (_ context.Context, end func()) {
	from := source{n, d.input.Topic}
	deliveries.Lock()
	defer deliveries.Unlock()
	deliveries.bySource[from] = append(deliveries.bySource[from], d)
	return context.WithValue(ctx, deliveryKey{}, d), func() {
		deliveries.Lock()
		defer deliveries.Unlock()
		others := slices.DeleteFunc(deliveries.bySource[from], func(one *delivery) bool { return one == d })
		if deliveries.bySource[from] = others; len(others) == 0 {
			delete(deliveries.bySource, from)
		}
	}
}

// inputOf returns the input of which a message with a context is a result at a node, or nil.
//
// A router tells only the topic of the input, which several groups may be reading. The newest of their messages counts
// then, because the results of a later segment must not use up the space for those of the oldest one. A slower group
// publishes its results during the pause that follows the Nack of the faster one.
func inputOf(ctx context.Context, n *node.Node) *warmlog.Input {
	own, _ := ctx.Value(deliveryKey{}).(*delivery)
	topic := message.SubscribeTopicFromCtx(ctx)
	if own == nil && topic == "" {
		return nil
	}
	deliveries.Lock()
	defer deliveries.Unlock()
	if own != nil && slices.Contains(deliveries.bySource[source{n, own.input.Topic}], own) {
		return &own.input
	}
	var newest *delivery
	for _, d := range deliveries.bySource[source{n, topic}] {
		if newest == nil || d.physical > newest.physical {
			newest = d
		}
	}
	if newest == nil {
		return nil
	}
	return &newest.input
}
