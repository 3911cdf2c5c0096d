package replication_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/memlease"
	"github.com/warmlog/warmlog/internal/testing/memnet"
)

// wantAppends lets callers append at a master during an event. Each append must succeed within a simulated time.
func (m *machine) wantAppends(callers int, limit time.Duration, event func()) {
	t := m.g.t
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	for range callers {
		running.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
				began := time.Now()
				if err := m.send(10); err != nil || time.Since(began) > limit {
					t.Errorf("an append has taken %v of %v; its error: %v", time.Since(began), limit, err)
					return
				}
			}
		})
	}
	event()
}

// setChanges returns how often a master has stored another in-sync set.
func (g *group) setChanges() int { return strings.Count(g.log.String(), "the in-sync set has changed") }

// stall lets a member hang for a time.
func (m *machine) stall(d time.Duration) {
	m.hang()
	time.Sleep(d)
	m.connect()
}

// block keeps the records of the first member from this one, whose heartbeats go on, as if its disk hung.
func (m *machine) block() { m.g.members[0].setPath(m, memnet.Fault{Cut: memnet.Stalled}) }

func TestNoAppendFailsWithASlaveThatTheGroupCanSpare(t *testing.T) {
	t.Parallel()
	for name, o := range map[string]groupOptions{
		"one of three": {size: 3, ttl: defaultTTL, acks: 1},
		"without Acks": {size: 3, ttl: defaultTTL},
		"two of five":  {size: 5, ttl: defaultTTL, acks: 2},
	} {
		for failure, fail := range map[string]func(*machine){
			"killed":   (*machine).kill,
			"hung":     (*machine).hang,
			"vanished": func(m *machine) { m.cut(m.g.except(m)...) },
			"blocked":  (*machine).block,
		} {
			t.Run(name+"/"+failure, inBubble(func(t *testing.T) {
				g := startGroup(t, o)
				survivors := g.members[:o.size/2+1]
				g.members[0].wantAppends(64, moment, func() {
					for _, m := range g.except(survivors...) {
						fail(m)
					}
					time.Sleep(2500 * time.Millisecond) // until they have left the set
				})
				g.converge(survivors...)
			}))
		}
	}
}

// A member that stays can be elected, and keeps the master from acknowledging single copies.
func TestFailedSlaveStaysUnlessOthersHaveTheRecords(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct {
		size, acks int
		other      func(*machine)
	}{
		"it is the only slave":     {2, 0, func(*machine) {}},
		"both slaves are needed":   {3, 2, func(*machine) {}},
		"the other one hangs":      {3, 1, (*machine).hang},
		"the other one is blocked": {3, 1, (*machine).block},
	} {
		t.Run(name, inBubble(func(t *testing.T) {
			g := startGroup(t, groupOptions{size: row.size, ttl: defaultTTL, acks: row.acks})
			failed := g.members[row.size-1]
			row.other(g.members[1])
			failed.kill()
			if err := g.members[0].send(10); err == nil || !failed.isEligible() {
				t.Errorf("the error of the append is %v, and the set is %v", err, g.leases.Cluster().InSync)
			}
		}))
	}
}

// The set has one spare member, and the master cannot tell which set the lease has while it waits for the answer.
func TestAppendWaitsUntilTheLeaseHasDroppedTwoKilledSlaves(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 4, ttl: defaultTTL, acks: 1})
		a, c, d := g.members[0], g.members[2], g.members[3]
		a.setLeaseFault(memlease.Fault{Delay: 300 * time.Millisecond})
		c.kill()
		d.kill()
		must(t, a.send(10))
		if c.isEligible() && d.isEligible() {
			t.Error("a message is acknowledged that half of the members lack")
		}
	})
}

func TestSlaveThatIsSlowAtTimesDoesNotMakeTheSetFlap(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct {
		disturb func(*machine)
		lasts   time.Duration
		changes int
	}{
		"short stalls": {(*machine).hang, 600 * time.Millisecond, 0},
		"a busy disk":  {(*machine).block, 2 * time.Second, 0},
		"long stalls":  {(*machine).hang, 1500 * time.Millisecond, 1},
		"lost connections": {
			func(m *machine) { m.setPath(m.g.members[0], memnet.Fault{Cut: memnet.Reset}) }, 300 * time.Millisecond, 3,
		},
	} {
		t.Run(name, inBubble(func(t *testing.T) {
			g := startGroup(t, leasedGroups["three members"])
			slow, before := g.members[2], g.setChanges()
			g.members[0].wantAppends(1, row.lasts+100*time.Millisecond, func() {
				for range 6 {
					row.disturb(slow)
					time.Sleep(row.lasts)
					slow.connect()
					time.Sleep(2 * time.Second)
				}
			})
			if changes := g.setChanges() - before; changes != row.changes {
				t.Errorf("the set has changed %d times, want %d", changes, row.changes)
			}
			g.converge(g.members...)
		}))
	}
}

func TestProbationGrowsWithEachStall(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, leasedGroups["three members"])
		a, c := g.members[0], g.members[2]
		for _, row := range []struct{ calm, want time.Duration }{{0, 5}, {0, 10}, {0, 20}, {0, 20}, {60, 5}} {
			time.Sleep(row.calm * time.Second)
			a.wantAppends(1, time.Second, func() { c.stall(time.Second) })
			time.Sleep(row.want*time.Second - 500*time.Millisecond)
			isEarly := c.isEligible()
			if time.Sleep(time.Second); isEarly || !c.isEligible() {
				t.Fatalf("the slave does not join after %d s; it has joined earlier: %v", row.want, isEarly)
			}
		}
	})
}

func TestSlaveOnProbationReplacesAFailedOne(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, leasedGroups["three members"])
		a, b, c := g.members[0], g.members[1], g.members[2]
		a.wantAppends(1, time.Second, func() { c.stall(time.Second) })
		if time.Sleep(time.Second); c.isEligible() {
			t.Fatal("the slave is not on probation")
		}
		a.wantAppends(64, 100*time.Millisecond, func() {
			b.kill()
			time.Sleep(300 * time.Millisecond)
		})
		a.cutPower()
		b.start()
		g.converge(b, c)
	})
}

// The master ends all connections for the new number, and one slave is slow to return.
func TestChangeOfAcksDropsNoSlave(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 3, ttl: defaultTTL})
		a, before := g.members[0], g.setChanges()
		a.setPath(g.members[2], memnet.Fault{Delay: 200 * time.Millisecond})
		must(t, a.node.SetAcks(t.Context(), 1))
		g.converge(g.members...)
		if changes := g.setChanges() - before; changes > 0 {
			t.Errorf("the set has changed %d times", changes)
		}
	})
}
