package node_test

import (
	"errors"
	"math"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/allocs"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

// requestAfter returns the request that follows a result.
func requestAfter(last pulled) node.PullRequest {
	return node.PullRequest{Topic: topic, Group: group, Offset: last.NextOffset, Mark: last.Mark}
}

func (m *member) mustPull(r node.PullRequest) pulled {
	m.t.Helper()
	p := m.tryPull(m.t.Context(), r)
	storetest.Must(m.t, p.err)
	return p
}

// pullTo reads from the offset of the group up to another one, in one pull.
func (m *member) pullTo(end int64) pulled {
	m.t.Helper()
	count := int(end - m.offset())
	p := m.mustPull(node.PullRequest{Topic: topic, Group: group, Offset: node.Committed, MaxMessages: count})
	if p.NextOffset != end {
		m.t.Fatalf("the pull up to %d gets %+v", end, p)
	}
	return p
}

func (m *member) commitMarked(p pulled) error {
	return m.CommitMarked(topic, group, 0, p.NextOffset, p.Mark)
}

// moves checks that the pull after a result is moved to an offset.
func (m *member) moves(last pulled, to int64) pulled {
	m.t.Helper()
	p := m.mustPull(requestAfter(last))
	if !p.Moved || p.NextOffset != to || p.Mark.Offset() != to {
		m.t.Fatalf("the pull after %d gets %+v, want a move to %d", last.NextOffset, p, to)
	}
	return p
}

// continues checks that the pull after a result gets the messages from there up to an offset.
func (m *member) continues(last pulled, end int64) pulled {
	m.t.Helper()
	p := m.mustPull(requestAfter(last))
	if p.Moved || p.NextOffset != end || int64(len(p.offsets)) != end-last.NextOffset {
		m.t.Fatalf("the pull after %d gets %+v, want the messages up to %d", last.NextOffset, p, end)
	}
	return p
}

// separate cuts two nodes off from each other, until the result is called.
func separate(master, slave *member) (join func()) {
	master.machine.SetFault(slave.machine, memnet.Fault{Cut: memnet.Reset})
	slave.losesMaster()
	return func() { master.machine.SetFault(slave.machine, memnet.Fault{}) }
}

const noOffset = -1

// openSeparated returns a pair whose nodes are cut off from each other. Both have some messages, and the offset of the
// group unless that is noOffset.
func openSeparated(t *testing.T, kept int, committed int64, settings ...setting) (master, slave *member) {
	t.Helper()
	master, slave = openPair(t, settings...)
	master.put(0, "kept", kept)
	slave.follows(master)
	if committed != noOffset {
		master.commit(committed)
		slave.hasOffset(committed)
	}
	separate(master, slave)
	return master, slave
}

func (m *member) takeOver() {
	m.t.Helper()
	storetest.Must(m.t, m.Promote(m.t.Context(), true))
	waitfor.Call(m.t, "the new master", m.Ready)
}

// outdating are the events after which a consumer that has read up to 8 must continue at a lower offset. They return
// a master whose queue ends at 12, the consumer's last result, and that offset.
var outdating = map[string]func(t *testing.T) (master *member, last pulled, to int64){
	"reset": func(t *testing.T) (*member, pulled, int64) {
		m := openAtFive(t)
		last := m.pullTo(8)
		storetest.Must(t, m.Reset(topic, group, 0, 1))
		return m, last, 1
	},
	"reset and restart": func(t *testing.T) (*member, pulled, int64) {
		m := openAtFive(t)
		last := m.pullTo(8)
		storetest.Must(t, m.Reset(topic, group, 0, 1))
		m.close()
		return m.open(), last, 1
	},
	"deleted topic": func(t *testing.T) (*member, pulled, int64) {
		m := openAtFive(t)
		last := m.pullTo(8)
		storetest.Must(t, m.DeleteTopic(t.Context(), topic))
		m.put(0, "new", 12)
		return m, last, 0
	},
	"expired tombstone": func(t *testing.T) (*member, pulled, int64) {
		m := openAtFive(t)
		last := m.pullTo(8)
		storetest.Must(t, m.Store().DeleteQueue(t.Context(), topic, 0))
		m.fillOther(6)
		m.put(0, "new", 12)
		m.retain(warmlog.Retention{MaxBytes: smallSegment})
		return m, last, 0
	},
	"fail-over": func(t *testing.T) (*member, pulled, int64) {
		a, b := openSeparated(t, 2, 2)
		a.put(0, "lost", 6)
		last := a.pullTo(8)
		b.takeOver()
		b.put(0, "new", 10)
		return b, last, 2
	},
	"fail-over that loses the group": func(t *testing.T) (*member, pulled, int64) {
		a, b := openSeparated(t, 2, noOffset)
		a.put(0, "lost", 6)
		last := a.pullTo(8)
		b.takeOver()
		b.put(0, "new", 10)
		return b, last, 2
	},
	"fail-over that loses a deletion": func(t *testing.T) (*member, pulled, int64) {
		a, b := openSeparated(t, 12, 2)
		storetest.Must(t, a.Store().DeleteQueue(t.Context(), topic, 0))
		a.put(0, "lost", 8)
		last := a.pullTo(8)
		b.takeOver()
		return b, last, 2
	},
	"epoch with the same number": func(t *testing.T) (*member, pulled, int64) {
		a, b := openAhead(t)
		last := a.pullTo(8)
		a.close()
		b.open().takeOver()
		b.put(0, "new", 10)
		return b, last, 0
	},
	"another store with a lower epoch": func(t *testing.T) (*member, pulled, int64) {
		a, _ := openAhead(t)
		return openAtFive(t), a.pullTo(8), 5
	},
	"master that has lost its last records, and has all slaves": func(t *testing.T) (*member, pulled, int64) {
		a, b := openPair(t)
		a.put(0, "kept", 2)
		b.follows(a)
		join := separate(a, b)
		earlier := storetest.CopyRunning(t, a.dir)
		a.put(0, "lost", 6)
		last := a.pullTo(8)
		a.close()
		join()
		a.dir = earlier
		waitfor.Call(t, "the master", a.open().Ready)
		a.put(0, "new", 10)
		return a, last, 2
	},
}

func TestOutdatedMarkMovesEachPullAndFailsItsCommit(t *testing.T) {
	bubble.Each(t, outdating, func(t *testing.T, event func(*testing.T) (*member, pulled, int64)) {
		m, last, to := event(t)
		for range 2 { // the second time, the consumer has returned, and the table no longer shows the move
			before := m.offset()
			if err := m.commitMarked(last); !errors.Is(err, warmlog.ErrMoved) || m.offset() != before {
				t.Errorf("the commit returns %v, and moves the group from %d to %d", err, before, m.offset())
			}
			m.moves(last, to)
			r := requestAfter(last)
			r.Offset = node.Committed
			moved := m.mustPull(r)
			if !moved.Moved || moved.NextOffset != to {
				t.Fatalf("the pull at Committed gets %+v", moved)
			}
			storetest.Must(t, m.commitMarked(moved))
			m.continues(moved, 12)
		}
		storetest.Must(t, m.commitMarked(m.continues(m.moves(last, to), 12)))
		m.hasOffset(12)
	})
}

func TestMarkOfAReaderWithoutAGroupFollowsAFailOverAndADeletion(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openSeparated(t, 2, noOffset, smallSegments, manualRetention)
		a.put(0, "lost", 6)
		last := a.mustPull(node.PullRequest{Topic: topic})
		expect := func(to int64) {
			t.Helper()
			moved := b.mustPull(node.PullRequest{Topic: topic, Offset: node.Committed, Mark: last.Mark})
			if !moved.Moved || moved.NextOffset != to {
				t.Fatalf("the pull gets %+v, want a move to %d", moved, to)
			}
			last = b.mustPull(node.PullRequest{Topic: topic, Offset: to, Mark: moved.Mark})
		}
		b.takeOver()
		b.put(0, "new", 10)
		expect(2)
		storetest.Must(t, b.DeleteTopic(t.Context(), topic))
		b.put(0, "third", 20)
		expect(0)
		storetest.Must(t, b.DeleteTopic(t.Context(), topic))
		b.fillOther(6)
		b.put(0, "fourth", 30)
		b.retain(warmlog.Retention{MaxBytes: smallSegment})
		expect(0)
	})
}

