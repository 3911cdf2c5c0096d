package interop

import (
	"context"
	"testing"
	"time"

	rocketmq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
)

func TestGoRequestGetsReply(t *testing.T) {
	t.Parallel()
	side := goSideOf(t)
	side.topic(t, "Questions", 1)
	start := func(group string) rocketmq.Producer {
		p, err := rocketmq.NewProducer(side.producerOptions(group)...)
		must(t, err)
		must(t, p.Start())
		t.Cleanup(func() { _ = p.Shutdown() })
		return p
	}
	replier := start("repliers")
	side.consume(t, "experts", "Questions", func(_ context.Context, m *primitive.MessageExt) consumer.ConsumeResult {
		for ; t.Context().Err() == nil; time.Sleep(50 * time.Millisecond) { // this client can send a request before its first heartbeat
			reply, err := consumer.CreateReplyMessage(m, nil) // it does not set the body
			if err == nil {
				reply.Body = append([]byte("re: "), m.Body...)
				_, err = replier.SendSync(t.Context(), reply)
			}
			if err == nil {
				break
			}
		}
		return consumer.ConsumeSuccess
	})
	reply, err := start("askers").Request(t.Context(), 5*time.Minute, primitive.NewMessage("Questions", []byte("why")))
	if err != nil || string(reply.Body) != "re: why" {
		t.Error(reply, err)
	}
}
