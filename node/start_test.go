package node_test

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
)

func (m *member) tryStart(group string, queue int32, start node.Start) pulled {
	r := node.PullRequest{Group: group, Topic: topic, QueueID: queue, Offset: node.Committed, Start: start}
	return m.tryPull(m.t.Context(), r)
}

// getsFromTheEnd checks the offsets of the messages that the group gets with StartAtEnd.
func (m *member) getsFromTheEnd(queue int32, want ...int64) {
	m.t.Helper()
	if p := m.tryStart(group, queue, node.StartAtEnd); p.err != nil || p.Moved || !slices.Equal(p.offsets, want) {
		m.t.Errorf("%s answers %+v in queue %d, want the offsets %v", m.self().Name, p, queue, want)
	}
}

func TestStartAtTheEndIsSetOnceForAllQueuesAndSurvivesAKill(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a", withoutSaves).open()
		m.put(0, "old", 3)
		m.put(1, "old", 5)
		m.getsFromTheEnd(0)
		for queue := range int32(3) {
			m.put(queue, "new", 1)
		}
		for _, m := range []*member{m.killed(), m} {
			m.getsFromTheEnd(2, 0)
			m.getsFromTheEnd(1, 5)
			m.getsFromTheEnd(0, 3)
		}
	})
}

func TestStartAtTheEndAppliesOnlyToANewGroup(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a").open()
		m.getsFromTheEnd(4) // the topic does not exist yet
		m.put(4, "first", 2)
		m.getsFromTheEnd(4, 0, 1)

		storetest.Must(t, m.DeleteTopic(t.Context(), topic))
		m.put(4, "second", 3)
		m.getsFromTheEnd(4, 0, 1, 2)

		storetest.Must(t, m.DeleteGroup(group))
		m.getsFromTheEnd(4)
		m.put(4, "third", 1)
		m.getsFromTheEnd(4, 3)
	})
}

func TestOnlyTheMasterSetsAStartAndItsSuccessorKeepsIt(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t, synchronous, withoutSaves)
		master.put(0, "old", 3)
		var notMaster *node.NotMasterError
		p := slave.tryStart(group, 0, node.StartAtEnd)
		if !errors.As(p.err, &notMaster) || notMaster.Master.Name != "a" {
			t.Errorf("the slave answers a new group with %+v", p)
		}
		master.getsFromTheEnd(0)
		master.put(0, "new", 1)
		slave.follows(master)
		slave.killed().getsFromTheEnd(0, 3)
		slave.hasOffset(3)
		slave.getsFromTheEnd(0, 3)
	})
}

func TestStartIsNotReadFromBeforeASlaveHasIt(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t, synchronous, withoutSaves)
		master.put(0, "old", 3)
		slave.close()
		for range 2 {
			if p := master.tryStart(group, 0, node.StartAtEnd); !errors.Is(p.err, replication.ErrNotHeld) {
				t.Fatalf("without the slave the answer is %+v", p)
			}
		}
		slave.open()
		waitfor.Success(t, "the start", func() error { return master.tryStart(group, 0, node.StartAtEnd).err })
		slave.hasOffset(3)
	})
}

func TestConsumeStartsAtTheEndAndSkipsNothingAfterAPromotion(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		master.put(0, "old", 3)
		master.put(1, "old", 2)
		o := node.ConsumeOptions{Start: node.StartAtEnd}
		first, second := master.consume(o), slave.consume(o)
		slave.hasOffset(3)
		master.put(1, "new", 1)
		first.handles("1: new 2-2")
		_ = first.end()
		master.put(2, "later", 2)
		slave.follows(master)
		storetest.Must(t, slave.Promote(t.Context(), false))
		second.finishes("1: new 2-2", "2: later 0-1")
	})
}

