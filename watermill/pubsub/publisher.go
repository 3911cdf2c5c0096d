package pubsub

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/warmlog/warmlog"
	record "github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

var errNoNode = errors.New("the node is nil")

// Publisher is a [message.Publisher]. Its methods may be called concurrently.
type Publisher struct {
	node   *node.Node
	closed atomic.Bool
}

// NewPublisher returns a publisher that appends to a node.
func NewPublisher(n *node.Node) (*Publisher, error) {
	if n == nil {
		return nil, errNoNode
	}
	return &Publisher{node: n}, nil
}

// Publish appends all messages or none to queue 0 of a topic, which does not have to exist. It returns once they are
// as durable and replicated as the options of the node demand, or the context of the first message ends. It ignores a
// context that has already ended, because the middleware Timeout ends that of each message when its handler returns.
// Replication.AckTimeout then bounds the wait for the slaves, unless the node has Options.Forward.
//
// By default each call waits for a sync. The messages of one call share it, and so do concurrent calls.
//
// The messages are results if a router publishes them for a handler, or if the first one has the context of a received
// message, and that message still waits for its Ack. Results may use the space that a full disk keeps for consumers.
// They are also stored while their subscription stops, and after Close, because a router closes a shared publisher
// when the first of its handlers has stopped.
//
// The errors are those of [node.Node.Put]. With Options.Forward, which package cluster sets, Publish works at any node
// and waits through a fail-over. Without it, a slave returns a [*node.NotMasterError]. If only the wait has failed, the
// messages may be stored, and a retry repeats them. UUID and metadata of a message can take 32 KiB.
func (p *Publisher) Publish(topic string, messages ...*message.Message) error {
	var input *warmlog.Input
	if len(messages) > 0 && messages[0] != nil {
		input = inputOf(messages[0].Context(), p.node)
	}
	switch {
	case p.closed.Load() && input == nil:
		return fmt.Errorf("the publisher is closed: %w", warmlog.ErrClosed)
	case slices.Contains(messages, nil):
		return fmt.Errorf("%w: it is nil", warmlog.ErrInvalid)
	case len(messages) == 0:
		return nil
	}
	records := make([]*record.Message, len(messages))
	for i, m := range messages {
		records[i] = recordOf(topic, m)
	}
	ctx, cancel := waitContext(messages[0].Context(), input != nil)
	defer cancel()
	if _, err := p.node.Put(ctx, warmlog.PutOptions{Input: input}, records...); err != nil {
		return fmt.Errorf("publish to topic %.300q: %w", topic, err)
	}
	return nil
}

// waitContext returns the context that limits the wait for messages with another one. A result keeps only the deadline,
// because a planned stop cancels the context of its input.
func waitContext(ctx context.Context, isResult bool) (context.Context, context.CancelFunc) {
	deadline, hasDeadline := ctx.Deadline()
	switch {
	case ctx.Err() != nil, isResult && !hasDeadline:
		return context.WithoutCancel(ctx), func() {}
	case isResult:
		return context.WithDeadline(context.WithoutCancel(ctx), deadline)
	}
	return ctx, func() {}
}

// Close makes later calls of Publish fail with [warmlog.ErrClosed], except for results. The node stays open.
func (p *Publisher) Close() error {
	p.closed.Store(true)
	return nil
}