func TestPromotionWithoutALossOutdatesNoMark(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openPair(t)
		a.put(0, "old", 8)
		early, last := a.pullTo(3), a.pullTo(8)
		for range 2 {
			b.follows(a)
			storetest.Must(t, b.Promote(t.Context(), false))
			a, b = b, a
			b.follows(a)
		}
		a.put(0, "new", 4)
		b.follows(a)
		storetest.Must(t, a.commitMarked(early))
		storetest.Must(t, b.commitMarked(last))
		a.hasOffset(8)
		a.continues(last, 12)
		b.continues(last, 12)
	})
}

func TestMarkOutlastsItsSegmentAndARestart(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := openAtFive(t)
		last := m.pullTo(12)
		m.fillOther(6)
		m.put(0, "new", 3)
		m.retain(warmlog.Retention{MaxBytes: smallSegment})
		m.close()
		m.open().continues(last, 15)
	})
}

func TestSlaveThatLacksAResetDoesNotUndoIt(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		master.put(0, "old", 100)
		storetest.Must(t, master.Reset(topic, group, 0, 80)) // the slave has only this one
		slave.follows(master)
		slave.hasOffset(80)
		join := separate(master, slave)
		time.Sleep(time.Second)
		storetest.Must(t, master.Reset(topic, group, 0, 0))
		r := requestAfter(master.pullTo(10))
		r.Offset = node.Committed
		last := slave.mustPull(r)
		if last.NextOffset != 42 {
			t.Fatalf("the slave answers %+v", last)
		}
		time.Sleep(time.Second)
		storetest.Must(t, slave.commitMarked(last))
		join()
		slave.hasOffset(0) // the commit has not overruled the reset
		master.continues(last, 74)
	})
}

