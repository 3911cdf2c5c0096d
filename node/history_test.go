package node_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	workqueue "github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

// historyMessages take more than ten times the two small segments that the master keeps.
const historyMessages = 1400

// leavesHistoryTo fills some queues of m, and deletes most of their messages once the slave has them. It returns the
// first offset that m keeps in queue 0.
func (m *member) leavesHistoryTo(slave *member, queues int32) (first int64) {
	m.t.Helper()
	slave.supplies(m)
	m.spread(queues, historyMessages/int64(queues))
	slave.supplies(m)
	first = m.keepSegments(1)
	if st := m.Store().Stats(); st.Written < 10*(st.Written-st.Min) {
		m.t.Fatalf("the master has the log from %d to %d", st.Min, st.Written)
	}
	return first
}

func openHistory(t *testing.T, queues int32) (master, slave *member, first int64) {
	master, slave = openPair(t, smallSegments, manualRetention)
	return master, slave, master.leavesHistoryTo(slave, queues)
}

// getOnce is get that waits for the slave.
func (m *member) getOnce(offset int64) *getmessage.Batch {
	m.t.Helper()
	var b *getmessage.Batch
	waitfor.True(m.t, "an answer of the slave", func() bool {
		b = m.get(offset)
		return b.Status != getmessage.OffsetFoundNull
	})
	return b
}

func TestEachReaderGetsTenTimesWhatTheMasterKeeps(t *testing.T) {
	bubble.Each(t, stayingReaders, func(t *testing.T, read stayingReader) {
		master, _, _ := openHistory(t, 4)
		master.reads(read, 4, 0, historyMessages/4)
	})
}

func TestNewGroupBeginsAtTheFirstMessageOfTheSlave(t *testing.T) {
	bubble.Each(t, stayingReaders, func(t *testing.T, read stayingReader) {
		master, slave, _ := openHistory(t, 1)
		master.reads(read, 1, slave.keepSegments(10), historyMessages)
	})
}

func TestReaderIsMovedPastTheMessagesThatNoNodeHas(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave, _ := openHistory(t, 1)
		first := slave.keepSegments(10)
		if b := master.getOnce(7); b.Status != getmessage.OffsetTooSmall || b.NextOffset != first || b.Lost != first-7 {
			t.Errorf("%v, next %d, lost %d; the slave begins at %d", b.Status, b.NextOffset, b.Lost, first)
		}
	})
}

// Its readers begin before the slave has connected again.
func TestRestartedMasterWaitsForTheHistoryOfItsSlave(t *testing.T) {
	bubble.Each(t, map[string]bool{"slave listens": true, "it does not": false}, func(t *testing.T, listens bool) {
		master, slave := newPair(t, smallSegments)
		if !listens {
			slave.options.Replication.Listen = ""
		}
		master.open().leavesHistoryTo(slave.open(), 1)
		master.commit(3)
		master.close()
		master.open().reads(readByConsume, 1, 3, historyMessages)
	})
}

func TestGroupContinuesInTheHistoryAfterAPromotion(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, archive := newPair(t, smallSegments, manualRetention)
		standby := master.open().newSlave("c", smallSegments, manualRetention).open()
		master.leavesHistoryTo(archive.open(), 1)
		standby.follows(master)
		standby.keepSegments(1)
		received := newTally(t, 0)
		storetest.Must(t, readWithResults(t.Context(), master, group, 1, received, 100))
		master.commit(received.count) // the last batch may not have been committed
		standby.hasOffset(received.count)
		storetest.Must(t, standby.Promote(t.Context(), false))
		waitfor.Call(t, "the rest", func(ctx context.Context) error {
			return readWithResults(ctx, standby, group, 1, received, historyMessages)
		})
	})
}

func TestCommitWithAPositionAcceptsAMessageOfTheHistory(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, _, _ := openHistory(t, 1)
		b := master.getOnce(0)
		last := warmlog.Position{}.After(&b.Records()[len(b.Records())-1])
		commit := &warmlog.Commit{Topic: topic, Group: group, To: b.NextOffset, Last: last}
		_, err := master.Put(t.Context(), warmlog.PutOptions{Commit: commit}, &message.Message{Topic: "invoices"})
		storetest.Must(t, err)
		master.hasOffset(b.NextOffset)
	})
}

func TestReadersWaitForASlaveWhoseFetchesHang(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := newPair(t, smallSegments)
		c := newCable(master, slave)
		master.open().leavesHistoryTo(slave.open(), 1)
		master.commit(0)
		c.hold()
		consumed := bubble.Waiting(t, func() error {
			return readByConsume(t.Context(), master, group, 1, newTally(t, 0), historyMessages)
		})

		if b := master.get(5); b.Status != getmessage.OffsetFoundNull || b.NextOffset != 5 || b.Lost != 0 {
			t.Errorf("%v, next %d, lost %d", b.Status, b.NextOffset, b.Lost)
		}
		moving := master.tryPull(t.Context(), node.PullRequest{Topic: topic, Offset: 5})
		if moving.err != nil || moving.Moved || moving.NextOffset != 5 || moving.Next.Name != "b" {
			t.Errorf("a consumer that can move gets %+v", moving)
		}
		c.release()
		storetest.Must(t, waitfor.Receive(t, "the end of Consume", consumed))
	})
}

