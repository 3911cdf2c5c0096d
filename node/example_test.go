package node_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

// A node alone stores messages and the offsets of their consumers. Both outlast a restart.
func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "node")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()

	for _, body := range []string{"first", "second"} {
		n, err := node.Open(ctx, dir, node.Options{})
		check(err)
		_, err = n.Append(ctx, &message.Message{Topic: "orders", Body: []byte(body)})
		check(err)

		var batch getmessage.Batch
		request := node.PullRequest{Topic: "orders", Group: "billing", Offset: node.Committed, Wait: time.Minute}
		result, err := n.Pull(ctx, request, &batch)
		check(err)
		for _, record := range batch.Records() {
			fmt.Printf("%d %s\n", record.QueueOffset(), record.Body())
		}
		batch.Release()
		check(n.Commit("orders", "billing", 0, result.NextOffset))
		check(n.Close())
	}
	// Output:
	// 0 first
	// 1 second
}

// A client passes its requests to a table, which chooses their nodes. Here the protocol is a function call, and the
// first node is down.
func ExampleTable() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "node")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	n, err := node.Open(ctx, dir, node.Options{ClientAddress: "b"})
	check(err)
	defer n.Close()
	_, err = n.Append(ctx, &message.Message{Topic: "orders", Body: []byte("first")})
	check(err)

	var batch getmessage.Batch
	defer batch.Release()
	table := node.NewTable("a", "b")
	request := node.PullRequest{Topic: "orders", Group: "billing", Offset: node.Committed, Wait: time.Minute}
	result, err := table.PullContext(ctx, request, func(_ context.Context, address string) (node.PullResult, error) {
		fmt.Println("pull at", address)
		if address != "b" {
			return node.PullResult{}, fmt.Errorf("%s is down", address)
		}
		return n.Pull(ctx, request, &batch)
	})
	check(err)
	fmt.Printf("next: offset %d at %s (%s)\n", result.NextOffset, result.Next.Address, result.Next.Reason)

	check(table.Append(func(address string) error {
		fmt.Println("append at", address)
		_, err := n.Append(ctx, &message.Message{Topic: "orders", Body: []byte("second")})
		return err
	}))
	// Output:
	// pull at a
	// pull at b
	// next: offset 1 at b (at-master)
	// append at b
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
