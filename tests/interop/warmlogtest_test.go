package interop

import (
	"context"
	"testing"
	"time"

	rocketmq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/warmlogtest"
)

func TestGoClientWithTestServer(t *testing.T) {
	server := warmlogtest.Start(t)
	server.CreateTopic("Reminders", 1)
	names := []string{server.NameServer()}
	p, err := rocketmq.NewProducer(producer.WithNameServer(names), producer.WithInstanceName(t.Name()), producer.WithRetry(0),
		producer.WithSendMsgTimeout(5*time.Minute))
	must(t, err)
	must(t, p.Start())
	defer p.Shutdown()
	c, err := rocketmq.NewPushConsumer(consumer.WithNameServer(names), consumer.WithInstance(t.Name()+"Consumer"),
		consumer.WithGroupName("reminded"), consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset))
	must(t, err)
	got := make(chan string, 10)
	must(t, c.Subscribe("Reminders", consumer.MessageSelector{}, func(_ context.Context, all ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		got <- string(all[0].Body)
		return consumer.ConsumeSuccess, nil
	}))
	must(t, c.Start())
	defer c.Shutdown()

	server.Inject(warmlogtest.Fault{Requests: warmlogtest.Sends, Code: remoting.SystemBusy, Times: 1})
	if r, err := p.SendSync(t.Context(), primitive.NewMessage("Reminders", []byte("refused"))); err == nil && r.Status == primitive.SendOK {
		t.Error("the send has not failed")
	}
	server.Inject(warmlogtest.Fault{Delay: 10 * time.Millisecond})
	_, err = p.SendSync(t.Context(), primitive.NewMessage("Reminders", []byte("in two hours")).WithDelayTimeLevel(18))
	must(t, err)
	_, err = p.SendSync(t.Context(), primitive.NewMessage("Reminders", []byte("now")))
	must(t, err)
	for _, want := range []string{"now", "in two hours"} {
		if body := waitfor.Receive(t, "the message", got); body != want {
			t.Fatalf("%q, want %q", body, want)
		}
		server.Advance(2 * time.Hour)
	}
}
