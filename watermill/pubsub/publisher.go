package pubsub

import (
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
// as durable and replicated as the options of the node demand, or the context of the first message ends.
//
// The errors are those of [node.Node.Put]: a slave returns a [*node.NotMasterError]. If only the wait has failed, the
// messages are stored, and a retry repeats them. UUID and metadata of a message can take 32 KiB.
func (p *Publisher) Publish(topic string, messages ...*message.Message) error {
	switch {
	case p.closed.Load():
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
	if _, err := p.node.Put(messages[0].Context(), warmlog.PutOptions{}, records...); err != nil {
		return fmt.Errorf("publish to topic %q: %w", topic, err)
	}
	return nil
}

// Close makes later calls of Publish fail with [warmlog.ErrClosed]. The node stays open.
func (p *Publisher) Close() error {
	p.closed.Store(true)
	return nil
}
