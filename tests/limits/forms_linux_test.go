package limits_test

import (
	"context"
	"errors"
	"iter"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker"
	workqueue "github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/schedule"
)

// form is a way to run warmlog. Each has a consumer group that reads the topic.
type form struct {
	name         string
	open         func(*testing.T, *setup) system
	hasCatalogue bool // its topics can have limits of count and bytes
	isInRealTime bool // it needs sockets
}

var forms = []form{
	{name: "store", open: openStore},
	{name: "node", open: openNodeWithWork, hasCatalogue: true},
	{name: "pair", open: openPair, hasCatalogue: true},
	{name: "unequal pair", open: openUnequalPair, hasCatalogue: true},
	{name: "broker", open: openBroker, isInRealTime: true},
}

// storeOptions returns the options for a form without a catalogue.
func (s *setup) storeOptions() warmlog.Options {
	o := s.store
	if s.topic.MaxAge > 0 {
		o.Retention.TopicMaxAge = map[string]time.Duration{topic: s.topic.MaxAge}
	}
	return o
}

func openStore(t *testing.T, s *setup) system {
	var consumed [queues]atomic.Int64
	o := s.storeOptions()
	o.Retention.Readers = func(name string, id int32) iter.Seq2[string, int64] {
		if name != topic {
			return nil
		}
		return maps.All(map[string]int64{group: consumed[id].Load()})
	}
	store, err := warmlog.Open(volume(t, s.megabytes), o)
	must(t, err)
	t.Cleanup(func() { must(t, store.Close()) })
	send := func(m *message.Message) error {
		at, err := store.Append(t.Context(), m)
		if err == nil {
			consumed[m.QueueID].Store(at.QueueOffset)
		}
		return err
	}
	return system{store: store, send: send, isForSpace: isNoSpace, check: func() {}}
}

func openNode(t *testing.T, dir string, o node.Options) *node.Node {
	n, err := node.Open(t.Context(), dir, o)
	must(t, err)
	t.Cleanup(func() { must(t, n.Close()) })
	return n
}

// masterSystem creates the topics at a master.
func masterSystem(t *testing.T, s *setup, n *node.Node) system {
	waitfor.Call(t, "the master", n.Ready)
	for _, s.topic.Name = range []string{topic, quiet} {
		must(t, n.CreateTopic(t.Context(), s.topic))
	}
	send := func(m *message.Message) error {
		_, err := n.Append(t.Context(), m)
		return err
	}
	check := func() {
		waitfor.State(t, "the end of the lag", func() (int64, bool) {
			lags, err := n.Lags(t.Context())
			var sum int64
			for _, lag := range lags {
				sum += lag.Messages()
			}
			return sum, err == nil && len(lags) == queues && sum == 0
		})
	}
	return system{store: n.Store(), send: send, isForSpace: isNoSpace, check: check}
}

// inBackground runs a consumer until the test ends. It must not fail before.
func inBackground(t *testing.T, consume func(context.Context) error) {
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		if err := consume(t.Context()); t.Context().Err() == nil {
			t.Error(err)
		}
	})
}

// openNodeWithWork opens a node whose group is a work queue. Each 50th message is a timer, and one waits throughout.
func openNodeWithWork(t *testing.T, s *setup) system {
	n := openNode(t, volume(t, s.megabytes), node.Options{Store: s.store})
	target := masterSystem(t, s, n)
	scheduler, err := schedule.Open(n.Store(), schedule.Options{})
	must(t, err)
	waiting, err := scheduler.At(t.Context(), &message.Message{Topic: topic}, time.Now().Add(24*time.Hour))
	must(t, err)
	workers, err := workqueue.Open(scheduler, group, workqueue.Options{Topics: []string{topic}})
	must(t, err)
	inBackground(t, func(ctx context.Context) error {
		var b workqueue.Batch
		defer b.Release()
		for {
			err := workers.Pull(ctx, 32, &b)
			if err == nil {
				err = workers.Ack(ctx, b.Leases...)
			}
			if err != nil && !errors.Is(err, workqueue.ErrStale) { // the limit may have removed the message
				return err
			}
		}
	})
	count, send, check := 0, target.send, target.check
	target.send = func(m *message.Message) error {
		if count++; count%50 > 0 || len(m.Body) == maxBody {
			return send(m)
		}
		time.Sleep(100 * time.Millisecond) // the clock stands still while the test is busy
		_, err := scheduler.At(t.Context(), m, time.Now().Add(time.Second))
		return err
	}
	target.check = func() {
		check()
		_, err := scheduler.Message(t.Context(), waiting)
		must(t, err)
	}
	return target
}

func openPair(t *testing.T, s *setup) system { return openPairOn(t, s, s.megabytes) }

// openUnequalPair opens a pair whose master has ample space. As the manual advises, the segments fit the slave's disk.
func openUnequalPair(t *testing.T, s *setup) system {
	s.store.SegmentSize = s.bytes() / 8
	return openPairOn(t, s, 8*s.megabytes)
}

// openPairOn opens a master whose appends wait for its slave, each on a volume of its own.
func openPairOn(t *testing.T, s *setup, megabytesOfMaster int64) system {
	o := node.Options{ClientAddress: "a", Store: s.store, Replication: replication.Options{Name: "a", Acks: 1}}
	bubble.Connect(t, &o.Replication)
	master := openNode(t, volume(t, megabytesOfMaster), o)
	o.ClientAddress, o.Replication.Name, o.Replication.Master = "b", "b", replication.At(o.Replication.Listen)
	bubble.Connect(t, &o.Replication)
	openNode(t, volume(t, s.megabytes), o)
	target := masterSystem(t, s, master)
	target.isForSpace = func(err error) bool { // or that of the slave
		return isNoSpace(err) || errors.Is(err, replication.ErrTooFew) || errors.Is(err, replication.ErrNotHeld)
	}
	inBackground(t, func(ctx context.Context) error {
		o := node.ConsumeOptions{Topic: topic, Group: group, Skip: func(*node.GapError) error { return nil }}
		return master.Consume(ctx, o, func([]message.View) error { return nil })
	})
	return target
}

func openBroker(t *testing.T, s *setup) system {
	b, err := broker.Open(t.Context(), broker.Options{
		Dir: volume(t, s.megabytes), Listen: testport.BrokerAddress(t), HA: testport.Address(t),
		Store: s.storeOptions(),
	})
	must(t, err)
	t.Cleanup(func() { must(t, b.Close()) })
	conn := brokertest.Dial(t, b.Address())
	brokertest.Succeed(t, conn, brokertest.CreateTopic(topic, queues))
	brokertest.Ask(t, conn, brokertest.Pull(group, topic, 0, 0)) // creates the group
	send := func(m *message.Message) error {
		keys := brokertest.Properties(message.PropKeys, m.Keys)
		answer := brokertest.Ask(t, conn, brokertest.Send(topic, int(m.QueueID), string(m.Body), "i", keys))
		if err := brokertest.Err(answer, nil); err != nil {
			return err
		}
		offset := brokertest.Number(t, answer, "queueOffset")
		brokertest.Succeed(t, conn, brokertest.Commit(group, topic, int(m.QueueID), offset))
		return nil
	}
	isForSpace := func(err error) bool { return strings.Contains(err.Error(), warmlog.ErrNoSpace.Error()) }
	return system{store: b.Store(), send: send, isForSpace: isForSpace, check: func() {}}
}
