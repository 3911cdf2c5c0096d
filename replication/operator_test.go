package replication_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/replication"
)

// A leader reaches the lease, but none of its members. They can confirm messages without it.
func TestLeaderThatIsCutOffLetsMembersElectAnother(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 3, ttl: defaultTTL, acks: 1})
		a, b, c := g.members[0], g.members[1], g.members[2]
		if outage := g.outage(longWait, func() { a.cut(b, c) }); outage > 4*defaultDeadAfter {
			t.Errorf("no message was acknowledged for %v", outage)
		}
		g.converge(b, c)
		a.connect()
		g.converge(a, b, c)
	})
}

// Silent members may be dead as well. Each attempt to let them lead interrupts the consumers.
func TestLeaderWithSilentMembersYieldsLessAndLess(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 3, ttl: defaultTTL, acks: 1})
		a := g.members[0]
		first := a.node.Epoch()
		g.members[1].hang()
		g.members[2].hang()
		time.Sleep(4 * time.Minute)
		if n := a.node.Epoch() - first; n < 1 || n > 7 {
			t.Errorf("the leader has begun %d epochs", n)
		}
	})
}

// Members that do not run cannot take over, so the leader goes on serving consumers.
func TestLeaderWithDeadMembersKeepsItsLease(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 3, ttl: defaultTTL, acks: 1})
		a := g.members[0]
		epoch := a.node.Epoch()
		g.members[1].kill()
		g.members[2].kill()
		g.members[1].connect()
		g.members[2].connect()
		time.Sleep(longWait)
		if s := a.node.Status(); s.Role != "master" || s.Epoch != epoch || len(s.InSync) != 1 {
			t.Errorf("%v", status(s))
		}
		if err := a.send(100); !errors.Is(err, replication.ErrTooFew) {
			t.Errorf("a message without a member: %v", err)
		}
	})
}

// The volume of the master is rolled back, which it cannot detect. The only other node with its last messages stays
// away for too long, and the master confirms others in their place.
func TestOnlyForceRemovesConfirmedMessages(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 3, acks: 1})
		a, b, c := g.members[0], g.members[1], g.members[2]
		c.stop()
		snapshot, kept := a.snapshot(), len(g.ledger.receipts())
		g.confirm(10)
		g.converge(a, b)
		end := b.node.Status().Written
		b.stop()
		a.kill()
		g.ledger.forget(kept)
		a.rollBack(snapshot)
		a.start()
		c.start()
		g.confirm(3)

		b.start()
		g.await("the conflict", func() bool { return strings.Contains(b.node.Status().State, "has confirmed") })
		must(t, a.promote(false))
		time.Sleep(longWait)
		// Each attempt connects for a moment. Only a master that accepts the slave tells its name.
		if s := b.node.Status(); s.Written != end || s.Master.Name != "" {
			t.Fatalf("the log ended at %d: %v", end, status(s))
		}
		must(t, a.promote(true))
		g.converge(a, b, c)
		if a.node.Status().Loss == "" {
			t.Error("no loss is reported")
		}
	})
}

// A promotion without the master needs each slave that may have confirmed a message, until the master has forgotten it.
func TestMasterForgetsRemovedSlave(t *testing.T) {
	long.Slow(t)
	bubble(t, func(t *testing.T) {
		g := newGroup(t, groupOptions{size: 3, acks: 1})
		a, b, removed := g.members[0], g.members[1], g.members[2]
		a.options.Replicas, b.options.Replicas = []string{b.address()}, []string{a.address()}
		g.startAll()
		time.Sleep(time.Second)
		removed.stop()
		a.cut(b)
		if err := b.promote(false); !errors.Is(err, replication.ErrIncomplete) {
			t.Fatalf("a promotion without the master and a slave: %v", err)
		}
		a.connect()
		time.Sleep(time.Hour + longWait)
		a.kill()
		must(t, b.promote(false))
	})
}
