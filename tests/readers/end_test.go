package readers_test

import (
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

// A reader stops when NextOffset reaches MaxOffset. It must then have each message whose append has returned, although
// the queue had only the earlier ones when its pull began.
func TestReaderThatStopsAtMaxOffsetHasEveryAppendedMessage(t *testing.T) {
	t.Parallel()
	type scenario struct {
		filter                               getmessage.Filter
		trims, isAsync, usesNode, isReadOnly bool
	}
	storetest.Each(t, map[string]scenario{
		"plain":                  {},
		"filter":                 {filter: getmessage.NewTagFilter(tag, true)},
		"filter without a match": {filter: getmessage.NewTagFilter("other", true)},
		"trimmed":                {trims: true},
		"AppendAsync":            {isAsync: true},
		"node":                   {usesNode: true},
		"read-only":              {isReadOnly: true},
		"read-only and trimmed":  {isReadOnly: true, trims: true},
	}, func(t *testing.T, c scenario) {
		ctx, dir := t.Context(), t.TempDir()
		n, err := node.Open(ctx, dir, node.Options{Store: warmlog.Options{SegmentSize: 1 << 20, NoIndex: true}})
		must(t, err)
		defer n.Close()
		writer, reader := n.Store(), n.Store()
		add := func() {
			m, done := &message.Message{Topic: topic, Tags: tag, Body: []byte("m")}, make(chan error, 1)
			if c.isAsync {
				parts.Of(writer).AppendAsync(m, false, func(_ parts.Appended, err error) { done <- err })
				must(t, waitfor.Receive(t, "the result of the append", done))
				return
			}
			_, err := writer.Append(ctx, m)
			must(t, err)
		}
		add()
		if c.isReadOnly {
			reader = storetest.Open(t, dir, warmlog.Options{})
		}
		var b getmessage.Batch
		defer b.Release()
		pull := func(offset int64) (err error) {
			if c.usesNode {
				_, err = n.Pull(ctx, node.PullRequest{Topic: topic, Offset: offset}, &b)
				return err
			}
			return reader.Get(ctx, &getmessage.Request{Topic: topic, Offset: offset, Filter: c.filter}, &b)
		}
		// In each round the reader's queue has one new message, and a second one is appended just before the pull.
		for offset := int64(1); offset < 100; offset += 2 {
			add()
			if c.trims && offset%20 == 1 {
				must(t, writer.Trim(ctx, topic, 0, offset))
			}
			_, err := reader.QueueEnd(ctx, topic, 0)
			must(t, err)
			add()
			for must(t, pull(offset)); b.NextOffset < b.MaxOffset; {
				must(t, pull(b.NextOffset))
			}
			if b.NextOffset != offset+2 {
				t.Fatalf("the reader stops at %d, the queue ends at %d", b.NextOffset, offset+2)
			}
		}
	})
}
