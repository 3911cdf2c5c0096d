package consumequeue_test

import (
	"context"
	"fmt"
	"os"

	"github.com/warmlog/warmlog/consumequeue"
)

// sliceLog stands in for a commit log whose records all belong to one queue. A queue asks its log whether an entry is
// right, and rebuilds wrong ones from it. examples/engine has the same for package commitlog.
type sliceLog struct {
	entries []consumequeue.Entry // by queue offset
	end     int64                // physical offset
}

func (l *sliceLog) Min() int64        { return 0 }
func (l *sliceLog) Dispatched() int64 { return l.end }

func (l *sliceLog) Holds(_ string, _ int32, off int64, e consumequeue.Entry) bool {
	return off >= 0 && off < int64(len(l.entries)) && l.entries[off] == e
}

func (l *sliceLog) Scan(
	_ context.Context, _ string, _ int32, from, to int64, found func(int64, consumequeue.Entry) error,
) error {
	for off, e := range l.entries {
		if e.Offset < from || e.Offset >= to {
			continue
		}
		if err := found(int64(off), e); err != nil {
			return err
		}
	}
	return nil
}

// write adds a record, and returns its entry.
func (l *sliceLog) write(size int32) consumequeue.Entry {
	e := consumequeue.Entry{Offset: l.end, Size: size}
	l.entries, l.end = append(l.entries, e), e.End()
	return e
}

// The entries of a queue are appended, written to its files, and searched by time after it is reopened.
func Example() {
	dir, err := os.MkdirTemp("", "consumequeue")
	check(err)
	defer os.RemoveAll(dir)
	log := &sliceLog{}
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
		for range 3 {
			queue.Append(log.write(size).AppendTo(nil))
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
