package replication_test

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/warmlog/warmlog/replication"
)

// Nodes find each other, and a master waits for each one that may have its messages.

func TestMasterWithNewDiskWaitsForEachReplica(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 3})
		a, b, c := g.members[0], g.members[1], g.members[2]
		b.stop()
		g.confirm(10)
		g.converge(a, c)
		c.stop()
		a.stop()
		a.dir = g.t.TempDir()
		b.start()
		a.start()
		time.Sleep(3 * defaultDeadAfter)
		if accepting(a) != nil {
			t.Fatal("the master accepts messages")
		}
		c.start()
		g.converge(a, b, c)
	})
}

// All nodes can have the same Options.Replicas.
func TestMasterDoesNotWaitForItself(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newGroup(t, groupOptions{size: 2, acks: 1})
		for _, m := range g.members {
			m.options.Replicas = append(m.options.Replicas, m.address())
		}
		g.startAll()
	})
}

func TestFollowersReachALeaderOnAnyPort(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newGroup(t, groupOptions{size: 2, ttl: defaultTTL, acks: 1})
		g.members[0].options.Listen = netip.AddrPortFrom(g.members[0].ip, 0).String()
		g.startAll()
	})
}

func TestSlaveOfASlaveFindsTheMaster(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newGroup(t, groupOptions{size: 3, acks: 2})
		c := g.members[2]
		c.options.Master, c.options.Replicas = replication.At(g.members[1].address()), nil
		g.startAll()
	})
}

// The former master has saved the address of the promoted one, which then moves.
func TestSlaveAlsoTriesTheMasterOfItsOptions(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		a, b := g.members[0], g.members[1]
		must(t, b.promote(false))
		g.converge(a, b)
		b.stop()
		a.stop()
		b.options.Listen = netip.AddrPortFrom(b.ip, 10913).String()
		b.start()
		a.options.Listen, a.options.Master = "", replication.At(b.options.Listen) // so that the master cannot call it
		a.start()
		g.converge(a, b)
	})
}

func TestRestartedMasterNamesItsAbsentSlaves(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 3, acks: 1})
		a, b, c := g.members[0], g.members[1], g.members[2]
		c.stop()
		a.stop()
		a.start()
		g.converge(a, b)
		got, atSlave := a.node.AbsentSlaves(), b.node.AbsentSlaves()
		if !slices.Equal(got, []string{"c"}) || atSlave != nil {
			t.Errorf("the master misses %v, and the slave %v", got, atSlave)
		}
	})
}

// The promoted master listens on all addresses of its machine, so its report has no host.
func TestFormerMasterFollowsTheAddressThatItHasAsked(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newGroup(t, groupOptions{size: 2, acks: 1})
		a, b := g.members[0], g.members[1]
		b.options.Address = ":10912"
		g.startAll()
		a.stop()
		must(t, b.promote(false))
		a.options.Listen = "10.0.0.1:10913" // so that the master cannot call it
		a.start()
		g.converge(a, b)
		if got := a.savedState().Master; got != b.address() {
			t.Errorf("the master is saved as %q", got)
		}
	})
}

func TestSlaveFollowsAPromotedMasterThatMoves(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		a, b := g.members[0], g.members[1]
		must(t, b.promote(false))
		g.converge(a, b)
		b.stop()
		b.options.Listen = netip.AddrPortFrom(b.ip, 10913).String()
		b.start()
		g.converge(a, b)
	})
}
