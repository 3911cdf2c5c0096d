package warmlog_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/message"
)

// Append messages, consume some, and resume after a restart.
func Example() {
	dir, err := os.MkdirTemp("", "warmlog-example")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	ctx := context.Background()

	store, err := warmlog.Open(dir, warmlog.Options{})
	if err != nil {
		log.Fatal(err)
	}
	for _, body := range []string{"one", "two", "three"} {
		if _, err := store.Append(ctx, &message.Message{Topic: "orders", Body: []byte(body)}); err != nil {
			log.Fatal(err)
		}
	}
	next := consume(ctx, store, 0, 2)
	if err := store.Close(); err != nil {
		log.Fatal(err)
	}

	fmt.Println("restart")
	if store, err = warmlog.Open(dir, warmlog.Options{}); err != nil {
		log.Fatal(err)
	}
	defer store.Close()
	consume(ctx, store, next, 32)
	// Output:
	// 0 one
	// 1 two
	// restart
	// 2 three
}

// consume prints up to limit messages of the queue orders/0, and returns the offset to continue at.
func consume(ctx context.Context, store *warmlog.Store, offset int64, limit int) int64 {
	var batch getmessage.Batch // reused for each pull
	defer batch.Release()
	for limit > 0 {
		req := getmessage.Request{Group: "billing", Topic: "orders", QueueID: 0, Offset: offset, MaxMessages: limit}
		if err := store.Get(ctx, &req, &batch); err != nil {
			log.Fatal(err)
		}
		if batch.Status != getmessage.Found {
			break // the end of the queue
		}
		for _, record := range batch.Records() {
			fmt.Printf("%d %s\n", record.QueueOffset(), record.Body())
		}
		offset, limit = batch.NextOffset, limit-len(batch.Records())
	}
	return offset
}

// Consume a queue in batches, and wait when there is nothing to read.
func ExampleStore_Pull() {
	dir, err := os.MkdirTemp("", "warmlog-example")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	store, err := warmlog.Open(dir, warmlog.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer store.Close()
	ctx := context.Background()
	go func() {
		for _, tag := range []string{"paid", "refunded", "paid"} {
			time.Sleep(10 * time.Millisecond)
			store.AppendAsync(&message.Message{Topic: "orders", Tags: tag}, warmlog.Written, nil)
		}
	}()

	var batch getmessage.Batch
	defer batch.Release()
	req := getmessage.Request{Topic: "orders", Filter: getmessage.NewTagFilter("paid", true), Advance: true}
	for req.Offset < 3 { // a real consumer does not end
		if err := store.Pull(ctx, &req, &batch); err != nil {
			log.Fatal(err)
		}
		for _, record := range batch.Records() {
			fmt.Println(record.QueueOffset(), string(record.Tags()))
		}
	}
	// Output:
	// 0 paid
	// 2 paid
}

// Follow a queue beside the writer of the store, which can be another process or a RocketMQ broker.
func ExampleStore_Follow() {
	dir, err := os.MkdirTemp("", "warmlog-example")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	store, err := warmlog.Open(dir, warmlog.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer store.Close()
	ctx := context.Background()
	reader, err := warmlog.Open(dir, warmlog.Options{ReadOnly: true})
	if err != nil {
		log.Fatal(err)
	}
	defer reader.Close()
	for _, body := range []string{"one", "two"} {
		store.AppendAsync(&message.Message{Topic: "orders", Body: []byte(body)}, warmlog.Written, nil)
	}
	for item, err := range reader.FollowFrom(ctx, "orders", 0, warmlog.Position{}) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%s, resume at %d\n", item.Body(), item.Next)
		if item.Next == 2 {
			break // a real consumer keeps waiting
		}
	}
	// Output:
	// one, resume at 1
	// two, resume at 2
}

// Find the offset of the first message that was stored at a time or later.
func ExampleStore_OffsetByTime() {
	dir, err := os.MkdirTemp("", "warmlog-example")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	store, err := warmlog.Open(dir, warmlog.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer store.Close()
	ctx := context.Background()
	placed, err := store.Append(ctx, &message.Message{Topic: "orders"})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(store.OffsetByTime(ctx, "orders", 0, placed.StoreTimestamp, consumequeue.Lower))
	fmt.Println(store.OffsetByTime(ctx, "orders", 0, placed.StoreTimestamp+1, consumequeue.Lower))
	// Output:
	// 0 <nil>
	// 1 <nil>
}

// Find messages by key.
func ExampleStore_FindByKey() {
	dir, err := os.MkdirTemp("", "warmlog-example")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	store, err := warmlog.Open(dir, warmlog.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer store.Close()
	ctx := context.Background()
	_, err = store.Append(ctx, &message.Message{Topic: "orders", Keys: "order-7", Body: []byte("paid")})
	if err != nil {
		log.Fatal(err)
	}
	found, err := store.FindByKey(ctx, warmlog.KeyQuery{Topic: "orders", Key: "order-7"})
	if err != nil {
		log.Fatal(err)
	}
	for _, off := range found.Offsets {
		record, _, err := store.Record(off, nil)
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%s\n", record.Body())
	}
	// Output: paid
}
