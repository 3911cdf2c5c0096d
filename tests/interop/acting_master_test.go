package interop

import (
	"fmt"
	"testing"

	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// Ordered consumers that start after the master was killed get their locks and offsets from the slave.
func TestOrderedConsumersWithoutMaster(t *testing.T) {
	consoleOf(t)
	t.Parallel()
	names := named(t)
	master, slave := newNode(t, names), newNode(t, names, "--broker-id", "1")
	master.start()
	side := goSide{names, master.address}
	side.topic(t, "Moves", 1)
	send := side.sender(t)
	for i := range 5 {
		send(primitive.NewMessage("Moves", fmt.Append(nil, i)))
	}
	slave.start()
	waitfor.Equal(t, "the messages at the slave", "5", func() string {
		return field(pull(t, slave.address, "probe", "Moves", 0, 0), "nextBeginOffset")
	})
	master.kill()
	waitfor.Text(t, "a read-only route", `"perm":4`, func() string {
		return string(ask(t, names, remoting.GetRouteByTopic, "", "topic", "Moves").Body)
	})
	var got inbox
	side.consume(t, "go-movers", "Moves", got.take, consumer.WithConsumerOrder(true))
	if all := java(t, "readInOrder", names, "Moves", "java-movers", "5"); all != "0 1 2 3 4" {
		t.Errorf("the Java client got %s", all)
	}
	waitfor.AtLeast(t, "the messages at the Go client", 5, got.count)
}
