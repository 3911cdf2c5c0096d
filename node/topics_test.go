package node_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/schedule"
)

// described has a value in each field.
var described = node.Topic{
	Name: topic, Queues: 4, Metadata: []byte("\x00\xff\"id\""),
	MaxAge: 90 * time.Hour, MaxMessages: 5000, MaxBytes: 1 << 30,
}

func (m *member) create(topics ...node.Topic) {
	m.t.Helper()
	waitfor.Call(m.t, "the master", m.Ready)
	for _, t := range topics {
		storetest.Must(m.t, m.CreateTopic(m.t.Context(), t))
	}
}

func (m *member) changeTopic(name string, change func(*node.Topic)) {
	m.t.Helper()
	storetest.Must(m.t, m.ChangeTopic(m.t.Context(), name, func(t *node.Topic) error {
		change(t)
		return nil
	}))
}

// lists checks the topics of a node, in their list and one by one.
func (m *member) lists(want ...node.Topic) {
	m.t.Helper()
	got, err := m.Topics(m.t.Context())
	if err != nil || !reflect.DeepEqual(got, want) {
		m.t.Fatalf("%s lists %+v, want %+v; error %v", m.options.Replication.Name, got, want, err)
	}
	for _, t := range want {
		if got, err := m.Topic(m.t.Context(), t.Name); err != nil || !reflect.DeepEqual(got, t) {
			m.t.Fatalf("%s describes %+v, want %+v; error %v", m.options.Replication.Name, got, t, err)
		}
	}
}

func TestTopicIsCreatedChangedAndDeletedAtAllNodes(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openPair(t, synchronous)
		agree := func(want ...node.Topic) {
			t.Helper()
			a.lists(want...)
			b.follows(a)
			b.lists(want...)
		}
		agree()
		a.create(described, node.Topic{Name: "empty"})
		empty := node.Topic{Name: "empty", Queues: 1}
		agree(empty, described)

		changed := node.Topic{Name: topic, Queues: 6, MaxAge: node.Forever}
		a.changeTopic(topic, func(t *node.Topic) { *t = changed })
		a.put(5, "last queue", 1)
		agree(empty, changed)

		storetest.Must(t, a.Store().DeleteTopic(t.Context(), topic))
		agree(empty, changed)
		storetest.Must(t, a.DeleteTopic(t.Context(), topic))
		agree(empty)
		if _, err := b.Topic(t.Context(), topic); !errors.Is(err, node.ErrUnknownTopic) {
			t.Errorf("a deleted topic: %v", err)
		}
		a.create(described)
		a.close()
		a.open()
		agree(empty, described)
	})
}

func TestTopicExistsByItsMessages(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a").open()
		m.put(2, "first", 1)
		m.commit(0)
		storetest.Must(t, m.FlushOffsets(t.Context()))
		scheduler, err := schedule.Open(m.Store(), schedule.Options{})
		storetest.Must(t, err)
		defer scheduler.Close()
		_, err = scheduler.At(t.Context(), &message.Message{Topic: topic, QueueID: 6}, time.Now().Add(time.Minute))
		storetest.Must(t, err)
		_, err = m.Append(t.Context(), &message.Message{Topic: "rmq_sys_REVIVE_LOG_c"})
		storetest.Must(t, err)
		m.lists(node.Topic{Name: topic, Queues: 3})
		if err := m.CreateTopic(t.Context(), node.Topic{Name: topic}); !errors.Is(err, node.ErrTopicExists) {
			t.Errorf("creating it: %v", err)
		}

		m.put(4, "any queue", 1)
		m.changeTopic(topic, func(t *node.Topic) { t.Queues, t.MaxMessages = t.Queues+1, 9 })
		m.lists(node.Topic{Name: topic, Queues: 6, MaxMessages: 9})
		_, err = m.Append(t.Context(), &message.Message{Topic: topic, QueueID: 6})
		if !errors.Is(err, node.ErrInvalid) || !strings.Contains(err.Error(), "QueueID is 6") {
			t.Errorf("an append beyond its queues: %v", err)
		}
		time.Sleep(2 * time.Minute) // the timer was accepted before
		m.lists(node.Topic{Name: topic, Queues: 7, MaxMessages: 9})
	})
}

