package pubsub_test

import (
	"bytes"
	"compress/zlib"
	"errors"
	"log"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	record "github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/watermill/pubsub"
)

func TestPromotionLosesNothing(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		durable := pubsub.SubscriberConfig{ConsumerGroup: "billing", Durable: true}
		atMaster, atSlave := master.subscribe(t, durable), slave.subscribe(t, durable)
		master.publish(t, 0, 100)
		atSlave.expectNothing()
		err := slave.publisher(t).Publish(topic, message.NewMessage("refused", nil))
		if _, ok := errors.AsType[*node.NotMasterError](err); !ok {
			t.Errorf("Publish at the slave: %v", err)
		}
		atMaster.ack(0, 40)
		inFlight := atMaster.expect(40)

		master.machine.SetFault(slave.machine, memnet.Fault{Cut: memnet.Reset})
		slave.machine.SetFault(master.machine, memnet.Fault{Cut: memnet.Reset})
		must(t, slave.Promote(t.Context(), true))
		master.machine.SetFault(slave.machine, memnet.Fault{})
		slave.machine.SetFault(master.machine, memnet.Fault{})
		waitfor.Call(t, "the new master", slave.Ready)

		inFlight.Nack()
		atMaster.expectNothing()
		slave.publish(t, 100, 110)
		atSlave.ack(40, 110)
		atSlave.expectNothing()
	})
}

func TestForwardingSlaveInitializesAndPublishes(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t, func(m *member) { m.options.Forward = true })
		must(t, slave.subscriber(t, billing).SubscribeInitialize(topic))
		if err := master.CreateTopic(t.Context(), node.Topic{Name: topic}); !errors.Is(err, node.ErrTopicExists) {
			t.Errorf("the topic at the master: %v", err)
		}
		atMaster, atSlave := master.subscribe(t, billing), slave.subscribe(t, billing)
		slave.publish(t, 0, 10)
		master.publish(t, 10, 20)
		atMaster.ack(0, 20)
		atMaster.expectNothing()
		atSlave.expectNothing()
	})
}

func TestRestartContinuesAfterTheLastAck(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t).open(t)
		m.publish(t, 0, 100)
		for i := 0; i < 100; i += 5 {
			s := m.subscribe(t, billing)
			s.ack(i, i+5)
			if i%10 == 0 {
				s.expect(i + 5) // without an Ack
			}
			must(t, s.Close())
			must(t, m.Close())
			m.open(t)
		}
		m.subscribe(t, billing).expectNothing()
	})
}

func TestNackRepeatsAnUnchangedMessageAfterAPause(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t).open(t)
		sent := message.NewMessage("\x00\xff", []byte("payload"))
		sent.Metadata = message.Metadata{"": "", "\x01": "\x02\xff", "UNIQ_KEY": "a", "_watermill_message_uuid": "b"}
		must(t, m.publisher(t).Publish(topic, sent))
		s := m.subscribe(t, billing)
		first := s.next()
		first.Payload[0], first.Metadata["added"] = 'P', "by the handler"
		first.Nack()
		nacked := time.Now()
		second := s.next()
		if pause := time.Since(nacked); pause != 100*time.Millisecond {
			t.Errorf("the pause was %v", pause)
		}
		must(t, s.Close())
		must(t, m.Close()) // unmaps the record
		if !second.Equals(sent) {
			t.Errorf("got %+v, want %+v", second, sent)
		}
	})
}

func TestSubscriptionsOfAGroupTakeOver(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t).open(t)
		m.publish(t, 0, 4)
		first := m.subscribe(t, billing)
		first.ack(0, 2)
		second := m.subscribe(t, billing)
		second.expectNothing()
		m.subscribe(t, pubsub.SubscriberConfig{ConsumerGroup: "other"}).ack(0, 4)
		first.expect(2)
		must(t, first.Close())
		second.ack(2, 4)
	})
}

func TestClosingTheNodeClosesTheChannels(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		master.publish(t, 0, 1)
		active := master.subscribe(t, billing)
		inFlight := active.expect(0)
		all := []subscription{active, master.subscribe(t, billing), slave.subscribe(t, billing)}
		must(t, master.Close())
		must(t, slave.Close())
		inFlight.Ack()
		for i, s := range all {
			if m := s.next(); m != nil {
				t.Errorf("subscription %d has delivered %+v", i, m)
			}
		}
	})
}