func TestStartAtATimeFollowsTrimsAndAWrongClock(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		base := time.Now().Add(-time.Hour)
		at := func(minute int64) time.Time { return base.Add(time.Duration(minute) * time.Minute) }
		var clock atomic.Int64
		m := newMember(t, "a")
		m.options.Store.Clock = func() time.Time { return at(clock.Load()) }
		m.open()
		for _, minute := range []int64{1, 2, 3, 5, 2, 6} { // the clock is set back once
			clock.Store(minute)
			m.put(0, "old", 2)
		}
		storetest.Must(t, m.Trim(t.Context(), topic, 0, 3))
		clock.Store(0)
		for i, c := range []struct {
			start node.Start
			want  int64
		}{
			{node.StartAt(time.Time{}), 3}, {node.StartAt(at(1)), 3}, {node.StartAt(at(3)), 4},
			{node.StartAt(at(4)), 6}, {node.StartAt(at(6)), 10}, {node.StartAt(at(90)), 12},
			{node.StartAt(time.Unix(math.MaxInt64/2, 0)), 12}, {node.StartAtEnd, 12},
		} {
			p := m.tryStart(fmt.Sprint(i), 0, c.start)
			if got := p.NextOffset - int64(len(p.offsets)); p.err != nil || p.Moved || got != c.want {
				t.Errorf("case %d: the group begins at %d, want %d: %+v", i, got, c.want, p)
			}
		}
	})
}

// Each caller appends after its first pull, and must get that message.
func TestConcurrentCallersShareOneStart(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		const callers = 64
		master, _ := openPair(t)
		for queue := range int32(callers) {
			master.put(queue, "old", 2)
		}
		var running sync.WaitGroup
		for queue := range int32(callers) {
			running.Go(func() {
				master.getsFromTheEnd(queue)
				if _, err := master.Append(t.Context(), &message.Message{Topic: topic, QueueID: queue}); err != nil {
					t.Error(err)
				}
				master.getsFromTheEnd(queue, 2)
			})
		}
		waitfor.Return(t, "the callers", running.Wait)
	})
}

func TestStartThatIsInvalidOrDoesNotFitSetsNoOffset(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a")
		m.options.MaxOffsetBytes = 4096
		m.open()
		for queue := range int32(100) {
			m.put(queue, "old", 1)
		}
		for _, err := range []error{m.tryStart(group, 0, -1).err, m.consume(node.ConsumeOptions{Start: -1}).result()} {
			if !errors.Is(err, node.ErrInvalid) || !strings.Contains(err.Error(), "start") {
				t.Errorf("a negative start: %v", err)
			}
		}
		if p := m.tryStart(group, 0, node.StartAtEnd); !errors.Is(p.err, node.ErrOffsetsFull) {
			t.Errorf("the answer is %+v", p)
		}
		m.hasLags()
		m.commit(1)
	})
}

func TestStartThatNoSlaveHasConfirmedEndsWithItsEpoch(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openPair(t, synchronous, withoutSaves)
		before := time.Now()
		a.put(0, "old", 3)
		b.follows(a)
		b.close()
		if p := a.tryStart(group, 0, node.StartAtEnd); !errors.Is(p.err, replication.ErrNotHeld) {
			t.Fatalf("without the slave the answer is %+v", p)
		}
		a.close()
		a.move()
		storetest.Must(t, b.move().open().Promote(t.Context(), true))
		a.options.Replication.Master = replication.At(b.options.Replication.Listen)
		a.open().follows(b)
		synctest.Wait()
		if p := b.tryStart(group, 0, node.StartAt(before)); p.err != nil || len(p.offsets) != 3 {
			t.Errorf("the new master answers %+v, want all messages", p)
		}
		a.hasOffset(0)
	})
}

func TestRestartedMasterGivesOutNoUnconfirmedStart(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openPair(t, synchronous, withoutSaves)
		a.put(0, "old", 3)
		b.close()
		for range 2 {
			if p := a.tryStart(group, 0, node.StartAtEnd); p.err == nil {
				t.Fatalf("without the slave the answer is %+v", p)
			}
			a.close()
			a.open()
		}
		b.open()
		waitfor.Success(t, "the start", func() error { return a.tryStart(group, 0, node.StartAtEnd).err })
		b.hasOffset(3)
	})
}

func TestFormerMasterGivesOutNoUnconfirmedStart(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openPair(t, synchronous, withoutSaves)
		a.put(0, "old", 3)
		b.close()
		if p := a.tryStart(group, 0, node.StartAtEnd); !errors.Is(p.err, replication.ErrNotHeld) {
			t.Fatalf("without the slave the answer is %+v", p)
		}
		a.close()
		a.options.Replication.Master = replication.At(b.options.Replication.Listen)
		if p := a.open().tryStart(group, 0, node.StartAtEnd); !errors.Is(p.err, warmlog.ErrRole) {
			t.Errorf("as a slave the node answers %+v", p)
		}
	})
}
