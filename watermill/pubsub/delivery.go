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
	physical int64           // offset of its record in the log
	done     <-chan struct{} // of its context
}

// deliveries has those of all subscriptions. It belongs to the package, because publishers know no subscriber.
var deliveries = struct {
	sync.Mutex
	byNode map[*node.Node][]*delivery
}{byNode: map[*node.Node][]*delivery{}}

// begin lists the delivery until end is called.
func (d *delivery) begin(n *node.Node) (end func()) {
	deliveries.Lock()
	defer deliveries.Unlock()
	deliveries.byNode[n] = append(deliveries.byNode[n], d)
	return func() {
		deliveries.Lock()
		defer deliveries.Unlock()
		others := slices.DeleteFunc(deliveries.byNode[n], func(one *delivery) bool { return one == d })
		if deliveries.byNode[n] = others; len(others) == 0 {
			delete(deliveries.byNode, n)
		}
	}
}

// inputOf returns the input of which a message with a context is a result at a node, or nil.
//
// A result has the context of its input, or one from a router. A router tells only the topic of the input, which
// several groups may be reading. The newest of their messages counts then, because the results of a later segment must
// not use up the space for those of the oldest one. A slower group publishes its results during the pause that follows
// the Nack of the faster one.
func inputOf(ctx context.Context, n *node.Node) *warmlog.Input {
	done, topic := ctx.Done(), message.SubscribeTopicFromCtx(ctx)
	if done == nil && topic == "" {
		return nil
	}
	deliveries.Lock()
	defer deliveries.Unlock()
	var newest *delivery
	for _, d := range deliveries.byNode[n] {
		if d.done == done {
			return &d.input
		}
		if d.input.Topic == topic && (newest == nil || d.physical > newest.physical) {
			newest = d
		}
	}
	if newest == nil {
		return nil
	}
	return &newest.input
}