func TestReplacedMasterRefusesTheMarksOfItsSuccessor(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openSeparated(t, 2, 1)
		a.put(0, "lost", 10)
		b.takeOver()
		b.put(0, "new", 3)
		last := b.pullTo(5)
		for _, err := range []error{a.tryPull(t.Context(), requestAfter(last)).err, a.commitMarked(last)} {
			if _, ok := errors.AsType[*node.NotMasterError](err); !ok {
				t.Errorf("the error is %v", err)
			}
		}

		time.Sleep(time.Minute) // its successor may be lost for good
		astray := a.continues(a.moves(last, 1), 12)
		b.put(0, "new", 10)
		b.moves(astray, 2)
	})
}

func TestSlaveSendsAnUnknownMarkToItsMaster(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		other, _ := openAhead(t)
		last := other.pullTo(8)
		master := newMember(t, "c").open()
		slave := master.newSlave("d").open()
		master.put(0, "old", 12)
		slave.follows(master)
		p := slave.mustPull(requestAfter(last))
		if p.Next != master.asNext(node.Unserved) || p.Mark != last.Mark || p.Moved || p.offsets != nil {
			t.Fatalf("the slave answers %+v", p)
		}
		if err := slave.commitMarked(p); !errors.Is(err, warmlog.ErrRole) {
			t.Errorf("the commit at the slave returns %v", err)
		}
		master.moves(p, 0)
	})
}

func TestSlaveThatLacksADeletionServesNoMarkFromAfterIt(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		master.put(0, "old", 12)
		slave.follows(master)
		separate(master, slave)
		storetest.Must(t, master.Store().DeleteQueue(t.Context(), topic, 0))
		master.put(0, "new", 12)
		if p := slave.tryPull(t.Context(), requestAfter(master.pullTo(3))); !errors.Is(p.err, warmlog.ErrRole) {
			t.Errorf("the slave answers %+v", p)
		}
	})
}

func TestSeekIgnoresTheMarkAndOutdatesNoneOfItsOwn(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := openAtFive(t)
		r := requestAfter(m.pullTo(8))
		r.Offset, r.MaxMessages = 1, 2
		first := m.mustPull(r)
		ahead := m.continues(first, 12)
		for offset := range int64(2) { // the first one moves the group back
			storetest.Must(t, m.CommitMarked(topic, group, 0, 2+offset, first.Mark))
			m.hasOffset(2 + offset)
		}
		storetest.Must(t, m.commitMarked(m.continues(ahead, 12)))
		m.hasOffset(12)
	})
}

func TestMarkCountsOnlyForItsGroupQueueAndOffset(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := openAtFive(t)
		m.put(1, "other", 12)
		mark := m.pullTo(8).Mark
		for _, r := range []node.PullRequest{{Group: group, QueueID: 1}, {Group: "shipping"}} {
			r.Topic, r.Offset, r.Mark = topic, node.Committed, mark
			if p := m.mustPull(r); len(p.offsets) != 12 {
				t.Errorf("%+v gets %+v", r, p)
			}
			if err := m.CommitMarked(topic, r.Group, r.QueueID, 8, mark); !errors.Is(err, node.ErrInvalid) {
				t.Errorf("the commit for %+v returns %v", r, err)
			}
		}
		for _, offset := range []int64{-1, 9, math.MaxInt64} {
			if err := m.CommitMarked(topic, group, 0, offset, mark); !errors.Is(err, node.ErrInvalid) {
				t.Errorf("the commit of %d returns %v", offset, err)
			}
		}
		storetest.Must(t, m.CommitMarked(topic, group, 0, 9, warmlog.Mark{}))
		m.hasOffset(9)
	})
}

func TestLongPollWithAMarkEndsWithAResetOrTheNextMessage(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openPair(t)
		a.put(0, "old", 5)
		b.follows(a)
		answer := b.startLongPoll(t.Context(), requestAfter(a.pullTo(5)))
		b.takeOver()
		b.put(0, "new", 1)
		last := waitfor.Receive(t, "the answer", answer)
		for last.NextOffset == 5 && last.err == nil && !last.Moved { // the promotion ends the poll
			last = b.mustPull(requestAfter(last))
		}
		storetest.Must(t, b.commitMarked(last))
		b.hasOffset(6)
		answer = b.startLongPoll(t.Context(), requestAfter(last))
		storetest.Must(t, b.Reset(topic, group, 0, 2))
		b.continues(waitfor.Receive(t, "the answer", answer), 6)
	})
}

