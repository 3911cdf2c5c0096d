package replication_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/memlease"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/replication"
)

// These tests check that no acknowledged message is lost. group.converge compares the logs with the ledger.

// tailLosses are the ways in which a running member loses the messages that are sent after the call. The member is
// down after lose.
var tailLosses = map[string]func(m *machine) (lose func()){
	"restored files": func(m *machine) func() {
		snapshot := m.snapshot()
		return func() { m.kill(); m.restore(snapshot) }
	},
	"restored files of a closed store": func(m *machine) func() {
		m.stop()
		snapshot := m.snapshot()
		m.start()
		m.g.converge(m.g.members...)
		return func() { m.kill(); m.restore(snapshot) }
	},
	"volume rolled back": func(m *machine) func() {
		snapshot := m.snapshot()
		return func() { m.kill(); m.rollBack(snapshot) }
	},
	"power cut": func(m *machine) func() {
		must(m.g.t, parts.Of(m.store).Flush(m.g.t.Context(), parts.Of(m.store).Ends().Written))
		return m.cutPower
	},
}

// sendFor tries to send to all members for a period.
func (g *group) sendFor(period time.Duration) {
	defer g.produce(500*time.Millisecond, 10)()
	time.Sleep(period)
}

// Both members are down, and the one that has lost messages starts first. With Acks 1 they are confirmed by a replica,
// and with a lease also without.
func TestMemberWithoutItsTailLosesNoMessages(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	for name, o := range map[string]groupOptions{
		"lease":              {size: 2, ttl: defaultTTL, acks: 1},
		"lease without Acks": {size: 2, ttl: defaultTTL},
		"static":             {size: 2, acks: 1},
	} {
		for loss, prepare := range tailLosses {
			if loss == "volume rolled back" && o.acks == 0 {
				continue // it looks like a killed member, which may acknowledge alone
			}
			for i, role := range []string{"master", "slave"} {
				t.Run(name+"/"+role+"/"+loss, inBubble(func(t *testing.T) {
					g := startGroup(t, o)
					damaged := g.members[i]
					lose, intact := prepare(damaged), g.except(damaged)[0]
					g.confirm(50)
					intact.kill()
					lose()
					damaged.start()
					g.sendFor(longWait)
					intact.start()
					g.confirm(60)
					g.converge(g.members...)
				}))
			}
		}
	}
}

// The master is lost for good, and the operator chooses the slave that has lost messages. The other slave has them.
func TestPromotedSlaveWithoutItsTailCopiesIt(t *testing.T) {
	t.Parallel()
	for loss, prepare := range tailLosses {
		t.Run(loss, inBubble(func(t *testing.T) {
			g := startGroup(t, groupOptions{size: 3, acks: 1})
			a, b, c := g.members[0], g.members[1], g.members[2]
			lose := prepare(b)
			g.confirm(50)
			g.converge(a, b, c)
			a.kill()
			lose()
			b.start()
			if b.promote(false) != nil {
				must(t, b.promote(true))
			}
			g.confirm(60)
			g.converge(b, c)
		}))
	}
}

// An asynchronous master has lost messages that its slave has, and starts 3 s before it.
func TestRestoredMasterWaitsForItsReplica(t *testing.T) {
	t.Parallel()
	for loss, prepare := range tailLosses {
		t.Run(loss, inBubble(func(t *testing.T) {
			g := startGroup(t, groupOptions{size: 2})
			a, b := g.members[0], g.members[1]
			lose := prepare(a)
			g.confirm(50)
			g.converge(a, b)
			b.kill()
			lose()
			a.start()
			g.sendFor(3 * time.Second)
			b.start()
			g.confirm(60)
			g.converge(a, b)
		}))
	}
}