func TestTrimHidesTheHistory(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, _, first := openHistory(t, 1)
		for _, below := range []int64{10, 700, first, first + 5} {
			master.getOnce(below - 1) // the master has this message in memory
			storetest.Must(t, master.Trim(t.Context(), topic, 0, below))
			_, err := master.Store().Retain(t.Context())
			storetest.Must(t, err)
			if b := master.getOnce(below - 1); b.Status != getmessage.OffsetTooSmall || b.NextOffset != below {
				t.Errorf("after a trim below %d: %v, next %d", below, b.Status, b.NextOffset)
			}
			storetest.Must(t, storetest.Check(&master.getOnce(below).Records()[0], topic, 0, below))
		}
	})
}

func TestHistoryOfADeletedTopicStaysDeleted(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave, _ := openHistory(t, 1)
		master.getOnce(0)
		storetest.Must(t, master.DeleteTopic(t.Context(), topic))
		master.fill("new", filled)
		slave.follows(master)
		master.keepSegments(1) // and the tombstone
		if body := master.getOnce(0).Records()[0].Body(); string(body[:4]) != "new " {
			t.Errorf("the master delivers %.20q", body)
		}
	})
}

func TestCorruptRecordOfTheHistoryIsReported(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave, _ := openHistory(t, 1)
		physical, _, err := slave.Store().Locate(t.Context(), topic, 0, 10)
		storetest.Must(t, err)
		storetest.FlipInLog(t, slave.dir, smallSegment, physical+500)
		if b := master.getOnce(0); b.NextOffset > 10 || len(b.Corrupt) > 0 {
			t.Errorf("the first batch ends at %d: %v", b.NextOffset, b.Corrupt)
		}
		b := master.getOnce(10)
		if len(b.Corrupt) != 1 || !errors.Is(b.Corrupt[0], warmlog.ErrCorrupt) || b.NextOffset != 11 {
			t.Errorf("%v, next %d: %v", b.Status, b.NextOffset, b.Corrupt)
		}
		storetest.Must(t, storetest.Check(&master.getOnce(11).Records()[0], topic, 0, 11))
	})
}

func TestSearchByTimeIncludesTheHistory(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave, first := openHistory(t, 1)
		for _, offset := range []int64{0, 1, 500, first - 1, first, first + 1} {
			_, stored, err := slave.Store().Locate(t.Context(), topic, 0, offset)
			storetest.Must(t, err)
			for _, bound := range []consumequeue.Bound{consumequeue.Lower, consumequeue.Upper} {
				want, err := slave.Store().OffsetByTime(t.Context(), topic, 0, stored, bound)
				storetest.Must(t, err)
				got, err := master.Store().OffsetByTime(t.Context(), topic, 0, stored, bound)
				if got != want || err != nil {
					t.Errorf("bound %v of the time of message %d: %d, %v, want %d", bound, offset, got, err, want)
				}
			}
		}
		p := master.tryPull(t.Context(), node.PullRequest{
			Topic: topic, Group: group, Offset: node.Committed, Start: node.StartAt(time.UnixMilli(1)), Stay: true,
		})
		storetest.Must(t, p.err)
		master.hasOffset(0)
	})
}

func TestSavedPositionResumesInTheHistory(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave, _ := openHistory(t, 1)
		next := func(m *member, from warmlog.Position, count int) (last warmlog.Item) {
			for item, err := range m.Store().FollowFrom(t.Context(), topic, 0, from) {
				storetest.Must(t, err)
				if count--; count == 0 {
					return warmlog.Item{Next: item.Next, Position: item.Position}
				}
			}
			return last
		}
		saved := next(slave, warmlog.Position{}, 100).Position
		if item := next(master, saved, 1); item.Next != 101 {
			t.Errorf("the reader continues before %d, want 101", item.Next)
		}
	})
}

func TestWorkQueueRepeatsAndSeeksInTheHistory(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, _, _ := openHistory(t, 1)
		_, workers := master.openWorkers()
		var batch workqueue.Batch
		defer batch.Release()
		takes := func(offset int64, attempt int) {
			t.Helper()
			waitfor.Call(t, "a message", func(ctx context.Context) error { return workers.Pull(ctx, 1, &batch) })
			if lease := batch.Leases[0]; lease.Offset != offset || lease.Attempt != attempt || batch.Lost != 0 {
				t.Fatalf("%+v and %d lost, want attempt %d of message %d", lease, batch.Lost, attempt, offset)
			}
			newTally(t, offset).add([]message.View{batch.Records()[0]})
		}
		takes(0, 1)
		_, err := workers.Extend(t.Context(), batch.Leases[0], 0)
		storetest.Must(t, err)
		takes(0, 2)
		if lags, err := workers.Lags(t.Context()); len(lags) != 1 || lags[0].Messages() != historyMessages {
			t.Errorf("the lags are %+v: %v", lags, err)
		}
		if at, err := workers.Position(t.Context(), topic, 0); at.Oldest != 0 || err != nil {
			t.Errorf("the position is %+v: %v", at, err)
		}
		for _, offset := range []int64{historyMessages - 1, 300, workqueue.First} {
			storetest.Must(t, workers.Seek(t.Context(), topic, 0, offset))
			takes(offset, 1)
		}
	})
}
