package replication_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/memlease"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

// These tests limit the time without acknowledgements. It is simulated, so the speed of the machine does not matter.

const (
	plannedOutage = 500 * time.Millisecond
	margin        = time.Second // after the end of a lease, or after DeadAfter
)

// wantOutage checks the longest time without an acknowledgement during an event and after it.
func (g *group) wantOutage(limit time.Duration, event func()) {
	g.t.Helper()
	got := g.outage(limit+2*time.Second, event)
	g.t.Logf("no acknowledgement for %v", got)
	if got > limit {
		g.t.Fatalf("the limit is %v", limit)
	}
}

// leasedGroups are the configurations in which one member can fail.
var leasedGroups = map[string]groupOptions{
	"two members":   {size: 2, ttl: defaultTTL},
	"three members": {size: 3, ttl: defaultTTL, acks: 1},
}

func TestPlannedStopInterruptsBriefly(t *testing.T) {
	t.Parallel()
	for name, o := range leasedGroups {
		for i, role := range []string{"leader", "follower"} {
			t.Run(name+"/"+role, inBubble(func(t *testing.T) {
				g := startGroup(t, o)
				g.wantOutage(plannedOutage, g.members[i].stop)
				g.converge(g.except(g.members[i])...)
			}))
		}
	}
}

// Each member stops as soon as the one before it is in sync again. So a leader hands over to nodes that have just
// started.
func TestRollingRestartInterruptsBriefly(t *testing.T) {
	t.Parallel()
	for name, o := range leasedGroups {
		t.Run(name, inBubble(func(t *testing.T) {
			g := startGroup(t, o)
			g.wantOutage(plannedOutage, func() {
				for _, m := range slices.Concat(g.members, g.members) {
					m.stop()
					time.Sleep(time.Second)
					m.start()
					g.await("the return to the set", func() bool {
						return m.isEligible() && m.node.Status().State == "follows"
					})
				}
			})
			g.converge(g.members...)
		}))
	}
}

func TestHandOverInterruptsBriefly(t *testing.T) {
	t.Parallel()
	for name, o := range leasedGroups {
		t.Run(name, inBubble(func(t *testing.T) {
			g := startGroup(t, o)
			a := g.members[0]
			g.wantOutage(plannedOutage, func() { waitfor.Call(t, "the hand-over", a.node.HandOver) })
			if g.converge(g.members...) == a {
				t.Error("the leader has not changed")
			}
			g.wantOutage(plannedOutage, a.stop)
		}))
	}
}

func TestPromotionBesideRunningMasterInterruptsBriefly(t *testing.T) {
	t.Parallel()
	for acks := range 3 {
		t.Run(fmt.Sprint("Acks ", acks), inBubble(func(t *testing.T) {
			g := startGroup(t, groupOptions{size: 3, acks: acks})
			for _, i := range []int{1, 2, 0} {
				next := g.members[i]
				g.wantOutage(plannedOutage, func() { must(t, next.promote(false)) })
				if master := g.converge(g.members...); master != next {
					t.Fatalf("%s is the master instead of %s", master.name, next.name)
				}
			}
		}))
	}
}

func TestFailedLeaderIsReplacedWithItsLease(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	failures := map[string]func(*machine){
		"killed":        (*machine).kill,
		"hung":          (*machine).hang,
		"without power": func(m *machine) { m.cut(m.g.except(m)...); m.kill() },
	}
	for name, o := range map[string]groupOptions{
		"defaults":                    {size: 3, acks: 1, ttl: defaultTTL},
		"short lease":                 {size: 3, acks: 1, ttl: 3 * time.Second},
		"short lease and DeadAfter":   {size: 3, acks: 1, ttl: 3 * time.Second, deadAfter: 1500 * time.Millisecond},
		"short lease and two members": {size: 2, ttl: 3 * time.Second},
	} {
		for failure, fail := range failures {
			t.Run(name+"/"+failure, inBubble(func(t *testing.T) {
				g := startGroup(t, o)
				for round := range time.Duration(3) {
					leader := g.converge(g.members...)
					time.Sleep(o.ttl + round*o.ttl/7) // another phase of renewals and heartbeats
					g.wantOutage(o.ttl+margin, func() { fail(leader) })
					g.converge(g.except(leader)...)
					leader.connect()
					if leader.node == nil {
						leader.start()
					}
				}
			}))
		}
	}
}

// The master can still connect to its slaves, as behind a new rule of a firewall. No producer sends.
func TestLeaderThatNoSlaveReachesIsReplaced(t *testing.T) {
	t.Parallel()
	for name, o := range map[string]groupOptions{
		"two members":           {size: 2, ttl: defaultTTL, acks: 1},
		"three members":         {size: 3, ttl: defaultTTL, acks: 1},
		"three that are needed": {size: 3, ttl: defaultTTL, acks: 2},
	} {
		t.Run(name, inBubble(func(t *testing.T) {
			g := startGroup(t, o)
			a := g.members[0]
			for _, m := range g.except(a) {
				m.setPath(a, memnet.Fault{Cut: memnet.Reset})
				m.setPath(a, memnet.Fault{Cut: memnet.NoDials})
			}
			time.Sleep(3 * defaultDeadAfter)
			if accepting(g.except(a)...) == nil {
				t.Fatal("no other member has taken over")
			}
			g.confirm(1)
			g.converge(g.members...)
		}))
	}
}

