package replication_test

import (
	"slices"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

func wantDeletionsOf(master, other *machine) {
	t := master.g.t
	t.Helper()
	if want, got := master.store.Deletions(), other.store.Deletions(); !slices.Equal(got, want) {
		t.Fatalf("%s has the deletions %v, and %s has %v", other.name, got, master.name, want)
	}
}

func TestDeletionReachesTheSlaveWithoutFurtherRecords(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		master, slave := g.members[0], g.members[1]
		time.Sleep(moment)
		must(t, master.store.DeleteQueue(t.Context(), "orders", 0))
		time.Sleep(moment)
		wantDeletionsOf(master, slave)
	})
}

func TestDeletionAtTheEndOfAnAbsentNodesLogReachesIt(t *testing.T) {
	t.Parallel()
	for name, comeBack := range map[string]func(master, slave *machine){
		"as a slave": func(_, slave *machine) { slave.start() },
		"as the next master": func(master, slave *machine) {
			slave.options.Master = func() string { return "" }
			slave.start()
			must(master.g.t, slave.promote(false))
		},
	} {
		t.Run(name, inBubble(func(t *testing.T) {
			g := startGroup(t, groupOptions{size: 2})
			master, slave := g.members[0], g.members[1]
			storetest.Append(t, master.store, "replies", 0, 0, 5)
			g.converge(master, slave)
			slave.stop()
			must(t, master.store.DeleteQueue(t.Context(), "replies", 0))
			storetest.Append(t, master.store, "replies", 0, 0, 2)
			comeBack(master, slave)
			g.converge(master, slave)
			wantDeletionsOf(master, slave)
			storetest.Whole(t, slave.store, "replies", 0, 2)
		}))
	}
}

// A slave that lags gets nothing of a deletion before its record. So its promotion keeps the whole queue.
func TestSlaveThatIsPromotedBeforeADeletionKeepsItsMessages(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2})
		master, slave := g.members[0], g.members[1]
		storetest.Append(t, master.store, "replies", 0, 0, 2)
		g.converge(master, slave)
		slave.stop()
		_, err := master.store.Append(t.Context(), storetest.Message("padding", 0, 0, 600<<10))
		must(t, err)
		must(t, master.store.DeleteQueue(t.Context(), "replies", 0))
		master.setPath(slave, memnet.Fault{Rate: 64 << 10})
		slave.start()
		g.await("the copy", func() bool { return slave.node.Status().Incomplete > 0 })
		time.Sleep(time.Second)
		master.kill()
		must(t, slave.promote(true))
		g.converge(slave)
		storetest.Whole(t, slave.store, "replies", 0, 2)
		master.setPath(slave, memnet.Fault{})
		master.start()
		g.wantReplies(0, 2)
	})
}
