package replication_test

import (
	"os"
	"slices"
	"testing"

	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

// followedByRocketMQ returns a master, and a running slave that has changed to RocketMQ's protocol. The slave listens.
func followedByRocketMQ(t *testing.T) (master, slave *end) {
	master = start(t, t.TempDir(), masterOptions(replication.Options{}))
	waitfor.Call(t, "the master", master.node.Ready)
	master.fill(0, 300)
	slave = start(t, t.TempDir(), slaveOf(master, "slave"))
	follows(t, slave, master)
	for i := range int64(2) { // each start begins an epoch at the slave
		slave.stop()
		o := rocketmqSlaveOf(master, "slave")
		o.Listen = "127.0.0.1:0"
		slave = start(t, slave.dir, o)
		master.fill(300+150*i, 150)
		follows(t, slave, master)
	}
	return master, slave
}

// follows waits until a slave has the log of its master.
func follows(t *testing.T, slave, master *end) {
	t.Helper()
	to := parts.Of(master.store).Ends().Written
	waitfor.State(t, "the slave has the log", func() (replication.Status, bool) {
		s := slave.node.Status()
		return s, s.Master != nil && s.Master.Connected && parts.Of(slave.store).Ends().Visible == to
	})
}

func wantNoQuarantine(t *testing.T, e *end) {
	t.Helper()
	if removed, _ := os.ReadDir(layout.Store(e.dir).Quarantine()); len(removed) > 0 {
		t.Errorf("records were moved to quarantine: %v", removed)
	}
}

func TestSlaveReturnsFromRocketMQsProtocol(t *testing.T) {
	t.Parallel()
	master, slave := followedByRocketMQ(t)
	slave.stop()
	master.fill(600, 30)
	slave = start(t, slave.dir, slaveOf(master, "slave"))
	follows(t, slave, master)
	if got, want := slave.node.Epoch(), master.node.Epoch(); got != want {
		t.Errorf("the slave has the epoch %d, the master %d", got, want)
	}
	storetest.Whole(t, slave.store, "orders", 0, 210)
	wantNoQuarantine(t, slave)
}

// RocketMQ's protocol transfers no tombstones, but the records.
func TestReturningSlaveHasTheDeletions(t *testing.T) {
	bubble(t, func(t *testing.T) {
		master, slave := followedByRocketMQ(t)
		must(t, master.store.DeleteQueue(t.Context(), "orders", 1))
		must(t, master.store.DeleteQueue(t.Context(), "orders", 2))
		storetest.Append(t, master.store, "other", 0, 0, 5)
		storetest.Append(t, master.store, "orders", 1, 0, 2)
		follows(t, slave, master)
		slave.stop()
		storetest.Append(t, master.store, "orders", 1, 2, 1)

		slave = startOn(t, slave.dir, openWith(t, slave.dir, storeOptions), slaveOf(master, "slave"))
		follows(t, slave, master)
		storetest.Whole(t, slave.store, "orders", 0, 200)
		storetest.Whole(t, slave.store, "orders", 1, 3)
		storetest.Whole(t, slave.store, "orders", 2, 0)
		storetest.Whole(t, slave.store, "other", 0, 5)
		if got, want := slave.store.Deletions(), master.store.Deletions(); !slices.Equal(got, want) {
			t.Errorf("the slave has the deletions %v, want %v", got, want)
		}
		wantNoQuarantine(t, slave)
	})
}

// The epochs of such a slave are newer than the master's. A starting master must not take its own further messages for
// abandoned ones.
func TestStartingMasterKeepsWhatItsRocketMQSlaveLacks(t *testing.T) {
	t.Parallel()
	master, slave := followedByRocketMQ(t)
	must(t, slave.node.Follow(t.Context(), replication.At("")))
	master.fill(600, 30)
	epoch := master.node.Epoch()
	master.stop()
	master = start(t, master.dir, masterOptions(replication.Options{Replicas: []string{slave.node.Address().String()}}))
	waitfor.Call(t, "the master", master.node.Ready)
	storetest.Whole(t, master.store, "orders", 0, 210)
	wantNoQuarantine(t, master)
	if got := master.node.Epoch(); got != epoch {
		t.Errorf("the master has the epoch %d, and had %d", got, epoch)
	}
}
