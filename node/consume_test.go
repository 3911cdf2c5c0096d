package node_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
)

// loop is a call of Consume whose handler waits for the test. A batch is shown as "queue: label first-last".
type loop struct {
	t       *testing.T
	batches chan string
	results chan error // for the handler
	ended   chan error
	stop    func()
}

func (m *member) consume(o node.ConsumeOptions) *loop {
	o.Topic, o.Group = topic, group
	ctx, stop := context.WithCancel(m.t.Context())
	l := &loop{t: m.t, batches: make(chan string, 1), results: make(chan error), ended: make(chan error, 1), stop: stop}
	n := m.Node
	go func() {
		defer close(l.batches)
		defer close(l.ended)
		l.ended <- n.Consume(ctx, o, func(records []message.View) error {
			first, last := &records[0], &records[len(records)-1]
			label := strings.TrimSpace(string(first.Body()))
			l.batches <- fmt.Sprintf("%d: %s %d-%d", first.QueueID(), label, first.QueueOffset(), last.QueueOffset())
			select {
			case err := <-l.results:
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		})
	}()
	m.t.Cleanup(func() { _ = l.end() })
	return l
}

// handles waits until the handler runs for a batch.
func (l *loop) handles(want string) {
	l.t.Helper()
	if got := waitfor.Receive(l.t, "the batch "+want, l.batches); got == "" {
		l.t.Fatalf("Consume has ended before the batch %q: %v", want, l.result())
	} else if got != want {
		l.t.Fatalf("the batch is %q, want %q", got, want)
	}
}

// finishes lets the handler succeed with the next batches.
func (l *loop) finishes(want ...string) {
	l.t.Helper()
	for _, batch := range want {
		l.handles(batch)
		l.results <- nil
	}
}

func (l *loop) result() error { return waitfor.Receive(l.t, "the end of Consume", l.ended) }

func (l *loop) end() error {
	l.stop()
	return l.result()
}

// put appends one batch of messages to a queue.
func (m *member) put(queue int32, label string, count int) {
	m.t.Helper()
	one := &message.Message{Topic: topic, QueueID: queue, Tags: label, Body: []byte(label)}
	_, err := m.Put(m.t.Context(), warmlog.PutOptions{}, slices.Repeat([]*message.Message{one}, count)...)
	storetest.Must(m.t, err)
	storetest.Must(m.t, m.Store().Dispatch(m.t.Context()))
}

func TestConsumeFindsNewQueuesAndResumes(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a").open()
		l := m.consume(node.ConsumeOptions{})
		m.put(0, "first", 3)
		l.finishes("0: first 0-2")
		m.put(70_000, "later", 2)
		l.finishes("70000: later 0-1")
		m.put(0, "open", 1)
		l.handles("0: open 3-3")
		if err := l.end(); !errors.Is(err, context.Canceled) {
			t.Errorf("Consume: %v", err)
		}
		m.close()
		m.open().put(70_000, "last", 1)
		m.consume(node.ConsumeOptions{}).finishes("0: open 3-3", "70000: last 2-2")
	})
}

func TestConsumeLetsQueuesTakeTurns(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a").open()
		m.put(0, "long", 8)
		m.put(1, "short", 3)
		l := m.consume(node.ConsumeOptions{MaxMessages: 2})
		l.finishes("0: long 0-1", "1: short 0-1")
		l.handles("0: long 2-3")
		m.put(2, "new", 1)
		l.results <- nil
		l.finishes("1: short 2-2", "2: new 0-0", "0: long 4-5", "0: long 6-7")
	})
}

// pullCounter counts the reads of a store.
type pullCounter struct{ pulls atomic.Int64 }

func (c *pullCounter) Pulled(*getmessage.Batch)  { c.pulls.Add(1) }
func (*pullCounter) Dispatched(int)              {}
func (*pullCounter) ColdRead(int, time.Duration) {}
func (*pullCounter) Synced(time.Duration)        {}

