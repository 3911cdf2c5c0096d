package node_test

import (
	"errors"
	"sync"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
)

// pausingFilter accepts all messages. It holds up the first read until resume is called.
type pausingFilter struct {
	first           sync.Once
	paused, resumed chan struct{}
	resume          func()
}

func newPausingFilter() *pausingFilter {
	f := &pausingFilter{paused: make(chan struct{}), resumed: make(chan struct{})}
	f.resume = sync.OnceFunc(func() { close(f.resumed) })
	return f
}

func (*pausingFilter) MatchEntry(int64) bool { return true }

func (f *pausingFilter) MatchRecord(int64, *message.View) bool {
	f.first.Do(func() {
		close(f.paused)
		<-f.resumed
	})
	return true
}

// openAhead returns a master with the messages 0 to 7, of which its closed slave has 0 and 1. The group has read 5.
func openAhead(t *testing.T) (a, b *member) {
	a, b = openPair(t)
	a.put(0, "kept", 2)
	b.follows(a)
	b.close()
	a.close()
	a.move() // so that b cannot copy the later messages
	b.move()
	waitfor.Call(t, "the master", a.open().Ready)
	a.put(0, "lost", 6)
	a.commit(5)
	return a, b
}

// loseTo lets the slave of openAhead lead and append some messages, and then makes this node the master again.
func (m *member) loseTo(slave *member, count int) {
	t := m.t
	t.Helper()
	storetest.Must(t, slave.open().Promote(t.Context(), true))
	slave.put(0, "new", count)
	m.stepsDownFor(slave)
	storetest.Must(t, m.Promote(t.Context(), false))
}

// stepsDownFor makes a running master the slave of another one.
func (m *member) stepsDownFor(master *member) {
	m.t.Helper()
	storetest.Must(m.t, m.Replication().Follow(m.t.Context(), replication.At(master.options.Replication.Listen)))
	m.follows(master)
}

func TestPullThatAFailOverOvertakesMovesItsConsumer(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openAhead(t)
		filter, answer := newPausingFilter(), make(chan pulled, 1)
		defer filter.resume()
		go func() {
			answer <- a.tryPull(t.Context(), node.PullRequest{Group: group, Topic: topic, Offset: 5, Filter: filter})
		}()
		waitfor.Receive(t, "the read", filter.paused)
		a.loseTo(b, 10)
		filter.resume()
		if p := waitfor.Receive(t, "the answer", answer); p.err != nil || !p.Moved || p.NextOffset != 2 {
			t.Errorf("the answer is %+v, want a move to 2: %v", p.PullResult, p.err)
		}
	})
}

func TestConsumeDropsABatchThatAFailOverOvertakes(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openAhead(t)
		filter := newPausingFilter()
		defer filter.resume()
		l := a.consume(node.ConsumeOptions{Filter: filter})
		waitfor.Receive(t, "the read", filter.paused)
		a.loseTo(b, 10)
		filter.resume()
		l.finishes("0: new 2-11")
	})
}

// The offset lies beyond the end of the queue, but the consumer has got it from a pull.
func TestCommitOfLostMessagesIsIgnored(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openAhead(t)
		a.pull(5)
		a.loseTo(b, 1)
		a.commit(8)
		a.hasOffset(2)
	})
}

// A master that restarts before its slaves have confirmed the beginning of its epoch serves the earlier messages.
func TestCommitAtAMasterThatHidesItsEpochLasts(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t, synchronous)
		master.fill("old", 10)
		master.machine.SetFault(slave.machine, memnet.Fault{Cut: memnet.Silent})
		_, err := master.Append(t.Context(), &message.Message{Topic: topic})
		if !errors.Is(err, replication.ErrNotHeld) {
			t.Fatalf("an append without a slave: %v", err)
		}
		slave.close()
		master.machine.SetFault(slave.machine, memnet.Fault{})
		storetest.Must(t, master.SetAcks(t.Context(), 2)) // a new epoch
		master.close()

		master.open()
		if p := master.pull(node.Committed); len(p.offsets) != 10 {
			t.Fatalf("the master shows %+v", p)
		}
		master.commit(10)
		slave.open()
		master.newSlave("c").open()
		waitfor.Call(t, "the slaves", master.Replication().WaitForSlaves)
		master.fill("new", 1)
		master.hasOffset(10)
	})
}

// The consumer asks and reads at a master that still hides the end of its log, and commits when that is confirmed.
func TestReadAtAMasterThatHidesItsEpochCountsForALaterCommit(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t, synchronous)
		master.fill("first", 5)
		master.commit(5)
		storetest.Must(t, master.SetAcks(t.Context(), 0)) // a new epoch, in which the consumer is not seen
		master.fill("second", 5)
		storetest.Must(t, master.SetAcks(t.Context(), 1))
		slave.follows(master)
		master.fill("third", 1)
		master.machine.SetFault(slave.machine, memnet.Fault{Cut: memnet.Silent})
		_, err := master.Append(t.Context(), &message.Message{Topic: topic})
		if !errors.Is(err, replication.ErrNotHeld) {
			t.Fatalf("an append without a slave: %v", err)
		}
		slave.close()
		master.machine.SetFault(slave.machine, memnet.Fault{})
		storetest.Must(t, master.SetAcks(t.Context(), 2)) // the epoch that is hidden

		read := master.tryPull(t.Context(), node.PullRequest{Topic: topic, Offset: master.offset()})
		if read.err != nil || read.NextOffset != 11 {
			t.Fatalf("the master shows %+v", read)
		}
		slave.open()
		master.newSlave("c").open()
		waitfor.Call(t, "the slaves", master.Replication().WaitForSlaves)
		master.fill("new", 1)
		master.commit(read.NextOffset)
		if offset := master.offset(); offset != read.NextOffset {
			t.Errorf("the group is at %d, want %d", offset, read.NextOffset)
		}
	})
}
