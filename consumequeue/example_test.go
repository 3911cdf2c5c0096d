package consumequeue_test

import (
	"context"
	"fmt"
	"os"

	"github.com/warmlog/warmlog/consumequeue"
)

// The entries of a queue are appended, written to its files, and searched by time after it is reopened.
func Example() {
	dir, err := os.MkdirTemp("", "consumequeue")
	check(err)
	defer os.RemoveAll(dir)
	log := &commitLog{} // implements consumequeue.Log
	ctx := context.Background()
	open := func() (queue *consumequeue.Queue, next int64) {
		queue = consumequeue.NewQueue("orders", 0, &consumequeue.Options{
			Dir: dir, FileSize: consumequeue.DefaultFileSize, Log: log,
			// The files have the entries of all records. After a crash, give the offset of the last Flush that
			// was synced, and append the entries of the later records again.
			Recovered: log.end,
		})
		_, next, err := queue.Bounds(ctx)
		check(err)
		return queue, next
	}

	const size = 100
	for range 2 {
		queue, next := open()
		fmt.Println("the queue continues at", next)
		for i := range int64(3) {
			queue.Append(log.add(next+i, 0, size, 0).entry.AppendTo(nil))
		}
		_, _, err = queue.Flush(log.end, nil)
		check(err)
		queue.Close()
	}

	queue, _ := open()
	defer queue.Close()
	entries, err := queue.Read(2, 1, nil)
	check(err)
	fmt.Println("message 2 is at", consumequeue.Decode(entries).Offset)

	storeTime := func(e consumequeue.Entry) (int64, bool) { return 1000 + e.Offset/size, true }
	first, err := queue.OffsetByTime(ctx, 1003, consumequeue.Lower, 0, storeTime)
	check(err)
	fmt.Println("the first message since 1003 is", first)
	// Output:
	// the queue continues at 0
	// the queue continues at 3
	// message 2 is at 200
	// the first message since 1003 is 3
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