func TestConsumeDoesNotReadIdleQueues(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		const queues, rounds = 50, 20
		m := newMember(t, "a").open()
		l := m.consume(node.ConsumeOptions{})
		for queue := range int32(queues) {
			m.put(queue, "old", 1)
			l.finishes(fmt.Sprintf("%d: old 0-0", queue))
		}
		counter := &pullCounter{}
		m.Store().Observe(counter)
		for offset := 1; offset <= rounds; offset++ {
			m.put(7, "new", 1)
			l.finishes(fmt.Sprintf("7: new %d-%[1]d", offset))
		}
		if pulls := counter.pulls.Load(); pulls < rounds || pulls > 2*rounds+1 {
			t.Errorf("%d reads for %d batches", pulls, rounds)
		}
	})
}

func TestConsumeCommitsNothingAfterAnErrorOrAPanic(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a").open()
		m.put(0, "old", 4)
		l := m.consume(node.ConsumeOptions{MaxMessages: 2})
		l.finishes("0: old 0-1")
		l.handles("0: old 2-3")
		failure := errors.New("the handler fails")
		l.results <- failure
		if err := l.result(); err != failure {
			t.Errorf("Consume: %v", err)
		}
		func() {
			defer func() {
				if recovered := recover(); recovered != failure {
					t.Errorf("Consume panics with %v", recovered)
				}
			}()
			options := node.ConsumeOptions{Topic: topic, Group: group}
			_ = m.Consume(t.Context(), options, func([]message.View) error { panic(failure) })
		}()
		m.consume(node.ConsumeOptions{}).finishes("0: old 2-3")
	})
}

func TestConsumeRefusesInvalidOptionsAndASecondLoop(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a").open()
		for queue := range int32(3) {
			m.put(queue, "old", 1)
		}
		m.consume(node.ConsumeOptions{Queues: []int32{1}}).finishes("1: old 0-0")
		m.consume(node.ConsumeOptions{Queues: []int32{2, 3}}).finishes("2: old 0-0")
		delivered := errors.New("delivered")
		handle := func([]message.View) error { return delivered }
		for want, o := range map[string]node.ConsumeOptions{
			"topic":            {Group: group},
			"group":            {Topic: topic},
			"queue -1":         {Topic: topic, Group: "other", Queues: []int32{-1}},
			"already consumes": {Topic: topic, Group: group},
			"its own Queues":   {Topic: topic, Group: group, Queues: []int32{0, 3}},
		} {
			if err := m.Consume(t.Context(), o, handle); !errors.Is(err, node.ErrInvalid) ||
				!strings.Contains(err.Error(), want) {
				t.Errorf("%+v: %v, want an error with %q", o, err, want)
			}
		}
		other := node.ConsumeOptions{Topic: topic, Group: "other"}
		if err := m.Consume(t.Context(), other, nil); !errors.Is(err, node.ErrInvalid) {
			t.Errorf("without a handler: %v", err)
		}
		if err := m.Consume(t.Context(), other, handle); err != delivered {
			t.Errorf("another group: %v", err)
		}
	})
}

func TestConsumeCommitsWhatItsFilterRejects(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a").open()
		m.put(0, "wanted", 1)
		l := m.consume(node.ConsumeOptions{Filter: getmessage.NewTagFilter("wanted", true)})
		l.finishes("0: wanted 0-0")
		m.put(0, "other", 2000)
		m.hasOffset(2001)
		m.put(0, "wanted", 1)
		l.finishes("0: wanted 2001-2001")
	})
}

func TestConsumeFollowsResets(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		master.put(0, "old", 5)
		l := master.consume(node.ConsumeOptions{})
		l.finishes("0: old 0-4")
		slave.hasOffset(5)
		storetest.Must(t, slave.Reset(topic, group, 0, 1))
		l.handles("0: old 1-4")
		storetest.Must(t, master.Reset(topic, group, 0, 2)) // while the handler runs
		l.results <- nil
		l.finishes("0: old 2-4")
		master.hasOffset(5)
		storetest.Must(t, master.Reset(topic, group, 0, 3))
		l.finishes("0: old 3-4")
	})
}