func TestLeaderStaysWhenItsOnlySlaveReturns(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, ttl: defaultTTL, acks: 1})
		epoch := g.leases.Cluster().Epoch
		g.members[1].kill()
		time.Sleep(3 * defaultDeadAfter)
		g.members[1].setLeaseFault(memlease.Fault{Delay: time.Second}) // it answers before it knows its master
		g.members[1].start()
		g.converge(g.members...)
		if now := g.leases.Cluster().Epoch; now != epoch {
			t.Errorf("the epoch has changed from %d to %d", epoch, now)
		}
	})
}

// A member copies at half the rate of the producer. It makes progress, but never catches up.
func TestSlowMemberLeavesInSyncSet(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, leasedGroups["three members"])
		a, slow := g.members[0], g.members[2]
		a.setPath(slow, memnet.Fault{Rate: 20_000})
		stop := g.produce(50*time.Millisecond, 2000)
		// The member has the first DeadAfter of the log after twice that time.
		time.Sleep(2*defaultDeadAfter + margin)
		if slow.isEligible() {
			t.Fatal("the slow member is in the set")
		}
		g.wantOutage(plannedOutage, func() { time.Sleep(2 * defaultDeadAfter) })
		stop()
		slow.connect()
		g.converge(g.members...)
	})
}

// breakDisk keeps the store from creating further segments, and fills those that it has through the first master.
func (m *machine) breakDisk() {
	m.g.t.Helper()
	const segments = 4
	size, master := m.store.SegmentSize(), m.g.members[0]
	for base := size; base < 2*segments*size; base += size {
		if err := os.Mkdir(filepath.Join(m.dir, "commitlog", fmt.Sprintf("%020d", base)), 0o700); !os.IsExist(err) {
			must(m.g.t, err)
		}
	}
	for n := int(size / 4); n > 0 && parts.Of(master.store).Ends().Written < segments*size; {
		if err := master.send(n); errors.Is(err, replication.ErrNotHeld) {
			return
		} else if err != nil {
			n /= 2
		}
	}
}

func TestMemberThatCannotStoreLeavesInSyncSet(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	for i, role := range []string{"leader", "follower"} {
		t.Run(role, inBubble(func(t *testing.T) {
			g := startGroup(t, leasedGroups["three members"])
			g.wantOutage(defaultDeadAfter+margin, g.members[i].breakDisk)
			g.wantOutage(plannedOutage, func() { time.Sleep(2 * defaultDeadAfter) })
			g.converge(g.except(g.members[i])...)
		}))
	}
}

// Only a master lets consumers pop the backlog, and operators delete topics.
func TestGroupWithFullDisksHasLeader(t *testing.T) {
	bubble(t, func(t *testing.T) {
		o := leasedGroups["three members"]
		g := startGroup(t, o)
		for _, m := range g.members {
			m.fillDisk()
			g.await("a full disk", func() bool { return parts.Of(m.store).Writable() != nil })
		}
		time.Sleep(defaultTTL)
		leader, epoch := g.converge(g.members...), g.leases.Cluster().Epoch
		time.Sleep(longWait)
		if now := g.leases.Cluster().Epoch; now != epoch || accepting(leader) == nil {
			t.Fatalf("the leader of epoch %d has not stayed; the epoch is %d", epoch, now)
		}
		leader.kill()
		others := g.except(leader)
		second := g.converge(others...)

		leader.start() // without its limit
		g.except(leader, second)[0].freeDisk()
		g.confirm(1) // the full leader hands over
	})
}

// Each node sends heartbeats often enough for the other one.
func TestIdleLinkWithUnequalDeadAfterStays(t *testing.T) {
	t.Parallel()
	for mode, ttl := range bothModes {
		for i, role := range []string{"master", "slave"} {
			t.Run(mode+"/impatient "+role, inBubble(func(t *testing.T) {
				g := newGroup(t, groupOptions{size: 2, ttl: ttl, acks: 1, deadAfter: 20 * time.Second})
				g.members[i].options.DeadAfter = time.Second
				g.startAll()
				before := g.network.Dials()
				time.Sleep(longWait)
				if n := g.network.Dials() - before; n > 0 {
					t.Errorf("%d new connections", n)
				}
				must(t, g.members[0].send(10))
			}))
		}
	}
}

// A slave was removed, and no configuration names it. The running master hands over its whole log.
func TestRemovedSlaveDoesNotBlockPromotion(t *testing.T) {
	t.Parallel()
	for acks := range 2 {
		t.Run(fmt.Sprint("Acks ", acks), inBubble(func(t *testing.T) {
			g := newGroup(t, groupOptions{size: 3, acks: acks})
			a, b, removed := g.members[0], g.members[1], g.members[2]
			a.options.Replicas, b.options.Replicas = []string{b.address()}, []string{a.address()}
			g.startAll()
			time.Sleep(time.Second)
			removed.stop()
			for _, m := range []*machine{b, a} {
				m.stop()
				m.start()
				g.confirm(1)
				g.converge(a, b)
			}
			must(t, b.promote(false))
			g.confirm(1)
			g.converge(a, b)
		}))
	}
}

// The master sends heartbeats between its welcome and the first acknowledgement, which is late.
func TestSlaveBehindSlowPathReportsThatItFollows(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newGroup(t, groupOptions{size: 2})
		a, b := g.members[0], g.members[1]
		a.options.Replicas = nil
		b.setPath(a, memnet.Fault{Delay: 1400 * time.Millisecond})
		a.start()
		b.start()
		g.confirm(1)
		g.await("the message", func() bool { return len(b.lacks()) == 0 })
		b.connect()
		g.confirm(1)
		time.Sleep(defaultDeadAfter)
		if s := b.node.Status(); s.State != "follows" || s.Written != a.node.Status().Written {
			t.Errorf("the slave reports %v", status(s))
		}
	})
}
