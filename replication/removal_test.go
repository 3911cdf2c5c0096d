package replication_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/replication"
)

func (m *machine) remove(node string) error {
	m.note("remove %s", node)
	return m.node.Remove(m.g.t.Context(), node)
}

func (m *machine) wantRemoved(want ...string) {
	m.g.t.Helper()
	if got := m.node.Status().Removed; !slices.Equal(got, want) {
		m.g.t.Errorf("%s has removed %q, want %q", m.name, got, want)
	}
}

func TestRemovedSlaveDoesNotBlockAPromotion(t *testing.T) {
	for _, by := range []string{"name", "address", "no removal"} {
		t.Run(by, inBubble(func(t *testing.T) {
			g := startGroup(t, groupOptions{size: 3, acks: 1})
			a, b, c := g.members[0], g.members[1], g.members[2]
			c.stop()
			if node, ok := map[string]string{"name": c.name, "address": c.address()}[by]; ok {
				must(t, a.remove(node))
			}
			b.stop()
			b.start()
			g.converge(a, b)
			a.kill()
			if by == "no removal" {
				b.wantPromotionRefused()
				return
			}
			must(t, b.promote(false))
			a.start()
			g.converge(a, b)
			b.kill()
			must(t, a.promote(false))
		}))
	}
}

func TestRemovedNodeIsNotMissed(t *testing.T) {
	for mode, ttl := range bothModes {
		t.Run(mode, inBubble(func(t *testing.T) {
			g := startGroup(t, groupOptions{size: 4, ttl: ttl, acks: 1})
			a, b, late, d := g.members[0], g.members[1], g.members[2], g.members[3]
			late.stop()
			d.kill()
			must(t, a.remove("d"))
			if d.isEligible() || len(a.node.Status().Slaves) != 2 {
				t.Error("the master still lists the node")
			}
			must(t, a.remove("d"))
			a.stop()
			a.start()
			late.start()
			g.converge(a, b, late)
			time.Sleep(longWait)
			for _, m := range g.except(d) {
				if m.wantRemoved("d"); len(m.node.Status().Faults) > 0 {
					t.Errorf("%s has the faults %v", m.name, m.node.Status().Faults)
				}
			}
			d.start()
			g.converge(g.members...)
			g.converge(g.members...).wantRemoved()
		}))
	}
}

func TestMasterWithNewDiskDoesNotWaitForARemovedReplica(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 3, acks: 1})
		a, b, c := g.members[0], g.members[1], g.members[2]
		c.stop()
		must(t, a.remove("c"))
		a.stop()
		a.dir = g.t.TempDir()
		a.start()
		g.converge(a, b)
	})
}

func TestPromotedMasterRemovesTheFormerOne(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newGroup(t, groupOptions{size: 3, acks: 1})
		g.each(func(m *machine) { m.options.Replicas = nil })
		g.startAll()
		a, b, c := g.members[0], g.members[1], g.members[2]
		a.kill()
		must(t, b.promote(false))
		g.converge(b, c)
		must(t, b.remove("a"))
		b.kill()
		must(t, c.promote(false))
	})
}

func TestRemoveRefuses(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		a, b := g.members[0], g.members[1]
		refuses := func(at *machine, node, reason string) {
			t.Helper()
			err := at.remove(node)
			if !errors.Is(err, replication.ErrNotRemovable) || !strings.Contains(err.Error(), reason) {
				t.Errorf("the removal of %q at %s: %v", node, at.name, err)
			}
		}
		refuses(b, "a", "only a master")
		refuses(a, "a", "it is the master")
		refuses(a, "b", "lower the number")
		refuses(a, "x", `the other nodes are: "b"`)
		refuses(a, "", "no such name")
		b.stop()
		refuses(a, "b", "lower the number")
		a.wantRemoved()
		must(t, a.node.SetAcks(t.Context(), 0))
		must(t, a.remove("b"))
	})
}

func TestRunningNodeStaysOutUntilItRestarts(t *testing.T) {
	for mode, ttl := range bothModes {
		t.Run(mode, inBubble(func(t *testing.T) {
			g := startGroup(t, groupOptions{size: 3, ttl: ttl, acks: 1})
			a, b, c := g.members[0], g.members[1], g.members[2]
			must(t, a.remove("c"))
			a.stop()
			a.start()
			g.converge(a, b)
			time.Sleep(longWait)
			g.confirm(3)
			c.wantFault("refused", "stays out until it is restarted")
			if err := c.promote(true); err == nil {
				t.Error("the removed node is promoted")
			}
			master := g.converge(a, b)
			if master.wantRemoved("c"); c.node.Status().Written == master.node.Status().Written {
				t.Error("the removed node has copied the log")
			}
			c.stop()
			c.start()
			g.converge(a, b, c).wantRemoved()
		}))
	}
}

// Only the master and the running node have the last confirmed messages.
func TestRunningNodeLeavesNoConfirmedMessageBehind(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 3, acks: 1, deadAfter: time.Minute})
		a, b := g.members[0], g.members[1]
		a.setPath(b, memnet.Fault{Delay: 5 * time.Second})
		g.confirm(5)
		must(t, a.remove("c"))
		a.kill()
		must(t, b.promote(false))
		b.wantConfirmed()
	})
}

// Only the master and the node have the last confirmed messages.
func TestRemoveWaitsUntilTheOtherSlavesHaveTheLog(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 3, acks: 1, deadAfter: time.Minute})
		a, b, c := g.members[0], g.members[1], g.members[2]
		a.setPath(b, memnet.Fault{Delay: 5 * time.Second})
		g.confirm(5)
		c.stop()
		must(t, a.remove("c"))
		a.kill()
		must(t, b.promote(false))
		b.wantConfirmed()
	})
}

// The slave b would not count the node, and so lead without the messages that this has confirmed.
func TestRemovedNodeFollowsOnlyWhenAllKnowOfItsReturn(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 3, acks: 1})
		a, b, c := g.members[0], g.members[1], g.members[2]
		c.stop()
		must(t, a.remove("c"))
		b.stop()
		c.start()
		time.Sleep(longWait)
		a.stop()
		a.start()
		time.Sleep(longWait)
		c.wantFault("refused", "once all nodes know of its return")
		b.start()
		g.converge(a, b, c)
		a.kill()
		c.kill()
		b.wantPromotionRefused()
	})
}

func (m *machine) wantPromotionRefused() {
	m.g.t.Helper()
	if err := m.promote(false); !errors.Is(err, replication.ErrIncomplete) {
		m.g.t.Errorf("the promotion of %s returns %v", m.name, err)
	}
}
