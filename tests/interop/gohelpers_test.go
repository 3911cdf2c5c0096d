package interop

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	rocketmq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// goSide has the addresses of a name service and a broker for the Go client.
type goSide struct {
	names, address string
}

func goSideOf(t testing.TB) goSide {
	names := named(t)
	return goSide{names, open(t, names).Address()}
}

// topic creates a topic and waits for its route: this client looks for routes at its start, and then only every
// 30 s. A group that refuses messages needs its retry topic in advance for the same reason.
func (s goSide) topic(t testing.TB, name string, queues int) {
	t.Helper()
	made := do(t, s.address, brokertest.CreateTopic(name, queues,
		"defaultTopic", "TBW102", "topicFilterType", "SINGLE_TAG", "topicSysFlag", 0, "order", false))
	must(t, brokertest.Err(made, nil))
	s.found(t, name)
}

func (s goSide) found(t testing.TB, topic string) {
	t.Helper()
	retry(t, s.names, brokertest.Request(remoting.GetRouteByTopic, "", "topic", topic))
}

// committed returns the committed offset of a group, or "".
func (s goSide) committed(t testing.TB, group, topic string, queue int) string {
	t.Helper()
	return field(do(t, s.address, brokertest.Committed(group, topic, queue)), "offset")
}

// sender returns a function that sends a message. Messages with the same sharding key go to the same queue.
func (s goSide) sender(t testing.TB) func(*primitive.Message) {
	t.Helper()
	p, err := rocketmq.NewProducer(producer.WithNameServer([]string{s.names}), producer.WithGroupName("producers"),
		producer.WithInstanceName(fmt.Sprint("sender", goNames.Add(1))), producer.WithRetry(0),
		producer.WithSendMsgTimeout(5*time.Minute), producer.WithQueueSelector(producer.NewHashQueueSelector()))
	must(t, err)
	must(t, p.Start())
	t.Cleanup(func() { must(t, p.Shutdown()) })
	return func(m *primitive.Message) {
		t.Helper()
		r, err := p.SendSync(context.Background(), m)
		must(t, err)
		if r.Status != primitive.SendOK {
			t.Fatal(r)
		}
	}
}

// options returns the options of a consumer with its own client.
func (s goSide) options(group string, more []consumer.Option) []consumer.Option {
	return append([]consumer.Option{consumer.WithNameServer([]string{s.names}), consumer.WithGroupName(group),
		consumer.WithInstance(fmt.Sprint("consumer", goNames.Add(1))), consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset)}, more...)
}

// consume starts a push consumer that calls each for every message.
func (s goSide) consume(t testing.TB, group, topic string, each func(context.Context, *primitive.MessageExt) consumer.ConsumeResult, more ...consumer.Option) rocketmq.PushConsumer {
	t.Helper()
	var c rocketmq.PushConsumer
	// Start fails if the route request times out, as on a busy machine.
	waitfor.Success(t, "a consumer of "+topic, func() error {
		var err error
		c, err = rocketmq.NewPushConsumer(s.options(group, more)...)
		must(t, err)
		must(t, c.Subscribe(topic, consumer.MessageSelector{}, func(ctx context.Context, all ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
			return each(ctx, all[0]), nil // by default there is one message per call
		}))
		return c.Start()
	})
	t.Cleanup(func() { c.Shutdown() })
	return c
}

// inbox counts received bodies.
type inbox struct {
	mu  sync.Mutex
	got map[string]int // guarded by mu
}

func (i *inbox) take(_ context.Context, m *primitive.MessageExt) consumer.ConsumeResult {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.got == nil {
		i.got = map[string]int{}
	}
	i.got[string(m.Body)]++
	return consumer.ConsumeSuccess
}

func (i *inbox) has(body string) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.got[body] > 0
}

// count returns the number of distinct bodies.
func (i *inbox) count() int {
	i.mu.Lock()
	defer i.mu.Unlock()
	return len(i.got)
}

// goReader is a consumer of the Go client that runs while brokers come and go, like java/src/Reader.java.
type goReader struct {
	rocketmq.PushConsumer
	each atomic.Int64 // processing time per message, in ns

	mu    sync.Mutex
	seen  map[string]bool // bodies; guarded by mu
	total int             // guarded by mu
}

// goNames numbers the clients, so that each has its own instance name.
var goNames atomic.Int64

// goRead starts a reader with a processing time per message. The time keeps it behind: a long poll at a killed
// broker would block this client for 30 s.
func goRead(t testing.TB, names, topic, group string, each time.Duration) *goReader {
	t.Helper()
	r := &goReader{seen: map[string]bool{}}
	r.each.Store(int64(each))
	r.PushConsumer = goSide{names: names}.consume(t, group, topic, func(_ context.Context, m *primitive.MessageExt) consumer.ConsumeResult {
		r.mu.Lock()
		r.seen[string(m.Body)] = true
		r.total++
		r.mu.Unlock()
		time.Sleep(time.Duration(r.each.Load()))
		return consumer.ConsumeSuccess
	}, consumer.WithConsumeGoroutineNums(1), consumer.WithPullThresholdForTopic(128)) // so that it has to pull often
	return r
}

// counts returns the number of distinct messages and of duplicates.
func (r *goReader) counts() (n, twice int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.seen), r.total - len(r.seen)
}

func (r *goReader) got() int {
	n, _ := r.counts()
	return n
}

// goSender sends numbered messages. It repeats each until a broker has accepted it.
type goSender struct {
	t testing.TB
	rocketmq.Producer
	sent atomic.Int64
}

func goSend(t testing.TB, names string) *goSender {
	t.Helper()
	p, err := rocketmq.NewProducer(producer.WithNameServer([]string{names}), producer.WithGroupName("producers"),
		producer.WithInstanceName(fmt.Sprint("sender", goNames.Add(1))), producer.WithRetry(0))
	must(t, err)
	must(t, p.Start())
	return &goSender{t: t, Producer: p}
}

func (s *goSender) send(topic string, n int) {
	for range n {
		m := primitive.NewMessage(topic, fmt.Append(nil, "go ", s.sent.Load()))
		waitfor.State(s.t, "a master that accepts the message", func() (string, bool) {
			r, err := s.SendSync(context.Background(), m)
			if err != nil {
				return err.Error(), false
			}
			return fmt.Sprint("status ", r.Status), r.Status == primitive.SendOK
		})
		s.sent.Add(1)
	}
}