func TestRefusedChangesOfTopicsWriteNothing(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openPair(t)
		a.create(described)
		end, ctx, own := a.logEnd(), t.Context(), errors.New("own")
		change := func(apply func(*node.Topic)) error {
			return a.ChangeTopic(ctx, topic, func(t *node.Topic) error { apply(t); return nil })
		}
		create := func(t node.Topic) error { return a.CreateTopic(ctx, t) }
		for text, err := range map[string]error{
			"topic \"\"":     create(node.Topic{}),
			"topic \"a/b\"":  create(node.Topic{Name: "a/b"}),
			"UTF-8":          create(node.Topic{Name: "\xff"}),
			"reserved":       create(node.Topic{Name: warmlog.JournalTopic}),
			"Queues is -1":   create(node.Topic{Name: "t", Queues: -1}),
			"at most 65536":  create(node.Topic{Name: "t", Queues: 1<<16 + 1}),
			"Metadata":       create(node.Topic{Name: "t", Metadata: make([]byte, 1025)}),
			"MaxAge is 60ns": create(node.Topic{Name: "t", MaxAge: 60}),
			"MaxMessages":    create(node.Topic{Name: "t", MaxMessages: -1}),
			"MaxBytes":       change(func(t *node.Topic) { t.MaxBytes = -1 }),
			"fall below 4":   change(func(t *node.Topic) { t.Queues = 3 }),
			"Name":           change(func(t *node.Topic) { t.Name = "other" }),
			"nil":            a.ChangeTopic(ctx, topic, nil),
		} {
			if !errors.Is(err, node.ErrInvalid) || !strings.Contains(err.Error(), text) {
				t.Errorf("error %v, want an invalid one with %q", err, text)
			}
		}
		for want, err := range map[error]error{
			nil:                  change(func(*node.Topic) {}),
			own:                  a.ChangeTopic(ctx, topic, func(t *node.Topic) error { t.Metadata[0]++; return own }),
			node.ErrTopicExists:  create(node.Topic{Name: topic}),
			node.ErrUnknownTopic: a.ChangeTopic(ctx, "t", func(*node.Topic) error { return nil }),
		} {
			if !errors.Is(err, want) {
				t.Errorf("error %v, want %v", err, want)
			}
		}
		if _, ok := errors.AsType[*node.NotMasterError](b.CreateTopic(ctx, node.Topic{Name: "t"})); !ok {
			t.Error("a slave does not name its master")
		}
		if a.lists(described); a.logEnd() != end {
			t.Errorf("the log has grown from %d to %d", end, a.logEnd())
		}
		a.close()
		_, err := a.Topic(ctx, topic)
		if !errors.Is(err, warmlog.ErrClosed) || !errors.Is(create(node.Topic{Name: "t"}), warmlog.ErrClosed) {
			t.Errorf("after Close: %v", err)
		}
	})
}

func TestConcurrentChangesOfTopicsAreAtomic(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		const callers = 64
		a, b := openPair(t, synchronous)
		var created atomic.Int32
		var running sync.WaitGroup
		for range callers {
			running.Go(func() {
				if err := a.CreateTopic(t.Context(), node.Topic{Name: topic}); err == nil {
					created.Add(1)
				} else if !errors.Is(err, node.ErrTopicExists) {
					t.Error(err)
				}
				grow := func(t *node.Topic) error { t.Queues++; return nil }
				if err := a.ChangeTopic(t.Context(), topic, grow); err != nil {
					t.Error(err)
				}
			})
		}
		waitfor.Return(t, "the callers", running.Wait)
		b.follows(a)
		if b.lists(node.Topic{Name: topic, Queues: 1 + callers}); created.Load() != 1 {
			t.Errorf("%d callers have created the topic", created.Load())
		}

		began := time.Now()
		for i := range callers {
			running.Go(func() {
				if err := a.CreateTopic(t.Context(), node.Topic{Name: fmt.Sprint("t", i)}); err != nil {
					t.Error(err)
				}
			})
		}
		waitfor.Return(t, "the callers", running.Wait)
		if took := time.Since(began); took > 16*bubble.Latency {
			t.Errorf("different topics do not share their waits: they take %v", took)
		}
	})
}

func TestUnconfirmedChangeIsHiddenAndBuiltOn(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openPair(t, synchronous)
		b.machine.SetFault(a.machine, memnet.Fault{Delay: time.Second})
		hurried := func(call func(context.Context) error) {
			t.Helper()
			// A change begins with a Sync, which takes the first second.
			ctx, cancel := context.WithTimeout(t.Context(), time.Second+50*time.Millisecond)
			defer cancel()
			if err := call(ctx); !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("without an acknowledgement: %v", err)
			}
		}
		create := func(ctx context.Context) error { return a.CreateTopic(ctx, described) }
		hurried(create)
		a.lists()
		if err := create(t.Context()); !errors.Is(err, node.ErrTopicExists) {
			t.Errorf("the second attempt: %v", err)
		}
		hurried(func(ctx context.Context) error { return a.CreateTopic(ctx, node.Topic{Name: "t"}) })
		storetest.Must(t, a.DeleteTopic(t.Context(), "t"))
		a.lists(described)

		b.close()
		time.Sleep(ackTimeout)
		if err := a.CreateTopic(t.Context(), node.Topic{Name: "t"}); !errors.Is(err, replication.ErrTooFew) {
			t.Errorf("without the slave: %v", err)
		}
		a.lists(described)
	})
}
