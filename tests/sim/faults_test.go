//go:build linux

package sim_test

import (
	"context"
	"fmt"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/memlease"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/message"
)

// fault is something that happens to a machine in a storm.
type fault struct {
	name   string
	oneIn  int // of so many seeds has it
	strike func(*machine)
}

var faults = []fault{
	{"kill", 1, func(m *machine) { m.replaceIfMaster(func() { m.crash(false) }) }},
	{"stop", 2, func(m *machine) { m.replaceIfMaster(m.stop) }},
	{"power-cut", 2, func(m *machine) { m.replaceIfMaster(m.cutPower) }},
	{"isolation", 1, func(m *machine) { m.replaceIfMaster(m.isolate) }},
	{"bad-path", 2, (*machine).spoilPath},
	{"new-master", 1, (*machine).changeMaster},
	{"etcd", 2, (*machine).spoilLease},
	{"slow-syncs", 2, (*machine).slowDown},
	{"full-disk", 3, (*machine).fillDisk},
	{"clock", 3, (*machine).stepClock},
	{"acks", 4, (*machine).changeAcks},
	{"new-disk", 4, (*machine).replaceDisk},
	{"restore", 4, (*machine).restoreBackup},
	{"corruption", 5, (*machine).corruptRecord},
}

// storm lets faults overlap. The group must stay safe, but need not be available.
func (r *run) storm() {
	r.note("a storm begins")
	r.round.isStorm, r.round.hasFault, r.round.traceFrom = true, true, r.trace.Len()
	r.weakenWithoutAcks()
	for range 12 {
		m := pick(r.plan, r.machines...)
		if leader := r.leader(); r.plan.IntN(3) == 0 && leader != nil {
			m = leader.machine
		}
		switch f, relief := pick(r.plan, r.faults...), r.plan.IntN(8); {
		case relief == 0:
			r.note("all paths work, and all disks are fast")
			r.reconnect()
		case relief < 6 && m.process == nil:
			m.start()
		default:
			for _, prelude := range r.preludes {
				prelude()
			}
			f.strike(m)
		}
		time.Sleep(r.upTo(pick(r.plan, 10*time.Millisecond, time.Second, 4*time.Second, 12*time.Second)))
	}
}

// replaceIfMaster lets a machine fail. In static mode the operator then often promotes another one.
func (m *machine) replaceIfMaster(fail func()) {
	r, leader := m.r, m.r.leader()
	fail()
	if r.isLone() {
		return
	}
	successor, isNoticed, restarts := pick(r.plan, r.except(m)...), r.plan.IntN(4) > 0, r.plan.IntN(2) == 0
	if leader != nil && leader.machine == m && !r.hasLease() && isNoticed {
		_ = successor.promote()
	}
	if restarts {
		m.start()
	}
}

// damage reports whether a machine may lose records that it has acknowledged. With one slave for each message, only
// one machine of a round may.
func (m *machine) damage() bool {
	r := m.r
	if r.round.damaged != nil && r.round.damaged != m {
		return false
	}
	r.round.damaged, r.round.damagedAt = m, time.Now()
	if r.isLone() || r.acks == 0 && r.round.isStorm {
		r.weaken(r.round.began, "the master may be alone in its in-sync set")
	}
	return true
}

func (m *machine) cutPower() { m.crash(m.r.durability == warmlog.Flushed || m.damage()) }

// setPaths sets the fault of all paths between a machine and the others.
func (m *machine) setPaths(f memnet.Fault) {
	for _, other := range m.r.except(m) {
		m.setPath(other, f)
		other.setPath(m, f)
	}
}

func (m *machine) setPath(to *machine, f memnet.Fault) {
	m.r.hasBadPath = m.r.hasBadPath || f != memnet.Fault{}
	if f.Cut == memnet.Reset || f.Cut == memnet.NoDials {
		m.hasRefusingPath, to.hasRefusingPath = true, true
	}
	m.r.network.SetFault(m.ip, to.ip, f)
}

func (m *machine) setLeaseFault(f memlease.Fault) {
	f.Delay += latency
	m.leaseFault = f
	if p := m.process; p != nil {
		p.lease.SetFault(f)
	}
}

// isolate cuts a machine off from the other nodes, and mostly from etcd. Clients still reach it. A master may be taken
// for dead, and so be replaced while it relies on its term.
func (m *machine) isolate() {
	plan := m.r.plan
	cut, keepsEtcd := pick(plan, memnet.Silent, memnet.Stalled, memnet.Reset), plan.IntN(4) == 0
	m.r.note("%s is isolated (cut %d, reaches etcd: %v)", m.name, cut, keepsEtcd)
	m.setPaths(memnet.Fault{Cut: cut})
	m.setLeaseFault(memlease.Fault{Unreachable: !keepsEtcd})
	if holder := m.r.leases.Cluster().Leader; cut != memnet.Stalled && holder != nil && holder.Name == m.name {
		m.r.note("the term of %s ends early", m.name)
		m.r.leases.Revoke()
	}
	time.Sleep(m.r.upTo(3 * time.Second))
}

// spoilPath cuts or slows one direction of one path.
func (m *machine) spoilPath() {
	r := m.r
	other := pick(r.plan, r.except(m)...)
	f := pick(r.plan, memnet.Fault{Cut: memnet.Silent}, memnet.Fault{Delay: 700 * time.Millisecond},
		memnet.Fault{Rate: 2000})
	r.note("the path from %s to %s has %+v", m.name, other.name, f)
	m.setPath(other, f)
}

// changeMaster promotes a node in static mode. With a lease it restarts the node as planned.
func (m *machine) changeMaster() {
	if m.r.hasLease() {
		m.restartAsPlanned()
	} else {
		_ = m.promote()
	}
}

