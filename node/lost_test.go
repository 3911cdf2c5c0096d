package node_test

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/node/router"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/node"
)

func TestPullCountsACorruptRecordAsLost(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a", smallSegments).open()
		m.fill("old", 10)
		m.corrupt(4)
		m.close()
		waitfor.Call(t, "the master", m.open().Ready)
		var got, lost int64
		for last := (pulled{}); last.NextOffset < 10; {
			last = m.mustPull(requestAfter(last))
			got, lost = got+int64(len(last.offsets)), lost+last.Lost
		}
		if got != 9 || lost != 1 {
			t.Errorf("the consumer gets %d messages, and %d are lost", got, lost)
		}
	})
}

// In each row, a slave that is cut off has the group at 10. The master has it at 50, and has trimmed below 60.
func TestPullReportsOnlyTheLossOfMessagesThatTheGroupMayNeed(t *testing.T) {
	type row struct {
		request func(slave *member) node.PullRequest
		want    int64
	}
	bubble.Each(t, map[string]row{
		"old offset": {func(slave *member) node.PullRequest { return requestAfter(slave.pullTo(20)) }, 10},
		"reset at the slave": {func(slave *member) node.PullRequest {
			time.Sleep(time.Second)
			storetest.Must(slave.t, slave.Reset(topic, group, 0, 5))
			return requestAfter(slave.pullTo(20))
		}, 40},
		"no mark, so perhaps a reset": {func(*member) node.PullRequest {
			return node.PullRequest{Topic: topic, Group: group, Offset: 20}
		}, 40},
	}, func(t *testing.T, r row) {
		master, slave := openPair(t)
		master.put(0, "old", 70)
		master.commit(10)
		slave.follows(master)
		slave.hasOffset(10)
		separate(master, slave)
		master.commit(50)
		storetest.Must(t, master.Trim(t.Context(), topic, 0, 60))
		if p := master.mustPull(r.request(slave)); !p.Moved || p.NextOffset != 60 || p.Lost != r.want {
			t.Errorf("the pull gets %+v, want %d lost messages", p, r.want)
		}
	})
}

func TestConsumerThatBeginsAtAnOldOffsetDoesNotMoveItsGroupBack(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openSeparated(t, 70, 10)
		storetest.Must(t, master.commitMarked(master.pullTo(40)))
		storetest.Must(t, master.Trim(t.Context(), topic, 0, 40))
		stale := slave.pullTo(20)
		storetest.Must(t, master.commitMarked(stale))
		if p := master.moves(stale, 40); p.Lost != 0 || master.offset() != 40 {
			t.Errorf("the group is at %d, and the pull gets %+v", master.offset(), p)
		}
	})
}

// A slave with a new disk has no epoch until it has reached its master. Its offset 0 must not count as a seek.
func TestConsumerThatBeginsAtAnEmptySlaveDoesNotMoveItsGroupBack(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openSeparated(t, 70, 40)
		storetest.Must(t, master.Trim(t.Context(), topic, 0, 40))
		slave.close()
		slave.dir = t.TempDir()
		first := slave.open().mustPull(node.PullRequest{Topic: topic, Group: group, Offset: node.Committed})
		empty := slave.mustPull(requestAfter(first))
		isRefusedAt(t, master.commitMarked(empty), 40)
		moved := master.moves(empty, 40)
		if moved.Lost != 0 || master.offset() != 40 {
			t.Errorf("the group is at %d, and the pull gets %+v", master.offset(), moved)
		}
		master.continues(moved, 70)
		seek := slave.mustPull(node.PullRequest{Topic: topic, Group: group, Offset: 0})
		if seek.Mark != (warmlog.Mark{}) {
			t.Errorf("a seek gets the mark %v, which stands for the offset of the group", seek.Mark)
		}
	})
}

// A rival can consume and trim messages between the wake-up of a long poll and its read. No call can hold a pull there.
func TestPullAtTheOffsetOfItsGroupNeedsNoCommittedMessageWhileASlaveIsAbsent(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, _ := openSeparated(t, 8, 8)
		for isAtGroup, want := range map[bool]int64{true: 8, false: 0} {
			p := router.Pull{ID: router.PullID{Topic: topic, Group: group, Offset: 5}, IsAtGroup: isAtGroup}
			p.Request = getmessage.Request{Topic: topic, Group: group, Offset: 5}
			if got := router.Find(master.Store()).Consumed(&p); got != want {
				t.Errorf("%+v needs the messages from %d on, want %d", p, got, want)
			}
		}
	})
}

func TestLoneMasterReportsNoCommittedMessageAsLost(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a", trimsConsumed).open()
		m.put(0, "old", 12)
		m.commit(8)
		m.retainsFrom(8)
		if p := m.pull(3); !p.Moved || p.NextOffset != 8 || p.Lost != 0 {
			t.Errorf("the pull of the group gets %+v", p)
		}
		for range 2 { // the first offset of a group does not show that it has consumed the messages before
			if p := m.mustPull(node.PullRequest{Topic: topic, Group: "unknown", Offset: 3}); p.Lost != 5 {
				t.Errorf("the pull of an unknown group gets %+v", p)
			}
		}
	})
}
