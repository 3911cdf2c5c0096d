package node_test

import (
	"context"
	"fmt"
	"os"

	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

// A topic that keeps the last two readings of each sensor, and later gets a further queue.
func ExampleNode_CreateTopic() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "topics")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	n, err := node.Open(ctx, dir, node.Options{})
	check(err)
	defer n.Close()

	check(n.CreateTopic(ctx, node.Topic{Name: "readings", Queues: 3, Metadata: []byte("celsius"), MaxMessages: 2}))
	for _, reading := range []string{"19", "20", "22"} {
		_, err := n.Append(ctx, &message.Message{Topic: "readings", QueueID: 1, Body: []byte(reading)})
		check(err)
	}
	for record, err := range n.Store().Messages(ctx, "readings", 1, 0) {
		check(err)
		fmt.Printf("%d %s\n", record.QueueOffset(), record.Body())
	}

	check(n.ChangeTopic(ctx, "readings", func(t *node.Topic) error {
		t.Queues++
		return nil
	}))
	topics, err := n.Topics(ctx)
	check(err)
	for _, t := range topics {
		fmt.Printf("%s has %d queues in %s\n", t.Name, t.Queues, t.Metadata)
	}
	// Output:
	// 1 20
	// 2 22
	// readings has 4 queues in celsius
}
