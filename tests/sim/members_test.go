//go:build linux

package sim_test

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
)

// These drills change which nodes a group has, and where they are. The operator does nothing else, and never forces.

// drillMovedNodes stops all nodes, and starts them with new names and addresses, or with those of each other. The
// group must go on by itself, and know each node once.
func drillMovedNodes(r *run, _, _ *machine) {
	time.Sleep(r.deadAfter) // the master tells the slaves of each other
	kills := r.plan.IntN(3) == 0
	if kills && !r.hasLease() && r.acks == 0 {
		r.weaken(r.round.began, "the master waits for no slave")
	}
	for _, m := range r.machines {
		if kills {
			m.kill()
		} else {
			m.stop()
		}
	}
	for _, m := range r.machines {
		other := pick(r.plan, r.machines...)
		if r.plan.IntN(2) == 0 {
			r.moves++
			other = &machine{name: fmt.Sprint("n", r.moves), ip: netip.AddrFrom4([4]byte{10, 0, 1, byte(r.moves)})}
		}
		r.note("%s moves to %s", m.name, other.name)
		m.name, m.ip, other.name, other.ip = other.name, other.ip, m.name, m.ip
	}
	for _, m := range r.machines {
		m.start()
		time.Sleep(r.upTo(2 * time.Second))
	}
	r.awaitCopies()
	r.await(r.running, goal{name: "same-nodes", check: r.knowsOnlyPresentNodes})
}

// knowsOnlyPresentNodes returns an error if a node misses another one, or waits for it as a source.
func (r *run) knowsOnlyPresentNodes(p *process) error {
	names := p.Replication().AbsentSlaves()
	for _, source := range p.Status().Sources {
		names = append(names, source.Name)
	}
	for _, name := range names {
		if !slices.ContainsFunc(r.running(), func(other *process) bool { return other.name == name }) {
			return fmt.Errorf("it waits for %q", name)
		}
	}
	return nil
}

// drillSwappedRoles promotes a slave, and then takes the disk of that node or of the former master. The options of both
// may name the other role. The promoted one must lead.
func drillSwappedRoles(r *run, master, slave *machine) {
	m := pick(r.plan, slave, slave, master)
	m.takeBackup()
	if err := slave.promote(); err != nil {
		r.abort("available", "%s cannot be promoted although all nodes run: %v", slave.name, err)
	}
	r.awaitCopies()
	if !m.damage() {
		return
	}
	if r.round.hasLostMaster = true; r.acks == 0 {
		r.weaken(r.round.began, "the master waits for no slave")
	}
	m.stop()
	m.wipe()
	m.isForgotten = true
	if m.backup != "" && r.plan.IntN(2) == 0 {
		r.note("%s is restored from its backup", m.name)
		m.copyFrom(m.backup)
	}
	m.start()
	r.await(r.onlyLeader, goal{name: "named-leads", check: func(p *process) error {
		if p.machine != slave {
			return fmt.Errorf("%s was promoted", slave.name)
		}
		return r.follows(p)
	}})
}

// drillRemovedNode removes a slave, which may run. No node may miss it then, and in static mode the other slave must
// be able to replace the master. The node returns at the end of the drill.
func drillRemovedNode(r *run, master, slave *machine) {
	gone := slices.DeleteFunc(r.except(master), func(m *machine) bool { return m == slave })[0]
	if r.limits.isSet || chance(2) { // a source must be stopped before it is given up
		gone.stop()
	}
	err := master.command("removal of "+gone.name, func(ctx context.Context, p *process) error {
		if slices.ContainsFunc(p.Status().Sources, func(s node.Source) bool { return s.Name == gone.name }) {
			gone.isForgotten = true
			time.Sleep(time.Second) // until its connection has ended
			if _, err := p.GiveUpSource(ctx, gone.name); err != nil {
				return err
			}
		}
		return p.Remove(ctx, gone.name)
	})
	if err != nil {
		r.abort("removes", "%s cannot remove %s: %v", master.name, gone.name, err)
	}
	defer r.lowerDefaultAcks()()
	r.stopRemoved(gone)
	if r.plan.IntN(2) == 0 && !r.hasVoters { // which need two nodes
		slave.stop()
		slave.start()
	}
	r.await(r.running, goal{name: "leads", check: r.follows})
	r.await(r.running, goal{name: "removes", check: func(p *process) error {
		if removed := p.Status().Replication.Removed; !slices.Equal(r.present(removed), []string{gone.name}) {
			return fmt.Errorf("it has removed %q", removed)
		}
		return r.knowsOnlyPresentNodes(p)
	}})
	if r.hasLease() {
		return
	}
	if r.round.hasLostMaster = true; r.acks == 0 {
		r.weaken(r.round.began, "the master waits for no slave")
	}
	master.kill()
	if err := slave.promote(); err != nil {
		r.abort("removes", "%s cannot be promoted although %s is removed: %v", slave.name, gone.name, err)
	}
}

