package pubsub_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/tempdir"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/watermill/pubsub"
	"go.uber.org/goleak"
)

const topic = "orders"

var (
	must    = storetest.Must
	billing = pubsub.SubscriberConfig{ConsumerGroup: "billing"}
)

func TestMain(m *testing.M) {
	tempdir.InMemory()
	goleak.VerifyTestMain(m)
}

// member is a node that a test can open again.
type member struct {
	*node.Node
	dir     string
	options node.Options
	machine *bubble.Machine // nil outside a bubble
}

func newMember(t *testing.T) *member {
	m := &member{dir: t.TempDir()}
	m.options.Store.SegmentSize = 4 << 20
	m.options.Store.QueueFileSize = 20_000
	m.options.Store.NoIndex = true
	return m
}

func (m *member) open(t *testing.T) *member {
	n, err := node.Open(t.Context(), m.dir, m.options)
	must(t, err)
	t.Cleanup(func() { must(t, n.Close()) })
	m.Node = n
	return m
}

// openPair opens a master whose appends wait for its slave.
func openPair(t *testing.T, edits ...func(*member)) (master, slave *member) {
	master, slave = newMember(t), newMember(t)
	for name, m := range map[string]*member{"a": master, "b": slave} {
		m.options.ClientAddress, m.options.Replication.Acks = name, 1
		m.machine = bubble.Connect(t, &m.options.Replication)
		for _, edit := range edits {
			edit(m)
		}
	}
	slave.options.Replication.Master = replication.At(master.options.Replication.Listen)
	master.open(t)
	slave.open(t)
	waitfor.Call(t, "the master", master.Ready)
	return master, slave
}

func (m *member) publisher(t *testing.T) *pubsub.Publisher {
	p, err := pubsub.NewPublisher(m.Node)
	must(t, err)
	return p
}

func (m *member) subscriber(t *testing.T, config pubsub.SubscriberConfig) *pubsub.Subscriber {
	s, err := pubsub.NewSubscriber(m.Node, config, nil)
	must(t, err)
	t.Cleanup(func() { must(t, s.Close()) })
	return s
}

// publish publishes messages whose UUIDs are the numbers from, up to but not including to.
func (m *member) publish(t *testing.T, from, to int) {
	t.Helper()
	for i := from; i < to; i++ {
		must(t, m.publisher(t).Publish(topic, message.NewMessage(strconv.Itoa(i), nil)))
	}
}

// subscription is a subscriber with its only channel.
type subscription struct {
	*pubsub.Subscriber
	t        *testing.T
	messages <-chan *message.Message
}

func (m *member) subscribe(t *testing.T, config pubsub.SubscriberConfig) subscription {
	s := m.subscriber(t, config)
	messages, err := s.Subscribe(t.Context(), topic)
	must(t, err)
	return subscription{s, t, messages}
}

func (s subscription) next() *message.Message { return waitfor.Receive(s.t, "a message", s.messages) }

// expect receives the message with a number.
func (s subscription) expect(number int) *message.Message {
	s.t.Helper()
	m := s.next()
	if m == nil || m.UUID != strconv.Itoa(number) {
		s.t.Fatalf("got %+v, want message %d", m, number)
	}
	return m
}

// ack acknowledges the messages of [member.publish] in their order.
func (s subscription) ack(from, to int) {
	s.t.Helper()
	for i := from; i < to; i++ {
		s.expect(i).Ack()
	}
}

// expectNothing needs a bubble.
func (s subscription) expectNothing() {
	s.t.Helper()
	select {
	case m := <-s.messages:
		s.t.Fatalf("got %+v, want nothing", m)
	case <-time.After(time.Second):
	}
}