// An asynchronous master without Options.Replicas has lost messages, and its slave stays down. The master starts alone
// in a new epoch, so that the slave can follow later.
func TestAsynchronousMasterStartsAloneInNewEpoch(t *testing.T) {
	t.Parallel()
	for loss, prepare := range tailLosses {
		t.Run(loss, inBubble(func(t *testing.T) {
			g := newGroup(t, groupOptions{size: 2})
			a, b := g.members[0], g.members[1]
			a.options.Replicas, b.options.Replicas = nil, nil
			g.startAll()
			lose := prepare(a)
			kept, epoch := len(g.ledger.receipts()), a.node.Epoch()
			g.confirm(20)
			g.converge(a, b)
			b.kill()
			lose()
			g.ledger.forget(kept)
			a.start()
			g.confirm(30)
			if a.node.Epoch() == epoch {
				t.Errorf("the master continues epoch %d", epoch)
			}
			b.start()
			g.converge(a, b)
			if len(quarantined(t, &end{dir: b.dir})) == 0 {
				t.Error("the slave has not kept its diverged records")
			}
			a.stop()
			a.start()
			g.confirm(1)
			g.converge(a, b)
		}))
	}
}

// Only the path between the master and the promoted slave is cut. The other slave must not confirm for the master any
// more, also after a restart.
func TestPromotionFencesOtherSlave(t *testing.T) {
	t.Parallel()
	for name, restart := range map[string]func(a, c *machine){
		"no restart":           func(_, _ *machine) {},
		"the slave is killed":  func(_, c *machine) { c.kill(); c.start() },
		"the master is killed": func(a, _ *machine) { a.kill(); a.start() },
	} {
		t.Run(name, inBubble(func(t *testing.T) {
			g := startGroup(t, groupOptions{size: 3, acks: 1})
			a, b, c := g.members[0], g.members[1], g.members[2]
			stop := g.produce(100*time.Millisecond, 10)
			a.cut(b)
			time.Sleep(time.Second)
			must(t, b.promote(false))
			b.cut(c)
			restart(a, c)
			time.Sleep(20 * time.Second)
			stop()
			b.connect()
			g.confirm(1)
			if master := g.converge(a, b, c); master != b {
				t.Errorf("%s is the master", master.name)
			}
		}))
	}
}

// The promoted slave reaches neither the master nor the slave that confirms for it.
func TestPromotionThatFencesTooFewIsRefused(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 4, acks: 1})
		a, b, c := g.members[0], g.members[1], g.members[2]
		b.cut(a, c)
		if err := b.promote(false); !errors.Is(err, replication.ErrIncomplete) {
			t.Fatalf("the promotion: %v", err)
		}
		g.confirm(10)
		b.connect()
		g.converge(g.members...)
	})
}

// A slave is promoted while it cannot reach its master. Either node may restart before they meet.
func TestPromotedMasterWinsWhenTwoMeet(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	restarts := map[string]func(*machine){
		"runs":    func(*machine) {},
		"stopped": func(m *machine) { m.stop(); m.start() },
		"killed":  func(m *machine) { m.kill(); m.start() },
	}
	for old, restartOld := range restarts {
		for promoted, restartPromoted := range restarts {
			t.Run(fmt.Sprintf("old %s, promoted %s", old, promoted), inBubble(func(t *testing.T) {
				g := startGroup(t, groupOptions{size: 2})
				a, b := g.members[0], g.members[1]
				a.cut(b)
				must(t, b.promote(true))
				for range 3 { // each start may begin an epoch
					restartOld(a)
					kept := len(g.ledger.receipts())
					g.await("a message for the old master", func() bool { return a.send(10) == nil })
					g.ledger.forget(kept)
				}
				restartPromoted(b)
				g.await("a message for the promoted master", func() bool { return b.send(10) == nil })
				a.connect()
				if master := g.converge(a, b); master != b {
					t.Errorf("%s is the master", master.name)
				}
			}))
		}
	}
}

