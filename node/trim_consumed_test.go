package node_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog"
	workqueue "github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/schedule"
)

// trimsConsumed makes a node trim the topic. No timer saves its offsets or applies its retention.
func trimsConsumed(m *member) {
	withoutSaves(m)
	m.options.Store.Retention = warmlog.Retention{TrimConsumed: []string{topic}, Interval: forever}
}

// firstOffset returns the offset at which queue 0 begins.
func (m *member) firstOffset() int64 {
	m.t.Helper()
	first, _, err := m.Store().QueueBounds(m.t.Context(), topic, 0)
	storetest.Must(m.t, err)
	return first
}

// retainedFrom applies the retention of a master, and returns the offset at which queue 0 begins.
func (m *member) retainedFrom() int64 {
	m.t.Helper()
	waitfor.Call(m.t, "the master", m.Ready)
	_, err := m.Store().Retain(m.t.Context())
	storetest.Must(m.t, err)
	return m.firstOffset()
}

func (m *member) retainsFrom(want int64) {
	m.t.Helper()
	if first := m.retainedFrom(); first != want {
		m.t.Fatalf("the queue begins at %d, want %d", first, want)
	}
}

func TestSetbackIsStoredWhileATrimWaitsForASlave(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openPair(t, trimsConsumed, synchronous)
		synctest.Wait() // for the check of a new master
		a.put(0, "old", 9)
		storetest.Must(t, a.Commit(topic, "shipping", 0, 6))
		b.machine.SetFault(a.machine, memnet.Fault{Cut: memnet.Stalled})
		checked, committed := make(chan error, 1), make(chan error, 1)
		go func() {
			_, err := a.Store().Retain(t.Context())
			checked <- err
		}()
		synctest.Wait()
		go func() { committed <- a.Commit(topic, group, 0, 7) }()
		synctest.Wait()
		if offset := a.durableOffset(); offset != 7 {
			t.Errorf("after a kill the group is at %d, want 7", offset)
		}
		storetest.Must(t, waitfor.Receive(t, "the commit", committed))
		storetest.Must(t, waitfor.Receive(t, "the check", checked))
	})
}

func TestTrimConsumedFollowsResetsAndDeletions(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a", trimsConsumed).open()
		m.put(0, "old", 9)
		m.retainsFrom(0)
		storetest.Must(t, m.Commit(topic, "shipping", 0, 2))
		m.commit(8)
		m.retainsFrom(2)
		storetest.Must(t, m.Reset(topic, group, 0, 4))
		storetest.Must(t, m.DeleteGroup("shipping"))
		m.retainsFrom(4)
		l := m.consume(node.ConsumeOptions{})
		l.finishes("0: old 4-8")
		m.hasOffset(9)
		_ = l.end()

		storetest.Must(t, m.DeleteTopic(t.Context(), topic))
		m.put(0, "new", 12)
		m.retainsFrom(0)
		m.consume(node.ConsumeOptions{}).finishes("0: new 0-11")
		m.hasOffset(12)
		m.retainsFrom(12)
	})
}

func TestOffsetOfAQueueThatTheStoreHasDeletedTrimsNothing(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a", trimsConsumed).open()
		m.put(0, "old", 9)
		m.commit(8)
		storetest.Must(t, m.Store().DeleteTopic(t.Context(), topic))
		m.put(0, "new", 12)
		m.retainsFrom(0)
	})
}

func TestTrimConsumedCountsAWorkQueueAndOffsetsOfOneName(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a", trimsConsumed).open()
		scheduler, err := schedule.Open(m.Store(), schedule.Options{})
		storetest.Must(t, err)
		defer scheduler.Close()
		workers, err := workqueue.Open(scheduler, group, workqueue.Options{Topics: []string{topic}})
		storetest.Must(t, err)
		m.put(0, "old", 9)
		m.commit(5)
		m.retainsFrom(0)
		var b workqueue.Batch
		defer b.Release()
		storetest.Must(t, workers.Take(9, &b))
		storetest.Must(t, workers.Ack(t.Context(), b.Leases[:3]...))
		m.retainsFrom(3)
		storetest.Must(t, workers.Ack(t.Context(), b.Leases[3:]...))
		m.retainsFrom(5)
	})
}

func TestOtherReadersHideNoGroupOfANodeFromTrimConsumed(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a").open()
		m.put(0, "old", 9)
		m.commit(3)
		storetest.Must(t, m.Store().SetRetention(warmlog.Retention{
			TrimConsumed: []string{topic}, Readers: storetest.StuckAt(topic, 0, map[string]int64{"export": 7}),
		}))
		m.retainsFrom(3)
		m.commit(9)
		m.retainsFrom(7)
	})
}