// The commit of a pull without records has no Last, so only its mark shows that it has passed other messages.
func TestResultsWithAnOutdatedMarkAreRefused(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openSeparated(t, 2, 2)
		a.put(0, "lost", 6)
		filter := getmessage.NewTagFilter("new", true)
		last := a.mustPull(node.PullRequest{Topic: topic, Group: group, Offset: node.Committed, Filter: filter})
		b.takeOver()
		b.put(0, "new", 10)
		b.continues(b.moves(last, 2), 12)
		isRefusedAt(t, b.putResults(&last.Commit), 2)
	})
}

func TestGroupThatAFailOverHasLostReturnsToWhereItsConsumerBegan(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openSeparated(t, 12, noOffset)
		a.commit(3)
		first := a.pullTo(6)
		storetest.Must(t, a.putResults(&first.Commit, "lost"))
		b.takeOver()
		second := b.continues(first, 12)
		isRefusedAt(t, b.putResults(&second.Commit, "second"), 3)
	})
}

func TestResetIsReportedWithoutAMarkUntilTheConsumerHasReturned(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := openAtFive(t)
		storetest.Must(t, m.Reset(topic, group, 0, 1))
		for range 3 {
			m.isMovedTo(8, 1)
			m.commit(8)
			m.hasOffset(1)
		}
		m.commit(m.pull(1).NextOffset)
		m.hasOffset(12)
	})
}

func TestMonitorMakesNoLateCommitOfLostMessagesValid(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m, last, to := outdating["fail-over"](t)
		for range 3 {
			m.offset()
			time.Sleep(3 * time.Minute)
			_ = m.Commit(topic, group, 0, last.NextOffset) // the first one gets no error
		}
		m.isMovedTo(last.NextOffset, to)
	})
}

// Another consumer follows a reset while Consume holds a batch, as it can at a new master.
func TestConsumeCommitsNoBatchFromBeforeAFollowedReset(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := openAtFive(t)
		var batches []int64
		stop := errors.New("stop")
		err := m.Consume(t.Context(), node.ConsumeOptions{Topic: topic, Group: group}, func(v []message.View) error {
			if batches = append(batches, v[0].QueueOffset()); len(batches) > 1 {
				return stop
			}
			storetest.Must(t, m.Reset(topic, group, 0, 7))
			m.pull(7)
			m.put(0, "new", 1)
			return nil
		})
		if !errors.Is(err, stop) || !slices.Equal(batches, []int64{5, 7}) {
			t.Errorf("the batches begin at %v: %v", batches, err)
		}
	})
}

func TestManyConsumersThatPullAheadSkipNothingAfterResets(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		const queues, end = 64, 40
		m := newMember(t, "a").open()
		var all sync.WaitGroup
		for queue := range int32(queues) {
			m.put(queue, "old", end)
			all.Go(func() {
				r := node.PullRequest{Topic: topic, Group: group, QueueID: queue, Offset: node.Committed}
				r.MaxMessages = 4
				var held pulled // its commit follows the next pull
				var got []int64
				for i := 0; r.Offset != end; i++ {
					if i == 5 {
						got = nil
						if err := m.Reset(topic, group, queue, 0); err != nil {
							t.Error(err)
						}
					}
					p := m.tryPull(t.Context(), r)
					err := m.CommitMarked(topic, group, queue, held.NextOffset, held.Mark)
					if p.err != nil || errors.Is(err, warmlog.ErrMoved) != (i == 5) {
						t.Errorf("step %d of queue %d has the errors %v and %v", i, queue, p.err, err)
						return
					}
					got, held, r.Offset, r.Mark = append(got, p.offsets...), p, p.NextOffset, p.Mark
				}
				if len(got) != end {
					t.Errorf("queue %d has delivered %v since its reset", queue, got)
				}
			})
		}
		all.Wait()
	})
}

func TestPullAndCommitWithAMarkAllocateNothing(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped by -short")
	}
	master, slave := openPair(t)
	master.fill("old", 100)
	slave.follows(master)
	last := master.pullTo(10)
	var batch getmessage.Batch
	defer batch.Release()
	for _, m := range []*member{master, slave} {
		allocations := allocs.PerCall(t, func() {
			result, err := m.Pull(t.Context(), requestAfter(last), &batch)
			if err != nil || len(batch.Records()) == 0 {
				t.Fatal(batch.Status, err)
			}
			storetest.Must(t, m.CommitMarked(topic, group, 0, result.NextOffset, result.Mark))
		}).Objects
		if allocations != 0 {
			t.Errorf("a pull and a commit at %s allocate %v times", m.self().Name, allocations)
		}
	}
}
