package interop

import (
	"context"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	rocketmq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/nameservice"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

func TestMain(m *testing.M) {
	rlog.SetLogLevel("warn")
	code := m.Run()
	if shared.console != nil {
		shared.stop()
	}
	if tool.dir != "" {
		_ = os.RemoveAll(tool.dir)
	}
	os.Exit(code)
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// named starts a name service and returns its address.
func named(t testing.TB) string {
	return brokertest.Serve(t, nameservice.NewServer(remoting.Options{}))
}

// open opens a master that registers with a name service.
func open(t testing.TB, names string) *broker.Broker {
	return openWith(t, names, func(*broker.Options) {})
}

// openWith does the same with changed options.
func openWith(t testing.TB, names string, change func(*broker.Options)) *broker.Broker {
	t.Helper()
	o := broker.Options{
		Dir: t.TempDir(), Name: "broker-a", Listen: "127.0.0.1:0", HA: "127.0.0.1:0", NameServers: []string{names},
		Store: warmlog.Options{SegmentSize: 1 << 20},
	}
	change(&o)
	b, err := broker.Open(context.Background(), o)
	must(t, err)
	t.Cleanup(func() { must(t, b.Close()) })
	return b
}

// The Go client sends messages in all supported ways, and a consumer gets each message once.
func TestGoClient(t *testing.T) {
	names := named(t)
	open(t, names)
	p, err := rocketmq.NewProducer(producer.WithNameServer([]string{names}), producer.WithSendMsgTimeout(5*time.Minute), producer.WithGroupName("producers"))
	must(t, err)
	must(t, p.Start())
	defer p.Shutdown()
	want := map[string]bool{}
	message := func(i int, tag string) *primitive.Message {
		body := fmt.Sprint(tag, " ", i)
		if tag != "other" {
			want[body] = true
		}
		return primitive.NewMessage("Orders", []byte(body)).WithTag(tag).WithKeys([]string{fmt.Sprint("k", i)})
	}
	ctx := context.Background()
	for i := range 30 {
		r, err := p.SendSync(ctx, message(i, "sync"))
		must(t, err)
		if r.Status != primitive.SendOK {
			t.Fatal(r)
		}
	}
	_, err = p.SendSync(ctx, message(0, "batch"), message(1, "batch"), message(2, "batch"))
	must(t, err)
	must(t, p.SendOneWay(ctx, message(0, "oneway")))
	_, err = p.SendSync(ctx, message(0, "other"))
	must(t, err)
	var group sync.WaitGroup
	group.Add(10)
	for i := range 10 {
		must(t, p.SendAsync(ctx, func(_ context.Context, r *primitive.SendResult, err error) {
			if err != nil || r.Status != primitive.SendOK {
				t.Error(r, err)
			}
			group.Done()
		}, message(i, "async")))
	}
	group.Wait()

	c, err := rocketmq.NewPushConsumer(consumer.WithNameServer([]string{names}), consumer.WithGroupName("billing"), consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset))
	must(t, err)
	got := make(chan string, 1000)
	must(t, c.Subscribe("Orders", consumer.MessageSelector{Type: consumer.TAG, Expression: "sync || async || oneway || batch"}, func(_ context.Context, all ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		for _, m := range all {
			got <- string(m.Body)
		}
		return consumer.ConsumeSuccess, nil
	}))
	must(t, c.Start())
	defer c.Shutdown()
	seen := map[string]bool{}
	for len(seen) < len(want) {
		body := waitfor.Receive(t, fmt.Sprintf("message %d of %d", len(seen)+1, len(want)), got)
		if !want[body] || seen[body] {
			t.Errorf("%q arrived, which was sent: %v, and arrived before: %v", body, want[body], seen[body])
		}
		seen[body] = true
	}
}
