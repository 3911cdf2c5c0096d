package pubsub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/warmlog/warmlog"
	record "github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

// SubscriberConfig configures a [Subscriber]. ConsumerGroup is required.
type SubscriberConfig struct {
	// ConsumerGroup is the name under which the progress is stored, of 1 to 255 bytes. Each group gets all messages of
	// a topic, and a new one begins with the oldest.
	ConsumerGroup string
	// NackResendSleep is the pause between a Nack and the next delivery of its message. 0: 100 ms.
	NackResendSleep time.Duration
	// Durable stores each Ack on disk, and at the slaves that messages wait for, before the next message is delivered.
	// A crash then repeats at most one message. Without Durable it repeats those of the last 5 s.
	Durable bool
	// CloseTimeout is how long a subscription that ends still waits for the Ack of the message that it has delivered.
	// A planned stop repeats the message of a handler that takes longer. 0: 10 s.
	CloseTimeout time.Duration
	// Skip is called for messages that cannot be delivered. The cause is a *node.GapError if they are corrupt, or if
	// they were deleted before the group could read them. Otherwise a body cannot be decompressed. If Skip returns nil,
	// the group passes them for good. If it fails or is nil, the subscription waits before them: see
	// [Subscriber.Subscribe]. The subscriptions of a subscriber may call it concurrently.
	Skip func(cause error) error
}

const (
	maxGroupBytes          = 255
	defaultNackResendSleep = 100 * time.Millisecond
	defaultCloseTimeout    = 10 * time.Second
)

var errSubscriberClosed = fmt.Errorf("the subscriber is closed: %w", warmlog.ErrClosed)

// Subscriber is a [message.Subscriber] and a [message.SubscribeInitializer]. Its methods may be called concurrently.
type Subscriber struct {
	node   *node.Node
	config SubscriberConfig
	log    logQueue

	mu      sync.Mutex      // no subscription starts once Close waits
	open    context.Context // ends at Close
	end     context.CancelFunc
	running sync.WaitGroup
}

// NewSubscriber returns a subscriber that reads from a node. If logger is nil, it logs to the default logger of
// package slog, because Watermill has no other way to tell why a subscription waits. The logger runs in the
// background, and Close waits up to half a second for it.
func NewSubscriber(n *node.Node, config SubscriberConfig, logger watermill.LoggerAdapter) (*Subscriber, error) {
	switch size := len(config.ConsumerGroup); {
	case n == nil:
		return nil, errNoNode
	case size == 0 || size > maxGroupBytes:
		return nil, fmt.Errorf("ConsumerGroup has %d bytes, and needs 1 to %d", size, maxGroupBytes)
	case config.NackResendSleep < 0:
		return nil, fmt.Errorf("NackResendSleep %v is negative", config.NackResendSleep)
	case config.CloseTimeout < 0:
		return nil, fmt.Errorf("CloseTimeout %v is negative", config.CloseTimeout)
	}
	config.CloseTimeout = cmp.Or(config.CloseTimeout, defaultCloseTimeout)
	config.NackResendSleep = cmp.Or(config.NackResendSleep, defaultNackResendSleep)
	if logger == nil {
		logger = watermill.NewSlogLogger(nil)
	}
	s := &Subscriber{node: n, config: config, log: logQueue{logger: logger}}
	s.open, s.end = context.WithCancel(context.Background())
	return s, nil
}

// Subscribe delivers the messages of a topic at least once, one at a time and in the order of each queue. The next one
// follows an Ack, and the same one a Nack. The messages are copies, which stay valid. The topic does not have to exist.
//
// Of the subscriptions of a group to a topic, one at the master delivers. The others take over when it ends, or when
// their node is promoted.
//
// The channel is closed when ctx ends, or the subscriber or the node is closed. If a message is in flight, its context
// ends at once, and the channel is closed after its Ack or Nack, or after CloseTimeout. Other errors are logged, and
// the subscription tries again each second.
//
// That includes a corrupt or deleted message, unless SubscriberConfig.Skip accepts it. The subscription then delivers
// nothing until another node has repaired the message, or node.Node.Reset has moved the group past it.
func (s *Subscriber) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	if err := (&record.Message{Topic: topic}).Validate(false); err != nil {
		return nil, fmt.Errorf("subscribe: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open.Err() != nil {
		return nil, errSubscriberClosed
	}
	sub := &subscription{s.node, topic, s.config, &s.log, make(chan *message.Message)}
	s.running.Go(func() {
		defer close(sub.out)
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		stop := context.AfterFunc(s.open, cancel)
		defer stop()
		sub.run(ctx)
	})
	return sub.out, nil
}

// SubscribeInitialize adds a topic with one queue to the catalogue of the node, unless it exists. Neither Publish nor
// Subscribe needs that. A slave without Options.Forward leaves it to its master, and returns nil.
func (s *Subscriber) SubscribeInitialize(topic string) error {
	if s.open.Err() != nil {
		return errSubscriberClosed
	}
	err := s.node.CreateTopic(s.open, node.Topic{Name: topic})
	if _, atSlave := errors.AsType[*node.NotMasterError](err); atSlave || errors.Is(err, node.ErrTopicExists) {
		return nil
	}
	return err
}

// Close ends all subscriptions, and returns when their channels are closed. A message that gets no Ack within
// CloseTimeout is delivered again by the next subscription of its group. The node stays open, and saves the progress.
func (s *Subscriber) Close() error {
	s.mu.Lock()
	s.end()
	s.mu.Unlock()
	s.running.Wait()
	s.log.flush()
	return nil
}
