// Topics writes a store with topics, deletions and headers. The tests build it with the source of a release, and
// topics_linux_test.go says what they expect.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/archive"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

func main() {
	dir := flag.String("dir", "", "directory of the store")
	bucket := flag.String("archive", "", "directory of its archive, if it has one")
	isKilled := flag.Bool("killed", false, "exit without closing the node")
	flag.Parse()

	ctx := context.Background()
	o := warmlog.Options{SegmentSize: 64 << 10, QueueFileSize: 2000, IndexEntries: 4096}
	o.Retention.Interval = time.Hour
	if *bucket != "" {
		o.Archive.Bucket, o.Retention.MaxBytes = archive.Dir(*bucket), 256<<10
	}
	n, err := node.Open(ctx, *dir, node.Options{Store: o, SaveInterval: time.Hour})
	check(err)
	put := func(topic string, from, to int) {
		for offset := from; offset < to; offset++ {
			_, err := n.Append(ctx, &message.Message{
				Topic: topic, Body: fmt.Appendf(nil, "%1000d", offset),
				Headers: []message.Header{{Name: "TAGS", Value: []byte{0, 1, 2, 0xff}}, {Name: " ä "}},
			})
			check(err)
		}
	}
	retain := func() {
		if *bucket != "" {
			check(n.Store().FlushArchive(ctx))
		}
		_, err := n.Store().Retain(ctx)
		check(err)
	}

	const century = 100 * 365 * 24 * time.Hour
	for _, t := range []node.Topic{
		{Name: "events", Queues: 2, Metadata: []byte{0, 0xff}, MaxAge: node.Forever},
		{Name: "counted", MaxMessages: 5},
		{Name: "sized", MaxBytes: 4000},
		{Name: "again", Queues: 4, MaxMessages: 100},
		{Name: "gone"},
	} {
		check(n.CreateTopic(ctx, t))
	}
	put("gone", 0, 3)
	put("again", 0, 6)
	put("events", 0, 400)
	put("counted", 0, 12)
	put("sized", 0, 12)
	check(n.Commit("events", "billing", 0, 20))
	check(n.Commit("events", "dismissed", 0, 30))
	check(n.Commit("again", "billing", 0, 6))
	check(n.FlushOffsets(ctx))
	retain()
	check(n.Trim(ctx, "events", 0, 7))
	check(n.DeleteTopic(ctx, "gone"))
	retain()

	// The archive lacks these changes, and so may the snapshots of a killed store.
	check(n.DeleteTopic(ctx, "again"))
	check(n.DeleteGroup("dismissed"))
	check(n.CreateTopic(ctx, node.Topic{Name: "again"}))
	check(n.CreateTopic(ctx, node.Topic{Name: "empty", Queues: 3}))
	check(n.ChangeTopic(ctx, "sized", func(t *node.Topic) error {
		t.MaxAge = century
		return nil
	}))
	put("again", 0, 2)
	put("events", 400, 403)
	if !*isKilled {
		check(n.Close())
	}
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}
