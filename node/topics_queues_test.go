package node_test

import (
	"errors"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	workqueue "github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/schedule"
)

// takesQueue checks whether an append to a queue of the topic succeeds.
func (m *member) takesQueue(id int32, want bool) {
	m.t.Helper()
	_, err := m.Append(m.t.Context(), &message.Message{Topic: topic, QueueID: id})
	if want && err != nil || !want && !errors.Is(err, node.ErrInvalid) {
		m.t.Errorf("an append to queue %d returns %v", id, err)
	}
}

func TestOnlyANumberOfQueuesThatTheUserHasSetBinds(t *testing.T) {
	limit := func(t *node.Topic) { t.MaxMessages = 100 }
	type row struct {
		prepare func(*member)
		binds   bool
	}
	bubble.Each(t, map[string]row{
		"created with a limit": {prepare: func(m *member) { m.create(node.Topic{Name: topic, MaxMessages: 100}) }},
		"given a limit": {prepare: func(m *member) {
			m.takesQueue(2, true)
			m.changeTopic(topic, limit)
		}},
		"created with one queue": {binds: true, prepare: func(m *member) {
			m.create(node.Topic{Name: topic, Queues: 1})
		}},
		"given a number, then a limit": {binds: true, prepare: func(m *member) {
			m.create(node.Topic{Name: topic})
			m.changeTopic(topic, func(t *node.Topic) { t.Queues = 4 })
			m.changeTopic(topic, limit)
		}},
	}, func(t *testing.T, r row) {
		master, slave := openPair(t, synchronous)
		r.prepare(master)
		master.takesQueue(7, !r.binds)
		master.close()
		master.open().fill("ready", 1)
		master.takesQueue(8, !r.binds)
		slave.follows(master)
		slave.killed().takesQueue(9, !r.binds)
	})
}

func TestNumberOfQueuesThatABrokerHasChangedDoesNotBind(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a").open()
		m.create(node.Topic{Name: topic, Queues: 4})
		m.close()
		path := m.dir + "/config/topics.json"
		table, origin, err := tables.LoadTopics(path)
		storetest.Must(t, err)
		entry := table.Table[topic]
		entry.ReadQueues, entry.WriteQueues = 2, 2
		table.Table[topic] = entry
		storetest.Must(t, tables.NewFile(path, origin).Save(table.Encode()))
		m.open().takesQueue(3, true)
	})
}

func TestNumberOfQueuesBindsEachCallOfAProducer(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		ctx, m := t.Context(), newMember(t, "a").open()
		m.create(node.Topic{Name: topic, Queues: 2}, node.Topic{Name: "%RETRY%" + group, Queues: 1})
		levels := schedule.Levels{Delays: []time.Duration{time.Second}}
		scheduler, err := schedule.Open(m.Store(), schedule.Options{Levels: levels})
		storetest.Must(t, err)
		defer scheduler.Close()
		workers, err := workqueue.Open(scheduler, group, workqueue.Options{Topics: []string{"jobs"}})
		storetest.Must(t, err)
		appendOne := func(one *message.Message) error {
			_, err := m.Append(ctx, one)
			return err
		}
		for name, accept := range map[string]func(*message.Message) error{
			"Append": appendOne,
			"At": func(one *message.Message) error {
				_, err := scheduler.At(ctx, one, time.Now().Add(time.Second))
				return err
			},
			"Delay": func(one *message.Message) error {
				one.Properties = []message.Property{{Name: message.PropDelay, Value: "1"}}
				scheduler.Delay(one)
				return appendOne(one)
			},
			"Forward": func(one *message.Message) error {
				var b workqueue.Batch
				defer b.Release()
				storetest.Must(t, errors.Join(appendOne(&message.Message{Topic: "jobs"}), workers.Pull(ctx, 1, &b)))
				return workers.Forward(ctx, b.Leases[0], one)
			},
		} {
			if err := accept(&message.Message{Topic: topic, QueueID: 2}); !errors.Is(err, node.ErrInvalid) {
				t.Errorf("%s for a third queue: %v", name, err)
			}
			storetest.Must(t, accept(&message.Message{Topic: topic, QueueID: 1}))
			storetest.Must(t, accept(&message.Message{Topic: "%RETRY%" + group, QueueID: 5}))
		}
		time.Sleep(time.Minute)
		if end, err := m.Store().QueueEnd(ctx, topic, 1); end != 4 {
			t.Errorf("%d of 4 accepted messages have arrived: %v", end, err)
		}
	})
}

func TestQueuesOfACreatedTopicAreEmpty(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		ctx := t.Context()
		master, slave := openPair(t, synchronous)
		master.create(node.Topic{Name: topic, Queues: 2})
		slave.follows(master)
		for _, s := range []*warmlog.Store{master.Store(), slave.Store()} {
			first, end, err := s.QueueBounds(ctx, topic, 1)
			last, endErr := s.QueueEnd(ctx, topic, 1)
			found, timeErr := s.OffsetByTime(ctx, topic, 1, 1, consumequeue.Lower)
			offsets, errs := storetest.Messages(t, s, topic, 1)
			if err := errors.Join(append(errs, err, endErr, timeErr)...); err != nil || first|end|last|found != 0 {
				const format = "the queue has %d to %d, ends at %d, finds %d, and has %v: %v"
				t.Errorf(format, first, end, last, found, offsets, err)
			}
			if _, err := s.QueueEnd(ctx, topic, 2); !errors.Is(err, warmlog.ErrUnknownQueue) {
				t.Errorf("a third queue: %v", err)
			}
		}
		storetest.Must(t, errors.Join(master.Trim(ctx, topic, 1, 0), master.DeleteTopic(ctx, topic)))
		if _, err := master.Store().QueueEnd(ctx, topic, 1); !errors.Is(err, warmlog.ErrUnknownQueue) {
			t.Errorf("after the deletion: %v", err)
		}
	})
}
