package replication_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/progress"
	"github.com/warmlog/warmlog/replication"
)

// Replicate a store and the offsets of its consumers, and promote the slave.
func Example() {
	dir, err := os.MkdirTemp("", "warmlog-example")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	ctx := context.Background()
	start := func(name string, o replication.Options) (*warmlog.Store, *replication.Node) {
		// The node of a master changes the role once the store may take messages.
		store, err := warmlog.Open(filepath.Join(dir, name), warmlog.Options{Role: getmessage.Slave})
		if err != nil {
			log.Fatal(err)
		}
		o.Name, o.Listen = name, "127.0.0.1:0"
		node, err := replication.Start(store, o)
		if err != nil {
			log.Fatal(err)
		}
		return store, node
	}

	// Each append waits until one slave has the message.
	master, masterNode := start("a", replication.Options{Acks: 1, AckTimeout: time.Minute})
	copied := progress.NewConsumers(nil)
	received := make(chan struct{}, 1)
	slave, slaveNode := start("b", replication.Options{
		Master: replication.At(masterNode.Address().String()),
		Received: func(d replication.Document) {
			offsets, err := progress.ParseOffsets(d.Name, d.Data)
			if err != nil {
				log.Fatal(err)
			}
			copied.Merge(offsets)
			received <- struct{}{}
		},
	})
	if err := masterNode.WaitForSlaves(ctx); err != nil { // the master takes messages, and the slave is connected
		log.Fatal(err)
	}
	placed, err := master.Append(ctx, &message.Message{Topic: "orders", Body: []byte("one")})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("slaves with the message:", placed.Replicas)

	consumers := progress.NewConsumers(nil)
	consumers.Commit("orders", "billing", 0, 1)
	// Repeat this every few seconds.
	masterNode.SetDocument(replication.Document{Name: "offsets", Data: consumers.Offsets().Encode()})
	<-received

	masterNode.Close()
	master.Close()
	if err := slaveNode.Promote(ctx, false); err != nil {
		log.Fatal(err)
	}
	offset, _ := copied.Offset("orders", "billing", 0)
	_, end, err := slave.QueueBounds(ctx, "orders", 0)
	fmt.Println("continue at", offset, "of", end, err)
	slaveNode.Close()
	slave.Close()
	// Output:
	// slaves with the message: 1
	// continue at 1 of 1 <nil>
}