func TestSkipPassesTrimmedAndInvalidRecords(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		var compressed bytes.Buffer
		w := zlib.NewWriter(&compressed)
		_, err := w.Write([]byte("payload"))
		must(t, errors.Join(err, w.Close()))
		m := newMember(t).open(t)
		m.publish(t, 0, 2)
		s := m.subscribe(t, billing)
		s.ack(0, 1)
		must(t, s.Close())
		_, err = m.Put(t.Context(), warmlog.PutOptions{},
			&record.Message{Topic: topic, SysFlag: record.SysFlagCompressed, Body: []byte("no zlib")},
			&record.Message{Topic: topic, SysFlag: record.SysFlagCompressed, Body: compressed.Bytes()})
		must(t, err)
		must(t, m.Trim(t.Context(), topic, 0, 2))

		var causes []error
		skipping := billing
		skipping.Skip = func(cause error) error {
			causes = append(causes, cause)
			return nil
		}
		if got := m.subscribe(t, skipping).next(); string(got.Payload) != "payload" || got.UUID == "" {
			t.Errorf("got %+v", got)
		}
		if len(causes) != 2 || !errors.As(causes[0], new(*node.GapError)) {
			t.Errorf("skipped %v, want the trimmed and the invalid message", causes)
		}
	})
}

func TestSubscriptionWaitsAtAGapAndLogsWhy(t *testing.T) {
	second := func(t *testing.T, m *member, r record.Message) warmlog.Appended {
		r.Topic = topic
		placed, err := m.Append(t.Context(), &r)
		must(t, err)
		return placed
	}
	gaps := map[string]func(*testing.T, *member){
		"trimmed": func(t *testing.T, m *member) {
			second(t, m, record.Message{})
			must(t, m.Trim(t.Context(), topic, 0, 2))
		},
		"corrupt": func(t *testing.T, m *member) {
			at := second(t, m, record.Message{Body: make([]byte, 100)}).PhysicalOffset
			must(t, m.Close())
			storetest.FlipInLog(t, m.dir, m.options.Store.SegmentSize, at+storetest.InBody)
			m.open(t)
		},
		"invalid": func(t *testing.T, m *member) {
			second(t, m, record.Message{SysFlag: record.SysFlagCompressed, Body: []byte("no zlib")})
		},
	}
	waits := func(t *testing.T, addGap func(*testing.T, *member)) {
		var logged bytes.Buffer
		defer log.SetOutput(log.Writer())
		log.SetOutput(&logged) // where slog writes by default
		m := newMember(t).open(t)
		m.publish(t, 0, 1)
		must(t, m.Commit(topic, billing.ConsumerGroup, 0, 1))
		addGap(t, m)
		m.publish(t, 2, 3)

		s := m.subscribe(t, billing)
		time.Sleep(time.Minute)
		s.expectNothing()
		must(t, m.Reset(topic, billing.ConsumerGroup, 0, 2))
		s.ack(2, 3)
		must(t, s.Close())
		if strings.Count(logged.String(), "SubscriberConfig.Skip") != 1 {
			t.Errorf("the log is %q, want one line with the remedy", &logged)
		}
	}
	for name, addGap := range gaps { // one at a time, because they share the logger of the process
		t.Run(name, func(t *testing.T) { bubble.RunAlone(t, func(t *testing.T) { waits(t, addGap) }) })
	}
}

func TestSubscribeInitializeCreatesTheTopicOnce(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		for _, m := range []*member{slave, master, master, slave} {
			var s message.SubscribeInitializer = m.subscriber(t, billing)
			must(t, s.SubscribeInitialize(topic))
		}
		if created, err := master.Topic(t.Context(), topic); err != nil || created.Queues != 1 {
			t.Errorf("the topic is %+v: %v", created, err)
		}
	})
}

func TestInvalidCallsFailAtOnce(t *testing.T) {
	m := newMember(t).open(t)
	p, s := m.publisher(t), m.subscriber(t, billing)
	refused := func(err error, part string) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Errorf("error %v, want one about %q", err, part)
		}
	}
	_, err := pubsub.NewPublisher(nil)
	refused(err, "node")
	_, err = pubsub.NewSubscriber(m.Node, pubsub.SubscriberConfig{}, nil)
	refused(err, "ConsumerGroup")
	_, err = pubsub.NewSubscriber(m.Node, pubsub.SubscriberConfig{ConsumerGroup: "g", NackResendSleep: -1}, nil)
	refused(err, "NackResendSleep")
	_, err = s.Subscribe(t.Context(), "a/b")
	refused(err, "topic")
	refused(s.SubscribeInitialize("a/b"), "topic")

	valid, large := message.NewMessage("", nil), message.NewMessage("", nil)
	large.Metadata.Set("large", strings.Repeat("x", 32<<10))
	refused(p.Publish(topic, valid, nil), "nil")
	refused(p.Publish(topic, valid, large), "headers")
	if end, _ := m.Store().QueueEnd(t.Context(), topic, 0); end != 0 {
		t.Errorf("%d messages of refused calls are stored", end)
	}

	must(t, errors.Join(p.Close(), s.Close()))
	refused(p.Publish(topic, valid), "closed")
	_, err = s.Subscribe(t.Context(), topic)
	refused(err, "closed")
}
