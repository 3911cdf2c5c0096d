package replication_test

import (
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/replication"
)

// A starting master copies the documents of a node whose log ends with an abandoned epoch. The high watermark and the
// deletions of that log mean nothing for its own.
func TestStartingMasterTakesNoWatermarkOrDeletionOfAnotherLog(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 3})
		former, master, slave := g.members[0], g.members[1], g.members[2]
		kept := len(g.ledger.receipts())
		former.cut(master, slave)
		must(t, former.send(10_000))
		must(t, former.store.DeleteQueue(t.Context(), "orders", 0))
		g.ledger.forget(kept)
		former.kill()
		must(t, master.promote(true))
		g.converge(master, slave)
		master.setAcks(1)
		slave.hang()
		confirmed := master.sendUnconfirmed()
		master.stop()

		former.options.Master, former.options.Protocol = replication.At(""), replication.RocketMQ // it never follows
		former.start()
		former.setPaths(memnet.Fault{}, master)
		must(t, former.node.ShareDocument(replication.Document{Name: "table"}))
		master.start()
		master.wantVisible(confirmed)
		if _, isCopied := master.node.Document("table"); !isCopied || len(master.store.Deletions()) > 0 {
			t.Errorf("the document is copied: %v; deletions: %v", isCopied, master.store.Deletions())
		}
	})
}

// A frame without records ends a copy, so the source must not send one as a heartbeat.
func TestSlowCopyOfAStartingMasterNeedsOneConnection(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		master, slave := g.members[0], g.members[1]
		for range 3 {
			must(t, master.send(200<<10))
		}
		slave.stop()
		master.kill()
		slave.options.Master, slave.options.Rate = replication.At(""), 100<<10
		slave.start()
		master.dir = g.t.TempDir()
		master.start()
		end := slave.node.Status().Written
		g.await("the start of the copy", func() bool { return master.node.Status().Incomplete == end })
		began, dials := time.Now(), g.network.Dials()
		g.await("the end of the copy", func() bool { return master.node.Status().Written == end })
		if took, more := time.Since(began), g.network.Dials()-dials; took < defaultDeadAfter/2 || more > 0 {
			t.Errorf("the copy takes %v, with %d more connections", took, more)
		}
		master.wantConfirmed()
	})
}

// The other slave has confirmed the last message, and has not learned that consumers may see it.
func TestPromotedSlaveCopiesRecordsAboveTheWatermarkOfItsSource(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 3, acks: 1})
		master, source, next := g.members[0], g.members[1], g.members[2]
		master.cut(next)
		must(t, master.send(10))
		master.cut(source)
		master.kill()
		if s := source.node.Status(); s.Visible == s.Written {
			t.Fatalf("the source shows its whole log: %v", status(s))
		}
		must(t, next.promote(false))
		next.wantConfirmed()
	})
}

// Both nodes send heartbeats without the log, as often as the one with the shorter DeadAfter needs them.
func TestSlaveStaysConnectedWhileItsMasterCopies(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newGroup(t, groupOptions{size: 2, acks: 1})
		master, slave := g.members[0], g.members[1]
		slave.options.DeadAfter = time.Hour
		g.startAll()
		must(t, master.send(200<<10))
		end := slave.node.Status().Written
		master.kill()
		slave.setPath(master, memnet.Fault{Rate: 10 << 10})
		master.dir = g.t.TempDir()
		master.start()
		g.await("the start of the copy", func() bool { return master.node.Status().Incomplete == end })
		g.await("a waiting slave", func() bool { return strings.HasPrefix(slave.node.Status().State, "waits until") })
		dials := g.network.Dials()
		time.Sleep(2 * defaultDeadAfter)
		if more := g.network.Dials() - dials; more > 0 || master.node.Status().Accepts {
			t.Errorf("%d more connections", more)
		}
		g.converge(master, slave)
	})
}
