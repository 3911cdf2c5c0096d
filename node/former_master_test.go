package node_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/node"
)

// openTwoMasters returns the nodes of openAhead, which both lead. The new master has the messages 2 to 4 of its own.
func openTwoMasters(t *testing.T) (former, master *member) {
	former, master = openAhead(t)
	storetest.Must(t, master.open().Promote(t.Context(), true))
	master.put(0, "new", 3)
	return former, master
}

// No new message arrives that would wake the loop.
func TestIdleConsumeFollowsWhatAFormerMasterHasDone(t *testing.T) {
	type row struct {
		change func(former *member)
		want   []string
	}
	bubble.Each(t, map[string]row{
		"a reset that its consumer has followed": {func(former *member) {
			storetest.Must(former.t, former.Reset(topic, group, 0, 1))
			former.commit(former.pull(1).NextOffset)
		}, []string{"0: new 2-4"}},
		"a lower commit": {func(former *member) { former.commit(1) }, []string{"0: kept 1-4"}},
		"a deletion of the topic": {func(former *member) {
			storetest.Must(former.t, former.DeleteTopic(former.t.Context(), topic))
		}, nil}, // it is taken back, so the group stays
	}, func(t *testing.T, r row) {
		former, master := openTwoMasters(t)
		l := master.consume(node.ConsumeOptions{})
		l.finishes("0: kept 0-4")
		master.hasOffset(5)
		r.change(former)
		time.Sleep(time.Second) // the table that it will send has the whole change then
		former.stepsDownFor(master)
		l.finishes(r.want...)
		if time.Sleep(2 * time.Second); len(l.batches) > 0 {
			t.Fatalf("the loop repeats the batch %q", <-l.batches)
		}
		master.hasOffset(5)
		former.hasOffset(5)

		storetest.Must(t, former.Promote(t.Context(), false))
		waitfor.Call(t, "the master", former.Ready)
		former.put(0, "last", 1)
		former.consume(node.ConsumeOptions{}).finishes("0: last 5-5")
	})
}

func TestIdleConsumeFollowsALowerCommit(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		m := newMember(t, "a").open()
		m.put(0, "old", 3)
		l := m.consume(node.ConsumeOptions{})
		l.finishes("0: old 0-2")
		synctest.Wait()
		m.commit(1)
		l.finishes("0: old 1-2")
	})
}

func TestConsumerThatHasReturnedToAFormerMasterIsNotMovedToTheEnd(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		former, master := openTwoMasters(t)
		master.pull(2)
		master.commit(5)
		former.commit(former.pull(5).NextOffset)
		master.put(0, "unread", 2)
		master.isMovedTo(8, 5)
	})
}

func TestFirstMasterMovesAGroupWithAnOffsetToTheEnd(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, _ := openPair(t)
		master.put(0, "old", 3)
		master.commit(1)
		master.isMovedTo(8, 3)
	})
}
