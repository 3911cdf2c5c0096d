package commitlog_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/message"
)

// Append a record to a new log and make it durable. Then reopen the log, read it, and continue it.
func Example() {
	check := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}
	dir, err := os.MkdirTemp("", "commitlog-")
	check(err)
	defer os.RemoveAll(dir)

	run := func(body string) {
		l, err := commitlog.Open(dir, commitlog.Options{SegmentSize: 1 << 20})
		check(err)
		defer l.Close()

		// No file says where the log ends. A scan stops there, at zeros or at a torn write.
		var next, newest int64 // the next offset of the queue, and the last store time
		s := l.Scan(l.Min(), l.Limit(), true)
		defer s.Close()
		for s.Next() {
			v := s.View()
			fmt.Printf("found %d: %s\n", v.QueueOffset(), v.Body())
			next, newest = v.QueueOffset()+1, v.StoreTimestamp()
		}
		if !errors.Is(s.Err(), message.ErrCorrupt) {
			check(s.Err())
		}
		end := s.Offset()
		l.SetMax(end)

		// This fails if the scan has stopped at corruption before further records. The last run may have been killed
		// before its sync, so nothing counts as durable.
		a, err := l.OpenAppender(end, l.Min(), newest, commitlog.AppendOptions{})
		check(err)
		defer a.Close()

		m := message.Message{Topic: "orders", Body: []byte(body)}
		records := []commitlog.Record{{Data: message.AppendRecord(nil, &m, m.BornHost, false), Queue: &next}}
		check(a.Append(records, time.Now().UnixMilli()))
		check(a.Commit(context.Background(), records[0].End()))
		fmt.Printf("appended %d: %s\n", records[0].QueueOffset, body)
	}
	run("paid")
	run("shipped")
	// Output:
	// appended 0: paid
	// found 0: paid
	// appended 1: shipped
}
