package getmessage_test

import (
	"context"
	"fmt"
	"net/netip"
	"time"

	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/pagecache"
)

// memoryLog is a commit log in memory.
type memoryLog []byte

func (l memoryLog) Bounds() (min, max int64) { return 0, int64(len(l)) }
func (l memoryLog) Map(int64) (int64, []byte, pagecache.Mapping, error) {
	return 0, l, resident{}, nil
}
func (l memoryLog) Fresh() int64                              { return 0 } // all of it is resident
func (l memoryLog) ReadCold(b []byte, off int64) (int, error) { return copy(b, l[off:]), nil }
func (l memoryLog) Reaches(int64) bool                        { return true }
func (l memoryLog) Corruption(off int64, err error) *message.CorruptionError {
	return &message.CorruptionError{File: "log", Offset: off, Err: err}
}

type resident struct{}

func (resident) Release() {}
func (resident) Lookup(off, n int64) (pagecache.Presence, time.Duration) {
	return pagecache.InMemory, 0
}
func (resident) Query(off, n int64) pagecache.Answer {
	return pagecache.Answer{Presence: pagecache.InMemory}
}

// memoryQueue is a consume queue in memory: encoded entries.
type memoryQueue []byte

func (q memoryQueue) Bounds(context.Context) (min, max int64, err error) {
	return 0, int64(len(q) / consumequeue.EntrySize), nil
}
func (q memoryQueue) Slice(off int64) ([]byte, getmessage.Ref, error) {
	return q[off*consumequeue.EntrySize:], nil, nil
}
func (q memoryQueue) FileEntries() int64                         { return 300_000 }
func (q memoryQueue) Rebuild(context.Context, int64, bool) error { return nil }
func (q memoryQueue) Available(int64) bool                       { return true }
func (q memoryQueue) Corruption(off int64, err error) *message.CorruptionError {
	return &message.CorruptionError{File: "queue", Offset: off * consumequeue.EntrySize, Err: err}
}

// A pull from an own implementation of log and queue.
func Example() {
	var log memoryLog
	var queue memoryQueue
	host := netip.MustParseAddrPort("127.0.0.1:10911")
	for i, tag := range []string{"paid", "refunded", "paid"} {
		m := &message.Message{Topic: "orders", Tags: tag, BornHost: host, Body: fmt.Appendf(nil, "order %d", i)}
		at := len(log)
		log = message.AppendRecord(log, m, host, false)
		message.Stamp(log[at:], int64(i), int64(at), time.Now().UnixMilli(), false)
		e := consumequeue.Entry{Offset: int64(at), Size: int32(len(log) - at), TagCode: int64(message.JavaHash([]byte(tag)))}
		queue = e.AppendTo(queue)
	}

	limits, err := getmessage.Limits{}.WithDefaults()
	if err != nil {
		panic(err)
	}
	reader := getmessage.Reader{Log: log, Limits: limits, Threshold: func() int64 { return 1 << 30 }}
	var batch getmessage.Batch
	defer batch.Release()
	request := getmessage.Request{Group: "billing", Topic: "orders", Filter: getmessage.NewTagFilter("paid", false)}
	for {
		if err := reader.Get(context.Background(), queue, &request, &batch); err != nil {
			panic(err)
		}
		fmt.Println(batch.Status, "next offset", batch.NextOffset)
		for _, record := range batch.Records() {
			fmt.Printf("  %d: %s\n", record.QueueOffset(), record.Body())
		}
		if batch.Status == getmessage.OffsetOverflowOne {
			return
		}
		request.Offset = batch.NextOffset
	}

	// Output:
	// FOUND next offset 3
	//   0: order 0
	//   2: order 2
	// OFFSET_OVERFLOW_ONE next offset 3
}