func TestConsumeFollowsDeletions(t *testing.T) {
	bubble.Each(t, map[string]func(*member) error{
		"at the node":  func(m *member) error { return m.DeleteTopic(m.t.Context(), topic) },
		"in the store": func(m *member) error { return m.Store().DeleteTopic(m.t.Context(), topic) },
	}, func(t *testing.T, deleteTopic func(*member) error) {
		m := newMember(t, "a").open()
		m.put(0, "first", 3)
		l := m.consume(node.ConsumeOptions{})
		l.finishes("0: first 0-2")
		m.hasOffset(3)
		storetest.Must(t, deleteTopic(m))
		m.put(0, "second", 5)
		l.finishes("0: second 0-4")
		m.put(0, "second", 1)
		l.handles("0: second 5-5")
		storetest.Must(t, deleteTopic(m)) // while the handler runs
		m.put(0, "third", 9)
		l.results <- nil
		l.finishes("0: third 0-8")
		m.hasOffset(9)
	})
}

func TestConsumeSkipsNothingAfterASlaveHasAcceptedAWrongCommit(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		master.put(0, "old", 5)
		l := master.consume(node.ConsumeOptions{})
		l.finishes("0: old 0-4")
		slave.hasOffset(5)
		slave.commit(100)
		slave.hasOffset(5) // the master has answered with its own
		master.put(0, "new", 2)
		l.finishes("0: new 5-6")
	})
}

// acceptGaps returns options that skip messages, and the channel that gets the gaps.
func acceptGaps() (node.ConsumeOptions, <-chan *node.GapError) {
	gaps := make(chan *node.GapError, 10)
	return node.ConsumeOptions{MaxMessages: 2, Skip: func(gap *node.GapError) error {
		gaps <- gap
		return nil
	}}, gaps
}

func TestConsumeReportsExpiredMessages(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a", smallSegments, manualRetention).open()
		m.fill("old", filled)
		m.commit(3)
		first := m.keepSegments(2)
		gap, ok := errors.AsType[*node.GapError](m.consume(node.ConsumeOptions{}).result())
		if !ok || gap.Offset != 3 || gap.Lost != first-3 || errors.Is(gap, warmlog.ErrCorrupt) {
			t.Fatalf("the gap is %v, and the queue begins at %d", gap, first)
		}
		options, gaps := acceptGaps()
		l := m.consume(options)
		l.handles(fmt.Sprintf("0: old %d-%d", first, first+1))
		if len(gaps) != 1 || (<-gaps).Lost != first-3 {
			t.Errorf("Skip has not got the gap once")
		}
		_ = l.end()

		storetest.Must(t, m.DeleteGroup(group)) // a new group has lost nothing
		m.consume(node.ConsumeOptions{MaxMessages: 1}).handles(fmt.Sprintf("0: old %d-%[1]d", first))
	})
}

func TestConsumeReportsTrimmedMessagesOnlyToAGroupThatMissesThem(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a").open()
		m.put(0, "old", 9)
		storetest.Must(t, m.Trim(t.Context(), topic, 0, 3))
		l := m.consume(node.ConsumeOptions{MaxMessages: 2})
		l.handles("0: old 3-4")
		storetest.Must(t, m.Trim(t.Context(), topic, 0, 9))
		l.results <- nil
		if gap, ok := errors.AsType[*node.GapError](l.result()); !ok || gap.Offset != 5 || gap.Lost != 4 {
			t.Errorf("the gap is %v", gap)
		}
		m.commit(9)
	})
}

