package replication_test

import (
	"strings"
	"testing"
	"time"
)

// stateLosses take the state of replication. Each is prepared before a promotion, and happens later.
var stateLosses = map[string]func(*machine) (lose func()){
	"new disk": func(m *machine) func() {
		return func() { m.dir = m.g.t.TempDir() }
	},
	"backup": func(m *machine) func() {
		backup := m.g.t.TempDir() + "/backup"
		must(m.g.t, m.store.Snapshot(m.g.t.Context(), backup))
		return func() { m.restore(backup) }
	},
	"snapshot": func(m *machine) func() {
		snapshot := m.snapshot()
		return func() { m.restore(snapshot) }
	},
}

// The options of both nodes name the other role.
func TestPairRecoversWithSwappedRoles(t *testing.T) {
	for loss, prepare := range stateLosses {
		for i, victim := range []string{"former master", "promoted master"} {
			t.Run(victim+"/"+loss, inBubble(func(t *testing.T) {
				g := startGroup(t, groupOptions{size: 2, acks: 1})
				promoted, m := g.members[1], g.members[i]
				lose := prepare(m)
				must(t, promoted.promote(false))
				g.converge(g.members...)
				g.confirm(5)
				m.stop()
				lose()
				for range 2 { // the result outlasts a restart
					m.start()
					if master := g.converge(g.members...); master != promoted {
						t.Fatalf("%s leads", master.name)
					}
					g.confirm(5)
					m.stop()
				}
			}))
		}
	}
}

// Only the absent slave has the last messages. Without Options.Replicas, the master learns of it from the other one.
func TestPromotedMasterWithNewDiskWaitsForEachSlave(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newGroup(t, groupOptions{size: 3, acks: 1})
		g.each(func(m *machine) { m.options.Replicas = nil })
		g.startAll()
		a, b, c := g.members[0], g.members[1], g.members[2]
		must(t, b.promote(false))
		g.converge(a, b, c)
		a.stop()
		g.confirm(5)
		c.stop()
		b.stop()
		b.dir = g.t.TempDir()
		a.start()
		b.start()
		time.Sleep(longWait)
		b.wantFault("not-accepting", c.address())
		c.start()
		g.converge(a, b, c)
	})
}

// The term has the former name of the master.
func TestPromotedMasterLosesItsDiskAfterAMove(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		b := g.members[1]
		must(t, b.promote(false))
		g.converge(g.members...)
		g.each((*machine).stop)
		g.moveTo("xy", true)
		g.each((*machine).start)
		g.converge(g.members...)
		b.stop()
		b.dir = g.t.TempDir()
		b.start()
		g.converge(g.members...)
	})
}

// With another name, the new disk is another node.
func TestGroupOfSlavesNamesTheRemedy(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		a, b := g.members[0], g.members[1]
		must(t, b.promote(false))
		g.converge(a, b)
		b.stop()
		b.dir, b.options.Name = g.t.TempDir(), "new"
		b.start()
		time.Sleep(longWait)
		for _, m := range g.members {
			faults := m.node.Status().Faults
			if len(faults) != 1 || faults[0].Name != "no-master" || !strings.Contains(faults[0].Cause, "Node.Promote") {
				t.Errorf("%s has the faults %v", m.name, faults)
			}
		}
		must(t, a.promote(false))
		b.name = "new"
		g.converge(a, b)
	})
}
