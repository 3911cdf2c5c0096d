package interop

import (
	"fmt"
	"testing"
	"time"

	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

func TestKillsBetweenStepsOfDelayedDelivery(t *testing.T) {
	t.Parallel()
	const messages = 100
	for _, step := range []string{"sent", "due while stopped", "first delivered", "all delivered", "recalled"} {
		t.Run(step, func(t *testing.T) {
			t.Parallel()
			n := newNode(t, named(t))
			n.killAndStart()
			side := goSide{n.names, n.address}
			side.topic(t, "Later", 1)
			timer := func(body string, at time.Time) *remoting.Command {
				return ask(t, n.address, remoting.SendMessageV2, body, aMessage("Later", 0, "TIMER_DELIVER_MS", fmt.Sprint(at.UnixMilli()))...)
			}
			send, want := side.sender(t), []string{"last"}
			var due time.Time
			for i := range messages {
				due, want = time.Now().Add(time.Second+time.Duration(i)*2*time.Millisecond), append(want, fmt.Sprint(i))
				send(primitive.NewMessage("Later", fmt.Append(nil, i)).WithDelayTimestamp(due))
			}
			delivered := func(count int) {
				waitfor.AtLeast(t, "deliveries", int64(count), func() int64 { return holds(t, n.address, "Later") })
			}
			switch step {
			case "due while stopped":
				n.kill()
				time.Sleep(time.Until(due))
			case "first delivered":
				delivered(1)
			case "all delivered":
				delivered(messages)
			case "recalled":
				handle := field(timer("recalled", due), "recallHandle")
				if !found(ask(t, n.address, remoting.RecallMessage, "", "topic", "Later", "recallHandle", handle)) && time.Until(due) < time.Millisecond {
					want = append(want, "recalled") // too late on a busy machine
				}
			}
			n.killAndStart()
			delivered(len(want) - 1)
			timer("last", time.Now().Add(100*time.Millisecond)) // repeated deliveries would come before it
			delivered(len(want))
			side.wantBodies(t, "Later", want...)
		})
	}
}