// With Acks 1 a leader acknowledges nothing alone. So the members that have left last are complete.
func TestMembersThatLeftLastCanLead(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*machine){"stopped": (*machine).stop, "killed": (*machine).kill} {
		t.Run(name, inBubble(func(t *testing.T) {
			g := startGroup(t, groupOptions{size: 3, ttl: defaultTTL, acks: 1})
			a, b, c := g.members[0], g.members[1], g.members[2]
			b.hang()
			c.hang()
			g.sendFor(2 * defaultDeadAfter)
			end(a)
			b.connect()
			c.connect()
			g.confirm(1)
			g.converge(b, c)
		}))
	}
}

// The leader was the last live member, and returns without messages that the two others have.
func TestLastMemberDoesNotTruncateOthers(t *testing.T) {
	t.Parallel()
	for name, restore := range map[string]func(*machine, string){
		"restored files": (*machine).restore, "volume rolled back": (*machine).rollBack,
	} {
		for _, acks := range []int{0, 1} {
			t.Run(fmt.Sprint(name, ", Acks ", acks), inBubble(func(t *testing.T) {
				g := startGroup(t, groupOptions{size: 3, ttl: defaultTTL, acks: acks})
				a, b, c := g.members[0], g.members[1], g.members[2]
				snapshot := a.snapshot()
				g.confirm(50)
				b.hang()
				c.hang()
				time.Sleep(2 * defaultDeadAfter)
				a.kill()
				b.connect()
				c.connect()
				restore(a, snapshot)
				reboot(t, a.dir)
				a.start()
				g.confirm(60)
				g.converge(a, b, c)
			}))
		}
	}
}

// A power cut costs a Flushed member no message. So two of three can continue, and Written ones wait for the third.
func TestPowerCutOfAllMembers(t *testing.T) {
	t.Parallel()
	for name, durability := range map[string]warmlog.Durability{
		"Flushed": warmlog.Flushed, "Written": warmlog.Written,
	} {
		t.Run(name, inBubble(func(t *testing.T) {
			g := startGroup(t, groupOptions{size: 3, ttl: defaultTTL, acks: 1, durability: durability})
			a, b, c := g.members[0], g.members[1], g.members[2]
			g.confirm(20)
			c.kill() // its disk has all messages
			a.cutPower()
			b.cutPower()
			a.start()
			b.start()
			if durability == warmlog.Flushed {
				g.confirm(1)
				g.converge(a, b)
			}
			g.sendFor(longWait)
			c.start()
			g.confirm(1)
			g.converge(a, b, c)
		}))
	}
}

// The operator forces a node that is behind. Another one runs, and has the missing messages.
func TestForceCopiesWhatRunningNodeHas(t *testing.T) {
	t.Parallel()
	for mode, ttl := range bothModes {
		t.Run(mode, inBubble(func(t *testing.T) {
			g := startGroup(t, groupOptions{size: 3, ttl: ttl, acks: 1})
			a, b, c := g.members[0], g.members[1], g.members[2]
			b.stop()
			g.confirm(50)
			c.setLeaseFault(memlease.Fault{Unreachable: true}) // it is not elected
			a.kill()
			time.Sleep(2 * ttl)
			b.start()
			must(t, b.promote(true))
			b.wantConfirmed()
			c.connect()
			g.confirm(1)
			g.converge(b, c)
		}))
	}
}

// etcd has lost its data, and the operator forces a node that is behind. The last leader runs.
func TestForceAfterLossOfEtcdCopiesFromOthers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 3, ttl: defaultTTL, acks: 1})
		b := g.members[1]
		b.stop()
		g.confirm(50)
		g.leases.Restore(memlease.Data{})
		time.Sleep(2 * defaultTTL)
		b.start()
		must(t, b.promote(true))
		g.confirm(1)
		g.converge(g.members...)
	})
}

// The in-sync set of a restored etcd has a member that has left it since.
func TestRestoredEtcdLosesNoMessages(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 3, ttl: defaultTTL, acks: 1})
		a, b, c := g.members[0], g.members[1], g.members[2]
		backup := g.leases.Backup()
		b.kill()
		g.confirm(50)
		a.kill()
		c.kill()
		g.leases.Restore(backup)
		b.start()
		g.sendFor(longWait)
		a.start()
		c.start()
		g.confirm(60)
		g.converge(a, b, c)
	})
}

