package replication_test

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/replication"
)

// These tests stall the disk of a node, and check what its slave or master may conclude meanwhile.

// stallSyncs keeps the syncs of the log from ending, until the returned function is called or the test ends.
func (m *machine) stallSyncs() (resume func()) {
	gate := &syncGate{open: make(chan struct{})}
	m.store.Observe(gate)
	resume = sync.OnceFunc(func() { close(gate.open) })
	m.g.t.Cleanup(resume)
	return resume
}

// stallStateWrites is stallSyncs for the state of replication.
func (m *machine) stallStateWrites() (resume func()) {
	resume = sync.OnceFunc(m.node.BlockStateWrites())
	m.g.t.Cleanup(resume)
	return resume
}

// acknowledgedBy returns the physical offset up to which a master knows that a slave has the log, or -1.
func (m *machine) acknowledgedBy(slave *machine) int64 {
	all := m.node.Others(nil)
	if i := slices.IndexFunc(all, func(o replication.Other) bool { return o.Name == slave.name }); i >= 0 {
		return all[i].Written
	}
	return -1
}

// syncingSlaves are the two ways to get a message on the disk of a slave before it is acknowledged.
var syncingSlaves = map[string]func(*group){
	"AckFlushed": func(g *group) { g.members[0].options.AckFlushed = true },
	"Flushed":    func(g *group) { g.durability = warmlog.Flushed },
}

func TestUnsyncedCopyConfirmsNothing(t *testing.T) {
	t.Parallel()
	for name, configure := range syncingSlaves {
		t.Run(name, inBubble(func(t *testing.T) {
			g := newGroup(t, groupOptions{size: 3, acks: 1})
			configure(g)
			g.startAll()
			master, first, second := g.members[0], g.members[1], g.members[2]
			resume := first.stallSyncs()
			for way, got := range master.beginAppends()() {
				if got.err != nil || way != "Submit" && got.at.Replicas != 1 {
					t.Errorf("%s with one slave that syncs: %+v, %v", way, got.at, got.err)
				}
			}

			second.stallSyncs()
			confirmed := master.node.Status().Visible
			wantResults(t, master.beginAppends()(), replication.ErrNotHeld)
			wantShown(confirmed, master, second)
			resume()
			time.Sleep(moment)
			wantShown(master.node.Status().Written, master, first)
		}))
	}
}

// The connection ends while records wait for the next sync.
func TestSlaveSyncsTheRecordsOfAnEarlierConnection(t *testing.T) {
	t.Parallel()
	for name, configure := range syncingSlaves {
		t.Run(name, inBubble(func(t *testing.T) {
			g := newGroup(t, groupOptions{size: 2, acks: 1})
			configure(g)
			g.startAll()
			master, slave := g.members[0], g.members[1]
			resume := slave.stallSyncs()
			first := master.beginAppends()
			time.Sleep(moment)
			second := master.beginAppends()
			time.Sleep(moment)
			slave.setPaths(memnet.Fault{Cut: memnet.Reset}, master)
			time.Sleep(moment)
			resume()
			time.Sleep(moment)
			if ends := parts.Of(slave.store).Ends(); g.durability == warmlog.Flushed && ends.Durable < ends.Written {
				t.Errorf("a Flushed slave without a master reports records that it has not synced: %+v", ends)
			}
			slave.connect()
			g.await("a connection", func() bool { return master.acknowledgedBy(slave) >= 0 })
			time.Sleep(moment)
			wantShown(master.node.Status().Written, master)
			wantResults(t, first(), nil)
			wantResults(t, second(), nil)
		}))
	}
}

// A slave with an incomplete copy cannot vouch for its log after a restart. So the master must not rely on it before
// it has saved that the copy is complete.
func TestSlaveSavesThatItHasCaughtUpBeforeItAcknowledges(t *testing.T) {
	t.Parallel()
	configurations := map[string]func(*group){"Written": func(*group) {}}
	for name, configure := range syncingSlaves {
		configurations[name] = configure
	}
	for name, configure := range configurations {
		t.Run(name, inBubble(func(t *testing.T) {
			g := newGroup(t, groupOptions{size: 2})
			configure(g)
			g.startAll()
			master, slave := g.members[0], g.members[1]
			slave.stop()
			must(t, master.send(300<<10))
			must(t, master.send(300<<10))
			end := master.node.Status().Written
			master.setPath(slave, memnet.Fault{Rate: 1 << 20})
			slave.start()
			g.await("the start of the copy", func() bool { return slave.node.Status().Incomplete == end })
			resume := slave.stallStateWrites()
			g.await("the end of the copy", func() bool { return slave.node.Status().Written == end })
			time.Sleep(defaultDeadAfter / 2) // heartbeats are acknowledgements, too
			if got := master.acknowledgedBy(slave); got >= end {
				t.Errorf("the slave acknowledges the log up to %d: %v", got, status(slave.node.Status()))
			}
			resume()
			time.Sleep(moment)
			if got := master.acknowledgedBy(slave); got != end || slave.node.Status().Incomplete != 0 {
				t.Errorf("the slave acknowledges the log up to %d: %v", got, status(slave.node.Status()))
			}
		}))
	}
}

// After a restart, the master has to ask each node that may have confirmed records.
func TestMasterSavesANewSlaveBeforeItConfirms(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newGroup(t, groupOptions{size: 2, acks: 1})
		master, slave := g.members[0], g.members[1]
		master.options.Replicas = nil
		master.start()
		time.Sleep(moment)
		resume := master.stallStateWrites()
		slave.start()
		time.Sleep(time.Second)
		if master.send(10) == nil {
			t.Error("a slave that the master has not saved confirms a message")
		}
		resume()
		g.confirm(1)
	})
}

// With AckFlushed the master has lost the messages, and the slave knows that it has synced each of them.
func TestSlaveThatHadToSyncLeadsAfterAPowerCutOfAll(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newGroup(t, groupOptions{size: 2, ttl: defaultTTL})
		leader, follower := g.members[0], g.members[1]
		leader.options.AckFlushed = true
		g.startAll()
		leader.cutPower()
		follower.cutPower()
		follower.start()
		g.converge(follower)
	})
}

// No further record follows the one that has found no space.
func TestSlaveCopiesTheRefusedRecordOnceItsDiskHasSpace(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2})
		master, slave := g.members[0], g.members[1]
		slave.fillDisk()
		g.await("a full disk", func() bool { return errors.Is(parts.Of(slave.store).Writable(), warmlog.ErrNoSpace) })
		must(t, master.send(10))
		time.Sleep(time.Second)
		if len(slave.lacks()) != 1 {
			t.Fatal("the full slave has stored the message")
		}
		slave.freeDisk()
		g.converge(master, slave)
	})
}
