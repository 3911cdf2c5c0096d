package node_test

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/schedule"
)

// replaceDisk opens a closed master in an empty directory, with a limit of two segments. It returns where its log
// begins when it has copied from its slave.
func (m *member) replaceDisk(slave *member) int64 {
	m.t.Helper()
	m.dir = m.t.TempDir()
	m.options.Replication.Replicas = []string{slave.options.Replication.Listen}
	m.options.Store.Retention = warmlog.Retention{MaxBytes: 2 * smallSegment, Interval: forever}
	m.options.Store.PauseRetention = true // so that the log shows what was copied
	waitfor.Call(m.t, "the master", m.open().Ready)
	return m.Store().Stats().Min
}

// The master is replaced before the slave would send its offsets again.
func TestReplacedMasterGetsTheStatesOfThePartThatItLeavesOut(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t, smallSegments, synchronous, withoutSaves)
		ctx := t.Context()
		master.fill("deleted", 7)
		storetest.Must(t, master.DeleteTopic(ctx, topic))
		master.fill("old", 10)
		storetest.Must(t, master.Trim(ctx, topic, 0, 3))
		master.commit(5)
		master.flush()
		master.fillOther(10)
		storetest.Must(t, master.Replication().Close()) // it sends no last table
		_ = master.Close()                              // which is its error

		if begin := master.replaceDisk(slave); begin < 7*smallSegment {
			t.Errorf("the master has copied the log from %d on", begin)
		}
		if offset, _, err := master.Offset(ctx, topic, group, 0); offset != 5 {
			t.Errorf("the group is at %d: %v", offset, err)
		}
		if at, err := master.Append(ctx, &message.Message{Topic: topic}); at.QueueOffset != 10 {
			t.Errorf("the next message has the offset %d: %v", at.QueueOffset, err)
		}
	})
}

func TestReplacedMasterCopiesTheLogFromTheKeepPointOn(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t, smallSegments, synchronous)
		master.fillOther(4)
		timers, err := schedule.Open(master.Store(), schedule.Options{})
		storetest.Must(t, err)
		_, err = timers.At(t.Context(), &message.Message{Topic: topic}, time.Now().Add(time.Minute))
		storetest.Must(t, err)
		storetest.Must(t, timers.Close()) // so that the keep point stays
		master.fillOther(10)
		slave.follows(master)
		master.close()

		if begin := master.replaceDisk(slave); begin == 0 || begin > 4*smallSegment {
			t.Errorf("the master has copied the log from %d on", begin)
		}
		timers, err = schedule.Open(master.Store(), schedule.Options{})
		storetest.Must(t, err)
		defer timers.Close()
		time.Sleep(2 * time.Minute)
		if end, err := master.Store().QueueEnd(t.Context(), topic, 0); end != 1 {
			t.Errorf("%d timers were delivered: %v", end, err)
		}
	})
}

// A slave that only copies the log has no table of offsets, and forgets the documents when it restarts.
func TestReplacedMasterCopiesTheCommitsThatItsSlaveHasOnlyAsRecords(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t, smallSegments, synchronous)
		master.fillOther(4)
		master.fill("old", 10)
		master.commit(5)
		master.flush()
		master.fillOther(10)
		slave.follows(master)
		master.close()
		slave.close()
		slave.options.Store.Role = getmessage.Slave
		store := storetest.Create(t, slave.dir, slave.options.Store)
		onlyLog, err := replication.Start(store, slave.options.Replication)
		storetest.Must(t, err)
		defer onlyLog.Close()

		if begin := master.replaceDisk(slave); begin == 0 {
			t.Error("the master has copied the whole log")
		}
		master.hasOffset(5)
	})
}

// The master returns before the slave would send the offsets that it has got at the stop.
func TestReplacedMasterGetsTheCommitsOfItsPlannedStop(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t, synchronous)
		master.fill("old", 10)
		master.commit(5)
		master.close()
		master.replaceDisk(slave)
		if offset := master.offset(); offset != 5 {
			t.Errorf("the group is at %d, want 5", offset)
		}
	})
}
