package node_test

import (
	"context"
	"errors"
	"math"
	"testing"

	"github.com/warmlog/warmlog/getmessage"
	workqueue "github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

// batchReader passes the first batch of a request for a number of messages of queue 0 to a tally.
type batchReader func(ctx context.Context, m *member, messages int, c *tally) error

var batchReaders = map[string]batchReader{
	"Store.Pull": func(ctx context.Context, m *member, messages int, c *tally) error {
		var b getmessage.Batch
		defer b.Release()
		err := m.Store().Pull(ctx, &getmessage.Request{Topic: topic, MaxMessages: messages}, &b)
		c.add(b.Records())
		return err
	},
	"Node.Pull": func(ctx context.Context, m *member, messages int, c *tally) error {
		var b getmessage.Batch
		defer b.Release()
		_, err := m.Pull(ctx, node.PullRequest{Topic: topic, MaxMessages: messages, Stay: true}, &b)
		c.add(b.Records())
		return err
	},
	"Consume": func(ctx context.Context, m *member, messages int, c *tally) error {
		o, enough := node.ConsumeOptions{Topic: topic, Group: group, MaxMessages: messages}, errors.New("enough")
		err := m.Consume(ctx, o, func(records []message.View) error {
			c.add(records)
			return enough
		})
		if errors.Is(err, enough) {
			return nil
		}
		return err
	},
	"work queue": func(ctx context.Context, m *member, messages int, c *tally) error {
		scheduler, workers := m.openWorkers()
		defer func() { storetest.Must(m.t, scheduler.Close()) }()
		var b workqueue.Batch
		defer b.Release()
		err := workers.Pull(ctx, messages, &b)
		c.add(b.Records())
		return err
	},
}

// backlogPlace opens a master whose queue 0 has placedMessages of 1 KiB in one kind of place.
type backlogPlace func(t *testing.T, s setting) *member

const placedMessages = 900

var backlogPlaces = map[string]backlogPlace{
	"own log": func(t *testing.T, s setting) *member {
		m := newMember(t, "a", smallSegments, s)
		m.options.Store.QueueFileSize = 2000
		m.open().spread(1, placedMessages)
		return m
	},
	"backlog at a slave": func(t *testing.T, s setting) *member {
		master, _ := openSupplied(t, 1, placedMessages, s)
		return master
	},
	"history at a slave": func(t *testing.T, s setting) *member {
		master, slave := openPair(t, smallSegments, s)
		master.spread(1, placedMessages)
		slave.supplies(master)
		master.expireAll(slave)
		return master
	},
	"archive": func(t *testing.T, s setting) *member {
		master, slave := openPair(t, archiving(t.TempDir()), s)
		master.spread(1, placedMessages)
		return (&archivedPair{t, master, slave}).settle().master
	},
}

// checkRequestsFor500 checks how many messages each reader gets from each place, with some limits of the store.
func checkRequestsFor500(t *testing.T, limits getmessage.Limits, atLeast, atMost int64) {
	bubble.Each(t, backlogPlaces, func(t *testing.T, open backlogPlace) {
		m := open(t, func(m *member) { m.options.Store.Limits = limits })
		for name, read := range batchReaders {
			received := newTally(t, 0)
			waitfor.Call(t, name, func(ctx context.Context) error { return read(ctx, m, 500, received) })
			if received.count < atLeast || received.count > atMost {
				t.Errorf("%s gets %d messages", name, received.count)
			}
		}
	})
}

func TestRequestFor500MessagesGetsThem(t *testing.T) {
	checkRequestsFor500(t, getmessage.Limits{MemoryBytes: 1 << 20}, 500, 500)
}

func TestRequestFor500MessagesStaysWithin256KiB(t *testing.T) {
	checkRequestsFor500(t, getmessage.Limits{}, 200, 255)
}

func TestOnlyMaxBytesAndLimitsRaiseTheBytesOfABatch(t *testing.T) {
	const size = 64 << 10 // of a body; a record is a little larger
	type row struct {
		limits  getmessage.Limits
		request getmessage.Request
		want    int
	}
	rows := []row{
		{request: getmessage.Request{}, want: 3},
		{request: getmessage.Request{MaxMessages: 100}, want: 3},
		{request: getmessage.Request{MaxMessages: 100, MaxBytes: 8 << 20}, want: 100},
		{request: getmessage.Request{MaxMessages: math.MaxInt}, want: 3},
		{request: getmessage.Request{MaxMessages: math.MaxInt, MaxBytes: 64 << 20}, want: 140},
		{request: getmessage.Request{MaxMessages: 100, MaxBytes: 10 * size}, want: 9},
		{getmessage.Limits{MemoryMessages: 40}, getmessage.Request{MaxMessages: 100}, 3},
		{getmessage.Limits{MemoryMessages: 40}, getmessage.Request{MaxMessages: 100, MaxBytes: 8 << 20}, 40},
		{getmessage.Limits{MemoryBytes: 8 << 20}, getmessage.Request{MaxMessages: math.MaxInt}, 127},
		{getmessage.Limits{MemoryBytes: 10 * size}, getmessage.Request{MaxMessages: 100, MaxBytes: 64 << 20}, 9},
	}
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a")
		m.options.Store.Policy = getmessage.Hybrid
		m.open()
		for range 140 {
			_, err := m.Append(t.Context(), &message.Message{Topic: topic, Body: make([]byte, size)})
			storetest.Must(t, err)
		}
		for _, r := range rows {
			m.close()
			m.options.Store.Limits, r.request.Topic = r.limits, topic
			var b getmessage.Batch
			storetest.Must(t, m.open().Store().Get(t.Context(), &r.request, &b))
			if got := len(b.Records()); got != r.want {
				t.Errorf("%+v: the batch has %d messages", r, got)
			}
			b.Release()
		}
	})
}