func TestTrimConsumedWaitsForALoopWithoutOffsets(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a", trimsConsumed).open()
		m.put(0, "old", 4)
		l := m.consume(node.ConsumeOptions{MaxMessages: 2})
		l.handles("0: old 0-1")
		storetest.Must(t, m.Commit(topic, "shipping", 0, 4))
		m.retainsFrom(0)
		l.results <- nil
		l.handles("0: old 2-3")
		m.retainsFrom(2)
	})
}

func TestKillAfterTrimConsumedLeavesNoGap(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a", trimsConsumed).open()
		m.put(0, "old", 9)
		m.commit(2)
		storetest.Must(t, m.FlushOffsets(t.Context()))
		m.commit(6)
		m.retainsFrom(6)

		killed := newMember(t, "a", trimsConsumed)
		killed.dir = storetest.CopyRunning(t, m.dir)
		killed.open().consume(node.ConsumeOptions{}).handles("0: old 6-8")
		killed.retainsFrom(6)
	})
}

func TestFailOverAfterTrimConsumedLeavesNoGap(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openPair(t, trimsConsumed)
		a.put(0, "old", 9)
		a.commit(2)
		b.hasOffset(2)
		storetest.Must(t, b.FlushOffsets(t.Context()))
		a.commit(6)
		waitfor.Equal(t, "the trim at the master", 6, a.retainedFrom)
		b.follows(a) // offsets can arrive before the first record
		waitfor.Equal(t, "the trim at the slave", 6, b.firstOffset)

		killed := a.newSlave("b", trimsConsumed) // it lacks the offsets that b has in memory only
		killed.dir = storetest.CopyRunning(t, b.dir)
		b.close()
		a.close()
		storetest.Must(t, killed.open().Promote(t.Context(), true))
		killed.consume(node.ConsumeOptions{}).finishes("0: old 6-8")
		waitfor.Equal(t, "the trim at the new master", 9, killed.retainedFrom)
	})
}

// The slave answers before the master sends its table, and before its own timer reads the records.
func TestSlaveGivesNoOffsetBelowATrimThatItHas(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openPair(t, trimsConsumed, synchronous)
		a.put(0, "old", 9)
		a.commit(2)
		b.hasOffset(2)
		a.commit(6)
		a.retainsFrom(6)
		waitfor.Equal(t, "the trim at the slave", 6, b.firstOffset)
		if p := b.pull(node.Committed); p.Moved || p.NextOffset != 9 {
			t.Errorf("the answer is %+v, want the messages from 6 on", p)
		}
	})
}

func TestManyConsumersMissNoMessageWhileTheirTopicIsTrimmed(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		const groups, queues, rounds, perRound = 64, 4, 20, 5
		m := newMember(t, "a", trimsConsumed)
		m.options.Store.Retention.Interval = time.Millisecond
		m.open()
		for i := range groups {
			storetest.Must(t, m.Commit(topic, fmt.Sprint("group-", i), 0, 0))
		}
		var all sync.WaitGroup
		defer all.Wait()
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		for i := range groups {
			all.Go(func() {
				var next [queues]int64
				o := node.ConsumeOptions{Topic: topic, Group: fmt.Sprint("group-", i), MaxMessages: 1 + i%8}
				err := m.Consume(ctx, o, func(records []message.View) error {
					id := records[0].QueueID()
					if first := records[0].QueueOffset(); first != next[id] {
						return fmt.Errorf("queue %d continues at %d, want %d", id, first, next[id])
					}
					next[id] += int64(len(records))
					return nil
				})
				if !errors.Is(err, context.Canceled) {
					t.Errorf("%s: %v", o.Group, err)
				}
			})
		}
		for round := range int64(rounds) {
			for id := range int32(queues) {
				m.put(id, "new", perRound)
				m.retainedFrom() // the timer of retention fires only while the consumers wait
			}
			waitfor.AtLeast(t, "a trim beside the consumers", round*perRound, m.firstOffset)
		}
		for id := range int32(queues) {
			waitfor.Equal(t, "the trim of all messages", rounds*perRound, func() int64 {
				first, _, _ := m.Store().QueueBounds(ctx, topic, id)
				return first
			})
		}
	})
}

// setbacks are the ways in which the group comes to need the messages from an offset on, while "shipping" is at 9.
var setbacks = map[string]struct {
	wasAtEnd bool
	apply    func(*member)
	needs    int64
}{
	"a loop":            {apply: func(m *member) { m.consume(node.ConsumeOptions{}).handles("0: old 0-8") }},
	"a pull":            {apply: func(m *member) { m.pull(node.Committed) }},
	"a pull further on": {apply: func(m *member) { m.pull(4) }},
	"a first commit":    {apply: func(m *member) { m.commit(2) }, needs: 2},
	"a later queue":     {apply: func(m *member) { storetest.Must(m.t, m.Commit(topic, group, 7, 0)) }},
	"a start": {apply: func(m *member) {
		storetest.Must(m.t, m.tryStart(group, 0, node.StartAt(time.Now().Add(-time.Hour))).err)
	}},
	"a lower commit": {wasAtEnd: true, apply: func(m *member) { m.commit(3) }, needs: 3},
	"a reset": {wasAtEnd: true, needs: 4, apply: func(m *member) {
		storetest.Must(m.t, m.Reset(topic, group, 0, 4))
	}},
}

