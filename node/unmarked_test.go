package node_test

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/node"
)

// namedReads read two messages from an offset on, with the name of the group and without a mark.
var namedReads = map[string]func(m *member, from int64){
	"Node.Pull": func(m *member, from int64) {
		request := node.PullRequest{Topic: topic, Group: group, Offset: from, MaxMessages: 2}
		storetest.Must(m.t, m.tryPull(m.t.Context(), request).err)
	},
	"Store.Get": func(m *member, from int64) {
		var b getmessage.Batch
		defer b.Release()
		request := getmessage.Request{Topic: topic, Group: group, Offset: from, MaxMessages: 2}
		storetest.Must(m.t, m.Store().Get(m.t.Context(), &request, &b))
	},
}

// ignores checks that a commit leaves the group at an offset, whether or not it fails.
func (m *member) ignores(offset, at int64) {
	m.t.Helper()
	if err := m.Commit(topic, group, 0, offset); m.offset() != at {
		m.t.Errorf("the commit of %d moves the group from %d to %d: %v", offset, at, m.offset(), err)
	}
}

func TestCommitWithoutAMarkCountsAsFarAsTheGroupHasRead(t *testing.T) {
	for name, read := range namedReads {
		t.Run(name, func(t *testing.T) {
			bubble.Each(t, moves, func(t *testing.T, move func(*testing.T) (*member, int64)) {
				m, to := move(t)
				read(m, to)
				m.ignores(5, to)
				isRefusedAt(t, m.putResults(step(to, 5), "of unread messages"), to)
				m.commit(to + 2)
				m.hasOffset(to + 2)
				m.isMovedTo(8, to+2)
			})
		})
	}
}

func TestGroupIsGuardedUntilItHasReadWhatItHadInWork(t *testing.T) {
	bubble.Each(t, namedReads, func(t *testing.T, read func(*member, int64)) {
		m := newMember(t, "a").open()
		m.put(0, "old", 12)
		read(m, 0)
		read(m, 2)
		storetest.Must(t, m.Reset(topic, group, 0, 0))
		read(m, 0)
		m.close()
		m.open().ignores(4, 0)
		read(m, 2)
		m.commit(9)
		m.hasOffset(9)
	})
}

func TestEndOfAShorterQueueEndsNoGuard(t *testing.T) {
	bubble.Each(t, namedReads, func(t *testing.T, read func(*member, int64)) {
		master, slave := openPair(t, synchronous)
		master.put(0, "old", 12)
		master.commit(master.pull(0).NextOffset)
		slave.hasOffset(12)
		storetest.Must(t, master.DeleteTopic(t.Context(), topic))
		master.put(0, "new", 2)
		slave.follows(master)
		read(slave, 0)
		time.Sleep(exchange)
		master.put(0, "next", 2)
		read(master, 2) // only a master knows that a read has reached the end
		master.commit(4)
		master.put(0, "later", 14)
		master.ignores(12, 4)
	})
}

func TestGroupThatAFailOverHasLostCommitsOnlyWhatItHasRead(t *testing.T) {
	bubble.Each(t, namedReads, func(t *testing.T, read func(*member, int64)) {
		a, b := openAhead(t)
		a.close()
		storetest.Must(t, b.open().Promote(t.Context(), true))
		b.put(0, "new", 10)
		storetest.Must(t, b.Commit(topic, "at the end", 0, 12))
		read(b, 0)
		b.ignores(8, 0)
		b.commit(2)
		b.hasOffset(2)
	})
}

func TestRestartOfAMasterLetsANewGroupCommitAnywhere(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, _ := openAhead(t)
		storetest.Must(t, a.Commit(topic, "new", 0, 3))
	})
}

func TestReadsAtASlaveCountAtTheMasterAndAfterAFailOver(t *testing.T) {
	bubble.Each(t, namedReads, func(t *testing.T, read func(*member, int64)) {
		master, slave := openPair(t, synchronous)
		master.put(0, "old", 12)
		master.commit(master.pull(0).NextOffset)
		storetest.Must(t, master.Reset(topic, group, 0, 0))
		slave.hasOffset(0)
		read(slave, 0)
		time.Sleep(exchange)
		master.ignores(12, 0)
		master.commit(2)
		slave.hasOffset(2)
		read(master, 2)

		master.close()
		storetest.Must(t, slave.Promote(t.Context(), true))
		slave.ignores(12, 2)
		slave.commit(4)
		slave.hasOffset(4)
	})
}

func TestResetIsInTheLogOfTheSlaveWhenItReturns(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t, synchronous)
		master.put(0, "old", 12)
		master.commit(12)
		slave.hasOffset(12)
		before := slave.logEnd()
		storetest.Must(t, master.Reset(topic, group, 0, 3))
		if slave.logEnd() == before {
			t.Error("the slave has no record of the reset")
		}
		waitfor.Equal(t, "the offset", 3, slave.offset)
	})
}