// present returns those of some names that a machine still has.
func (r *run) present(names []string) []string {
	return slices.DeleteFunc(names, func(name string) bool {
		return !slices.ContainsFunc(r.machines, func(m *machine) bool { return m.name == name })
	})
}

// lowerDefaultAcks follows a removal. An elected pair may go on alone, until the node returns.
func (r *run) lowerDefaultAcks() (restore func()) {
	if !r.hasLease() || !r.hasDefaultAcks || r.hasSetAcks {
		return func() {}
	}
	r.await(r.onlyLeader, goal{name: "acks", check: func(p *process) error {
		if acks := p.Replication().Acks(); acks != 0 {
			return fmt.Errorf("it still waits for %d slaves", acks)
		}
		return nil
	}})
	r.acks = 0
	return func() { r.acks = 1 }
}

// stopRemoved stops a removed node, if it runs. It has the rule "stays-out": that node does not follow or lead before.
func (r *run) stopRemoved(gone *machine) {
	if p := gone.serving; p != nil {
		time.Sleep(time.Second + r.deadAfter)
		if s := p.Status().Replication; s.Master == nil || s.Master.Connected || p.Readiness(p.ctx) == nil {
			r.abort("stays-out", "%s is removed, but its state is: %s", gone.name, s.State)
		}
	}
	gone.stop()
}

// mayBePeers reports whether the nodes can run as in package cluster, and none has messages that the others lack.
func (r *run) mayBePeers() bool { return r.hasVoters && !r.limits.isSet }

// restartAs restarts all nodes, with their voters at their own ports or at separate ones.
func (r *run) restartAs(arePeers bool, meanwhile func()) {
	r.stopMasterLast(r.machines)
	meanwhile()
	for _, m := range r.machines {
		m.isPeer = arePeers
		m.start()
	}
}

// drillRemovedPeer removes a running node of package cluster, which may be the master. It has the rule "one-member":
// the voter has left when the call returns, and gets its vote again only when the node restarts.
func drillRemovedPeer(r *run, _, _ *machine) {
	r.restartAs(true, func() {})
	r.awaitCopies()
	master, gone := r.leader().machine, pick(r.plan, r.machines...)
	err := master.command("removal of "+gone.name, func(ctx context.Context, p *process) error {
		return p.Remove(ctx, gone.address())
	})
	if err != nil {
		r.abort("removes", "%s cannot remove %s: %v", master.name, gone.name, err)
	}
	r.checkVotes(master.serving, r.nodes-1)
	restore := r.lowerDefaultAcks()
	r.stopRemoved(gone)
	for _, p := range r.running() {
		r.checkVotes(p, r.nodes-1)
	}
	restore()
	gone.start()
	r.awaitCopies()
	r.restartAs(false, func() {})
	r.awaitCopies()
}

// drillLostPeer replaces a node of package cluster by one with another name, address and disk. Without an operator, the
// former one must have left the nodes and the voters by the time that all are ready.
func drillLostPeer(r *run, _, slave *machine) {
	if !slave.damage() {
		return
	}
	r.restartAs(true, func() {})
	r.awaitCopies()
	slave.stop()
	r.restartAs(true, func() {
		slave.wipe()
		r.moves++
		r.note("n%d replaces %s", r.moves, slave.name)
		slave.name, slave.ip = fmt.Sprint("n", r.moves), netip.AddrFrom4([4]byte{10, 0, 1, byte(r.moves)})
		slave.isForgotten = true
	})
	r.await(r.running, goal{name: "ready", isUrgent: true, check: func(p *process) error { return p.Readiness(p.ctx) }})
	if master := r.leader(); master != nil {
		r.checkVotes(master, r.nodes)
		if absent := master.Replication().AbsentSlaves(); len(absent) > 0 {
			r.abort("one-member", "all nodes are ready, but %s waits for %q", master.name, absent)
		}
	}
	r.awaitCopies()
	r.restartAs(false, func() {})
	r.awaitCopies()
}

// checkVotes fails unless a node counts a number of voters for a majority.
func (r *run) checkVotes(p *process, want int) {
	voters := slices.DeleteFunc(p.Replication().Voters(), func(v replication.Voter) bool { return !v.Votes })
	if len(voters) != want {
		r.abort("one-member", "%s counts the voters %+v instead of %d", p.name, voters, want)
	}
}