func (m *machine) restartAsPlanned() {
	_ = m.handOver()
	time.Sleep(m.r.upTo(pick(m.r.plan, time.Millisecond, time.Second))) // its clients leave
	m.stop()
	time.Sleep(m.r.upTo(3 * time.Second))
	m.start()
}

// spoilLease stops etcd, or spoils its path to one machine. With voters, it takes the state of one.
func (m *machine) spoilLease() {
	r := m.r
	f := pick(r.plan, memlease.Fault{}, memlease.Fault{Unreachable: true}, memlease.Fault{LoseAnswers: true},
		memlease.Fault{Late: 3 * time.Second}, memlease.Fault{Delay: 400 * time.Millisecond})
	if r.hasVoters {
		m.loseVoter()
	}
	if !r.hasEtcd() {
		return
	}
	if f == (memlease.Fault{}) {
		r.stopEtcd()
		return
	}
	r.note("the path from %s to etcd has %+v", m.name, f)
	m.setLeaseFault(f)
}

func (r *run) stopEtcd() {
	r.note("etcd stops")
	r.isEtcdDown = true
	r.leases.Stop()
}

func (m *machine) slowDown() {
	m.syncTime = pick(m.r.plan, 20*time.Millisecond, 400*time.Millisecond, 400*time.Millisecond)
	m.r.note("a sync of %s takes %v", m.name, m.syncTime)
}

func (m *machine) fillDisk() {
	spare := pick[int64](m.r.plan, 0, 0, 16<<10, 256<<10, 700<<10, 1200<<10, 2000<<10)
	m.r.note("the disk of %s is full but for %d KiB", m.name, spare>>10)
	m.fill(spare)
}

// stepClock sets the clock of one machine or of all.
func (m *machine) stepClock() {
	r := m.r
	skew := pick(r.plan, -2*time.Hour, -time.Hour, -20*time.Second, 0, 20*time.Second, time.Hour)
	if r.plan.IntN(3) > 0 && m.formerSkew != m.skew { // the last step was a mistake
		skew = m.formerSkew
	}
	for _, m := range pick(r.plan, []*machine{m}, r.machines) {
		m.setClock(skew)
	}
}

func (m *machine) setClock(skew time.Duration) {
	m.r.note("the clock of %s is off by %v", m.name, skew)
	m.noteSkew(skew)
	if p := m.serving; p != nil && m.r.plan.IntN(4) == 0 {
		p.loops.Go(p.scheduler.Wake)
	}
}

// changeAcks lowers or raises the number of slaves.
func (m *machine) changeAcks() {
	r := m.r
	acks, isTemporary := pick(r.plan, 0, 0, r.nodes-1), r.plan.IntN(2) == 0
	leader := r.leader()
	if r.acks == 0 || leader == nil {
		return
	}
	if acks == 0 && leader.state.Epoch < r.lastEpoch {
		r.weaken(r.round.began, "a replaced master goes on alone")
	} else if acks == 0 {
		r.weaken(time.Now().Add(-callTimeout), "the number of slaves is lowered")
	}
	if acks == 0 && isTemporary {
		_ = leader.command("LowerAcks 0", func(ctx context.Context, p *process) error { return p.LowerAcks(ctx, 0) })
		return
	}
	_ = leader.command(fmt.Sprint("SetAcks ", acks), func(ctx context.Context, p *process) error {
		return p.SetAcks(ctx, acks)
	})
}

// replaceDisk gives a machine an empty disk.
func (m *machine) replaceDisk() {
	if !m.damage() {
		return
	}
	m.replaceIfMaster(func() {
		if m.process != nil {
			m.crash(false)
		}
		m.r.note("%s gets a new disk", m.name)
		m.free()
		m.wipe()
	})
}

// corruptRecord changes a byte of a record on disk, in its body or its magic code. Another node has the record, and
// no limit deletes it there.
func (m *machine) corruptRecord() {
	if isInBody := m.r.plan.IntN(3) > 0; !m.r.limits.isSet {
		m.corruptOneOf(func(*message.View) bool { return true }, isInBody)
	}
}

// corruptOneOf is corruptRecord for a choice of records.
func (m *machine) corruptOneOf(selects func(*message.View) bool, isInBody bool) {
	r, p := m.r, m.serving
	if p == nil || !m.damage() {
		return
	}
	own := p.Status().Replication
	var end int64
	for _, other := range r.running() {
		if s := other.Status().Replication; other != p && s.Epoch == own.Epoch {
			end = max(end, min(own.Visible, s.Visible))
		}
	}
	time.Sleep(time.Second) // a node trusts the records that it has just written
	var targets []int64
	ids := map[int64]string{} // of the targets
	for v, err := range p.Store().Records(r.ctx, p.Store().Stats().Min) {
		if err != nil || v.PhysicalOffset() >= end {
			break
		}
		if !selects(v) {
			continue
		}
		const atMagic, atBody = 4, 88
		if isInBody && len(v.Body()) > 0 {
			targets = append(targets, v.PhysicalOffset()+atBody)
		} else {
			targets = append(targets, v.PhysicalOffset()+atMagic)
		}
		ids[targets[len(targets)-1]] = idOf(v)
	}
	if len(targets) == 0 {
		return
	}
	at := oneOf(targets[max(0, len(targets)-oneOf(10, 1000)):]...)
	for _, s := range p.Store().Segments() {
		if s.From <= at && at < s.From+s.Size {
			r.note("the log of %s is corrupt at %d", m.name, at)
			r.round.hasCorruption = true
			r.round.corrupted = append(r.round.corrupted, ids[at])
			m.loseFrom(at)
			m.flip(s.File, at-s.From)
		}
	}
}
