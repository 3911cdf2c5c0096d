package replication_test

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/memlease"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// takeOver makes a slave the master in either mode. The members that were running follow it afterwards.
func (m *machine) takeOver(master *machine, others ...*machine) {
	g := m.g
	g.t.Helper()
	if g.ttl == 0 {
		must(g.t, m.promote(false))
	} else {
		for _, other := range others {
			other.setLeaseFault(memlease.Fault{Unreachable: true})
		}
		master.stop()
		waitfor.Call(g.t, "the next master", m.node.Ready)
		for _, other := range others {
			other.connect()
		}
		master.start()
	}
	g.converge(append(others, m, master)...)
}

func (m *machine) restartWithAcks(acks int) {
	m.stop()
	m.options.Acks = acks
	m.start()
}

func TestReplacedAcksDoNotReturn(t *testing.T) {
	for mode, ttl := range bothModes {
		for name, row := range map[string]struct{ restarts, stores bool }{
			"running": {}, "restarted": {restarts: true}, "stored": {restarts: true, stores: true},
		} {
			t.Run(mode+" "+name, inBubble(func(t *testing.T) {
				g := startGroup(t, groupOptions{size: 3, ttl: ttl})
				first, second, third := g.members[0], g.members[1], g.members[2]
				first.setAcks(2)
				if row.stores { // as a broker does
					first.options.Acks, first.options.ExpectedAcks = 2, -1
				}
				g.converge(g.members...)
				second.takeOver(first, third)
				second.setAcks(1)
				g.converge(g.members...)
				if row.restarts {
					first.restartWithAcks(first.options.Acks)
				}
				g.converge(g.members...)
				first.takeOver(second, third)
				first.wantAcks(1, 0)
				time.Sleep(longWait)
				first.wantNoFault("acks-lowered")
			}))
		}
	}
}

func TestChangeOfAcksReplacesEarlierOptions(t *testing.T) {
	for mode, ttl := range bothModes {
		for name, row := range map[string]struct {
			before, after func(next *machine)
			want          int
		}{
			"running":   {want: 1},
			"restarted": {after: func(m *machine) { m.restartWithAcks(2) }, want: 1},
			"away":      {before: (*machine).stop, after: (*machine).start, want: 1},
			"raised since": {after: func(m *machine) {
				m.restartWithAcks(0)
				m.restartWithAcks(2)
			}, want: 2},
		} {
			t.Run(mode+" "+name, inBubble(func(t *testing.T) {
				g := startGroup(t, groupOptions{size: 3, acks: 2, ttl: ttl})
				master, next, third := g.members[0], g.members[1], g.members[2]
				if row.before != nil {
					row.before(next)
				}
				master.setAcks(1)
				g.confirm(1)
				if row.after != nil {
					row.after(next)
				}
				g.converge(g.members...)
				next.takeOver(master, third)
				next.wantAcks(row.want, 0)
			}))
		}
	}
}

// The promoted slave gets the epochs of the other one with the copy of its log.
func TestPromotedSlaveLearnsTheChangeThatItHasMissed(t *testing.T) {
	for name, row := range map[string]struct {
		change  func(*machine, int)
		restore int
	}{"for good": {(*machine).setAcks, 0}, "for a time": {(*machine).lowerAcks, 2}} {
		t.Run(name, inBubble(func(t *testing.T) {
			g := startGroup(t, groupOptions{size: 3, acks: 2})
			master, absent := g.members[0], g.members[1]
			absent.stop()
			row.change(master, 1)
			g.confirm(3)
			master.kill()
			absent.start()
			must(t, absent.promote(false))
			absent.wantAcks(1, row.restore)
			g.confirm(1)
		}))
	}
}

func TestSetAcksReplacesOwnOptionsUntilTheNodeIsClosed(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1})
		master := g.members[0]
		master.setAcks(0)
		master.restartWithAcks(1)
		g.converge(g.members...)
		master.wantAcks(1, 0)
	})
}