func TestConsumeReportsCorruptMessages(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a").open()
		m.put(0, "old", 2)
		storetest.Flip(t, filepath.Join(m.dir, "commitlog", "00000000000000000000"), 4, 0) // the first magic number
		if err := m.consume(node.ConsumeOptions{}).result(); !errors.Is(err, warmlog.ErrCorrupt) {
			t.Fatalf("Consume: %v", err)
		}
		options, gaps := acceptGaps()
		m.consume(options).finishes("0: old 1-1")
		if len(gaps) != 1 || len((<-gaps).Corrupt) != 1 {
			t.Errorf("Skip has not got the corrupt record once")
		}
		m.hasOffset(2)
	})
}

func TestConsumeMovesWithTheMaster(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openPair(t, synchronous, withoutSaves)
		durable := node.ConsumeOptions{Durable: true}
		atA, atB := a.consume(durable), b.consume(durable)
		for round, master := range []*member{a, b, a} {
			l, slave := atA, b
			if master == b {
				l, slave = atB, a
			}
			storetest.Must(t, master.Promote(t.Context(), false))
			slave.follows(master)
			waitfor.Call(t, "the slave", master.Replication().WaitForSlaves)
			master.put(0, "new", 2)
			l.finishes(fmt.Sprintf("0: new %d-%d", 2*round, 2*round+1))
			waitfor.Equal(t, "the offset that the slave has saved", int64(2*round+2), slave.durableOffset)
		}
		if len(atA.batches)+len(atB.batches) > 0 {
			t.Error("a batch was delivered twice")
		}
	})
}

// The handler still has messages that the fail-over loses, when other messages get their offsets.
func TestConsumeSkipsNothingAfterAFailOverThatLosesMessages(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openPair(t)
		a.put(0, "kept", 2)
		b.follows(a)
		b.close()
		a.close()
		a.move() // so that b cannot copy the later messages
		l := a.open().consume(node.ConsumeOptions{})
		l.finishes("0: kept 0-1")
		a.put(0, "lost", 3)
		l.finishes("0: lost 2-4")
		a.put(0, "lost", 3)
		l.handles("0: lost 5-7")

		storetest.Must(t, b.open().Promote(t.Context(), true))
		b.put(0, "new", 10)
		storetest.Must(t, a.Replication().Follow(t.Context(), replication.At(b.options.Replication.Listen)))
		a.follows(b)
		storetest.Must(t, a.Promote(t.Context(), false))
		l.results <- nil
		l.finishes("0: new 2-11")
	})
}

func TestDurableConsumeWaitsForItsSlave(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t, synchronous, withoutSaves)
		master.put(0, "old", 2)
		l := master.consume(node.ConsumeOptions{Durable: true, MaxMessages: 1})
		l.handles("0: old 0-0")
		slave.close()
		l.results <- nil
		time.Sleep(2 * ackTimeout)
		if master.hasDurableOffset(1); len(l.batches) > 0 {
			t.Error("the next batch is delivered without the slave")
		}
		slave.open()
		l.handles("0: old 1-1")
		if saved := slave.durableOffset(); saved != 1 {
			t.Errorf("the slave has saved the offset %d", saved)
		}
	})
}

func TestCloseEndsConsume(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		master.put(0, "old", 1)
		master.put(1, "old", 1)
		idle := master.consume(node.ConsumeOptions{Queues: []int32{0}})
		busy := master.consume(node.ConsumeOptions{Queues: []int32{1}})
		waiting := slave.consume(node.ConsumeOptions{})
		idle.finishes("0: old 0-0")
		busy.handles("1: old 0-0")
		slave.hasOffset(1)
		slave.close()
		master.close()
		busy.results <- nil
		for _, l := range []*loop{idle, busy, waiting, master.consume(node.ConsumeOptions{})} {
			if err := l.result(); !errors.Is(err, warmlog.ErrClosed) {
				t.Errorf("Consume: %v", err)
			}
		}
		if err := master.FlushOffsets(t.Context()); !errors.Is(err, warmlog.ErrClosed) {
			t.Errorf("FlushOffsets: %v", err)
		}
	})
}
