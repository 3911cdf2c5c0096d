// This program appends a message to the store in a directory, and prints all messages of its queue.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/message"
)

func main() {
	ctx := context.Background()
	store, err := warmlog.Open(os.Args[1], warmlog.Options{SegmentSize: 1 << 20})
	if err != nil {
		log.Fatal(err)
	}
	if _, err := store.Append(ctx, &message.Message{Topic: "words", Body: []byte(os.Args[2])}); err != nil {
		log.Fatal(err)
	}
	for v, err := range store.Messages(ctx, "words", 0, 0) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%d %s\n", v.QueueOffset(), v.Body())
	}
	if err := store.Close(); err != nil {
		log.Fatal(err)
	}
}