// Producers still reach a leader that has lost its paths, in one direction or in both.
func TestIsolatedLeaderAcknowledgesNothingThatIsLost(t *testing.T) {
	t.Parallel()
	silent := memnet.Fault{Cut: memnet.Silent}
	for name, cut := range map[string]func(leader, other *machine){
		"both directions": func(leader, other *machine) { leader.cut(other) },
		"from the leader": func(leader, other *machine) { leader.setPath(other, silent) },
		"to the leader":   func(leader, other *machine) { other.setPath(leader, silent) },
	} {
		t.Run(name, inBubble(func(t *testing.T) {
			g := startGroup(t, groupOptions{size: 3, ttl: defaultTTL})
			a, b, c := g.members[0], g.members[1], g.members[2]
			a.setLeaseFault(memlease.Fault{Unreachable: true})
			cut(a, b)
			cut(a, c)
			g.sendFor(3 * defaultTTL)
			g.converge(b, c)
			a.connect()
			g.converge(a, b, c)
		}))
	}
}

// awaitRefusalOrWelcome waits until the master has decided about a slave that has lost its state. It reports whether
// the slave is refused.
func (m *machine) awaitRefusalOrWelcome() (isRefused bool) {
	m.g.t.Helper()
	m.g.await("an answer of the master", func() bool {
		s := m.node.Status()
		isRefused = strings.Contains(s.State, "new or restored store")
		return isRefused || s.State == "follows"
	})
	return isRefused
}

// Only the slave that has lost its state could have told the former master of the promotion.
func TestFormerMasterConfirmsNothingWithASlaveThatHasLostItsState(t *testing.T) {
	for _, loss := range []string{"new disk", "backup"} {
		for name, restarts := range map[string]bool{"restarted": true, "cut off": false} {
			t.Run(loss+"/"+name, inBubble(func(t *testing.T) {
				g := startGroup(t, groupOptions{size: 3, acks: 1})
				former, promoted, slave := g.members[0], g.members[1], g.members[2]
				lose := stateLosses[loss](slave)
				former.hang()
				if restarts {
					former.kill()
				}
				must(t, promoted.promote(false))
				g.confirm(5)
				slave.kill()
				lose()
				former.connect()
				promoted.cut(former, slave)
				if restarts {
					former.start()
				}
				slave.start()
				if !slave.awaitRefusalOrWelcome() {
					t.Fatal("the slave follows the former master")
				}
				if former.send(10) == nil {
					t.Fatal("the former master has acknowledged a message")
				}
				promoted.connect()
				if master := g.converge(g.members...); master != promoted {
					t.Errorf("%s is the master", master.name)
				}
			}))
		}
	}
}

// The master was not replaced, but cannot know that while its other slave is down.
func TestSlaveThatHasLostItsStateFollowsOnceTheMasterIsSure(t *testing.T) {
	for name, remedy := range map[string]func(master, absent *machine){
		"the other slave returns": func(_, absent *machine) { absent.start() },
		"force":                   func(master, _ *machine) { must(master.g.t, master.promote(true)) },
		"a lower number": func(master, _ *machine) {
			must(master.g.t, master.node.LowerAcks(master.g.t.Context(), 0))
		},
	} {
		t.Run(name, inBubble(func(t *testing.T) {
			g := startGroup(t, groupOptions{size: 3, acks: 1})
			master, absent, slave := g.members[0], g.members[1], g.members[2]
			absent.kill()
			g.await("a master without that slave", func() bool { return len(master.node.Status().InSync) == 2 })
			slave.kill()
			slave.dir = g.t.TempDir()
			slave.start()
			if !slave.awaitRefusalOrWelcome() {
				t.Fatal("the slave follows")
			}
			remedy(master, absent)
			g.converge(master, slave)
			g.await("the number of the group", func() bool { return master.node.Acks() == 1 })
			g.confirm(1)
		}))
	}
}