// eachSetback runs a test for each setback. prepare gives a master its messages and earlier groups.
func eachSetback(t *testing.T, test func(t *testing.T, prepare, apply func(*member), needs int64)) {
	for name, s := range setbacks {
		prepare := func(m *member) {
			synctest.Wait() // for the check of a new master, which would rightly trim what all groups have consumed
			m.put(0, "old", 9)
			storetest.Must(m.t, m.Commit(topic, "shipping", 0, 9))
			if s.wasAtEnd {
				m.commit(9)
			}
			m.flush()
		}
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(t *testing.T) { test(t, prepare, s.apply, s.needs) })
		})
	}
}

// pausedCheck is a setting that can pause a check of retention after it has counted the groups.
type pausedCheck struct {
	isArmed         atomic.Bool
	counted, resume chan struct{}
}

// set adds the topic "refunds", which a check counts after the first one.
func (c *pausedCheck) set(m *member) {
	c.counted, c.resume = make(chan struct{}), make(chan struct{})
	r := &m.options.Store.Retention
	r.TrimConsumed = append(r.TrimConsumed, "refunds")
	r.Readers = func(name string, _ int32) iter.Seq2[string, int64] {
		if name == "refunds" && c.isArmed.Swap(false) {
			close(c.counted)
			<-c.resume
		}
		return nil
	}
}

// during calls an event within a check of a master.
func (c *pausedCheck) during(m *member, event func()) {
	_, err := m.Append(m.t.Context(), &message.Message{Topic: "refunds"})
	storetest.Must(m.t, err)
	c.isArmed.Store(true)
	done := make(chan error, 1)
	go func() {
		_, err := m.Store().Retain(m.t.Context())
		done <- err
	}()
	func() {
		defer close(c.resume)
		waitfor.Receive(m.t, "the count", c.counted)
		event()
	}()
	storetest.Must(m.t, waitfor.Receive(m.t, "the check", done))
}

func TestCheckUnderWayRespectsASetback(t *testing.T) {
	eachSetback(t, func(t *testing.T, prepare, apply func(*member), needs int64) {
		var check pausedCheck
		m := newMember(t, "a", trimsConsumed, check.set).open()
		prepare(m)
		check.during(m, func() { apply(m) })
		if first := m.firstOffset(); first != needs {
			t.Errorf("the queue begins at %d, want %d", first, needs)
		}
	})
}

func TestTrimAfterAKillRespectsASetback(t *testing.T) {
	eachSetback(t, func(t *testing.T, prepare, apply func(*member), needs int64) {
		m := newMember(t, "a", trimsConsumed)
		m.options.Store.Durability = warmlog.Flushed
		prepare(m.open())
		apply(m)
		m.killed().retainsFrom(needs)
	})
}

func TestTrimAfterAFailOverRespectsASetback(t *testing.T) {
	eachSetback(t, func(t *testing.T, prepare, apply func(*member), needs int64) {
		a, b := openPair(t, trimsConsumed, synchronous)
		prepare(a)
		apply(a)
		b.killed().retainsFrom(needs)
	})
}

func TestMasterKnowsOfASetbackAtASlave(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openPair(t, trimsConsumed)
		a.put(0, "old", 9)
		storetest.Must(t, a.Commit(topic, "shipping", 0, 9))
		a.commit(9)
		b.follows(a)
		b.hasOffset(9)
		storetest.Must(t, b.Reset(topic, group, 0, 4))
		a.killed().retainsFrom(4)
	})
}

func TestLoopOfAnEmptyTopicOutlastsAKill(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a", trimsConsumed).open()
		m.consume(node.ConsumeOptions{})
		synctest.Wait()
		killed := m.killed()
		killed.put(0, "new", 3)
		storetest.Must(t, killed.Commit(topic, "shipping", 0, 3))
		killed.retainsFrom(0)
	})
}

func TestNewGroupBeginsAfterATrimThatNoSlaveHasConfirmed(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openPair(t, trimsConsumed, synchronous)
		a.put(0, "old", 9)
		storetest.Must(t, a.Commit(topic, "shipping", 0, 6))
		b.machine.SetFault(a.machine, memnet.Fault{Cut: memnet.Stalled})
		a.retainsFrom(0)
		a.consume(node.ConsumeOptions{MaxMessages: 2}).handles("0: old 6-7")
	})
}
