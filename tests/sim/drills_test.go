//go:build linux

package sim_test

import (
	"fmt"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/testing/memlease"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/replication"
)

// brief is the longest pause of a producer that the manual calls brief. It allows for the delays that the runtime adds,
// and for the pauses between the attempts of a client.
const brief = 1800 * time.Millisecond

// drill is a single fault in a healthy group, for which the manual promises more than safety.
type drill struct {
	name string
	run  func(r *run, master, slave *machine)
	fits func(*run) bool // nil: each run
}

// drills are equally likely. A further row makes one more frequent where it has much to find.
var drills = []drill{
	{"calm", func(r *run, _, _ *machine) { r.withoutPauses(10*time.Second, func() {}) }, nil},
	{"planned", drillPlannedChange, nil},
	{"rolling-restart", drillRollingRestart, nil},
	{"lost-master", drillLostMaster, nil},
	{"lost-partner", drillLostPartner, func(r *run) bool { return r.nodes == 2 }},
	{"lost-partner", drillLostPartner, func(r *run) bool { return r.nodes == 2 }},
	{"lone-crash", drillLoneCrash, (*run).isLone},
	{"lone-crash", drillLoneCrash, (*run).isLone},
	{"lost-slave", drillLostSlave, nil},
	{"unreachable-master", drillUnreachableMaster, func(r *run) bool { return r.hasLease() && r.acks > 0 }},
	{"lost-files", drillLostFiles, nil},
	{"replaced-node", drillReplacedNode, nil},
	{"replaced-node", drillReplacedNode, func(r *run) bool { return !r.hasLease() }},
	{"replaced-partner", drillReplacedPartner, (*run).canReplacePartner},
	{"forced-promotion", drillForcedPromotion, func(r *run) bool { return !r.hasVoters && !r.limits.isSet }},
	{"long-backlog", drillLongBacklog, func(r *run) bool { return r.limits.isSet && r.segment < largeSegment }},
	{"corrupt-copy", drillCorruptCopy, func(r *run) bool { return !r.limits.isSet }},
	{"moved-nodes", drillMovedNodes, nil},
	{"outdated-backup", drillOutdatedBackup, func(r *run) bool { return r.aim != "" && !r.hasLease() }},
	{"staging", drillStaging, func(r *run) bool { return !r.hasArchive() }},
	{"swapped-roles", drillSwappedRoles, func(r *run) bool { return !r.hasLease() }},
	{"overtaken-consumers", drillOvertakenConsumers, func(r *run) bool { return !r.hasLease() }},
	{"overtaken-consumers", drillOvertakenConsumers, func(r *run) bool { return !r.hasLease() }},
	{"stale-offset", drillStaleOffset, func(r *run) bool { return !r.hasLease() && !r.limits.isSet }},
	{"removed-node", drillRemovedNode, nil},
	// Each deletion of a topic sends the whole table of offsets, which with the idle groups would fill the slow path.
	{"slow-slave", drillSlowSlave, func(r *run) bool { return !r.hasFeature("idle-groups") }},
	{"absent-slave", drillAbsentSlave, func(r *run) bool { return !r.limits.isSet }},
	{"absent-source", drillAbsentSource, func(r *run) bool { return r.limits.source != nil }},
	{"absent-source", drillAbsentSource, func(r *run) bool { return r.limits.source != nil }},
	{"absent-donor", drillAbsentDonor, func(r *run) bool { return r.limits.source != nil }},
	{"no-etcd", drillNoEtcd, (*run).hasEtcd},
	{"removed-peer", drillRemovedPeer, (*run).mayBePeers},
	{"lost-peer", drillLostPeer, (*run).mayBePeers},
	{"reused-address", drillReusedAddress, (*run).mayBePeers},
	{"replaced-voter", drillReplacedVoter, func(r *run) bool { return r.hasVoters }},
	{"restored-voters", drillRestoredVoters, func(r *run) bool { return r.hasVoters }},
	{"restored-voters", drillRestoredVoters, func(r *run) bool { return r.hasVoters }},
	{"lost-majority", drillLostMajority, func(r *run) bool { return r.hasVoters }},
	{"long-full-disk", drillFullDisk, nil},
	{"long-full-disk", drillFullDisk, func(r *run) bool { return r.hasFeature("trim-consumed") }},
	{"full-slave", drillFullSlave, func(r *run) bool { return r.acks == 0 && r.segment < largeSegment }},
	{"full-former-master", drillFullFormerMaster, func(r *run) bool { return !r.hasVoters && !r.limits.isSet }},
	{"clock-steps", drillClockSteps, func(r *run) bool { return r.hasFeature("ages") || r.hasFeature("timers") }},
	{"clock-steps", drillClockSteps, func(r *run) bool { return r.hasFeature("timers") }},
	{"corrupt-record", drillCorruption, func(r *run) bool { return !r.limits.isSet }},
	{"missing-segment", drillMissingSegment, (*run).fillsSegments},
	{"corrupt-file", drillCorruptFile, nil},
	{"silent-corruption", drillSilentCorruption, func(r *run) bool { return !r.limits.isSet }},
	{"bad-bucket", drillBadBucket, (*run).hasArchive},
	{"bad-bucket", drillBadBucket, (*run).hasArchive},
	{"full-in-outage", drillFullInOutage, (*run).hasSmallArchive},
	{"full-bucket", drillFullBucket, (*run).hasSmallArchive},
	{"two-masters", drillTwoMasters, func(r *run) bool { return r.hasArchive() && !r.hasLease() }},
	{"late-successor", drillLateSuccessor, func(r *run) bool { return r.hasSmallArchive() && !r.hasLease() }},
	{"corrupt-upload", drillCorruptUpload, (*run).hasArchive},
	{"copy", drillCopy, (*run).hasSmallArchive},
	{"copy", drillCopy, (*run).hasSmallArchive},
	{"copied-group", drillCopiedGroup, (*run).hasSmallArchive},
	{"wrong-age", drillWrongAge, (*run).hasSmallArchive},
	{"absent-slaves", drillAbsentSlaves, func(r *run) bool { return !r.limits.isSet && !r.hasVoters }},
	{"absent-journal", drillAbsentJournal, (*run).hasLoneTimers},
	{"full-source", drillFullSource, func(r *run) bool { return r.limits.source != nil }},
	{"full-source", drillFullSource, func(r *run) bool { return r.limits.source != nil }},
	{"unmounted-source", drillUnmountedSource, func(r *run) bool { return r.limits.source != nil && !r.hasVoters }},
	{"unmounted-source", drillUnmountedSource, func(r *run) bool { return r.limits.source != nil && !r.hasVoters }},
	{"lost-commits", drillLostCommits, (*run).hasPlainLogs},
	{"lost-commits", drillLostCommits, (*run).hasPlainLogs},
	{"without-node", drillWithoutNode, (*run).fillsSegments},
	{"uncopied-work", drillUncopiedWork, (*run).showsUncopied},
	{"uncopied-work", drillUncopiedWork, (*run).showsUncopied},
	{"lost-results", drillLostResults, func(r *run) bool { return !r.hasLease() && !r.limits.isSet }},
	{"last-copy", drillLastCopy, func(r *run) bool { return r.leadsAlone() && !r.hasArchive() }},
	{"returning-group", drillReturningGroup, (*run).cachesPlainLogs},
	{"returning-group", drillReturningGroup, (*run).cachesPlainLogs},
	{"lost-value", drillLostValue, (*run).mayLoseValue},
	{"lost-value", drillLostValue, (*run).mayLoseValue},
	{"late-drop", drillLateDrop, func(r *run) bool { return r.tables != nil && r.segment < largeSegment }},
	{"late-drop", drillLateDrop, func(r *run) bool { return r.tables != nil && r.segment < largeSegment }},
	{"replaced-backlog", drillReplacedBacklog, func(r *run) bool { return r.cachesPlainLogs() && !r.hasLease() }},
}

// fittingDrills returns the drills that the configuration allows.
func (r *run) fittingDrills() []drill {
	return slices.DeleteFunc(slices.Clone(drills), func(d drill) bool {
		return !r.allowsDrill(d.name) || d.fits != nil && !d.fits(r) || r.aim != "" && d.name != r.aim
	})
}

func (r *run) drill() {
	fitting := r.fittingDrills()
	if len(fitting) == 0 && *onlyDrill != "" {
		r.finish("")
	}
	if len(fitting) == 0 {
		r.abort("aim", "the options of this seed no longer allow the drill %s: choose another one in aims", r.aim)
	}
	d, slave := pick(r.plan, fitting...), r.plan.IntN(2)
	if isOmitted(d.name) {
		return
	}
	r.round.areClientsPaused = false
	r.awaitHealth()
	master := r.leader().machine
	r.note("the drill %s begins", d.name)
	r.round.hasFault = r.round.hasFault || d.name != "calm"
	var other *machine // a lone node has none
	if others := r.except(master); len(others) > 0 {
		other = others[slave%len(others)]
	}
	d.run(r, master, other)
}

// awaitHealth waits until the nodes have recovered from an earlier drill.
func (r *run) awaitHealth() {
	if r.round.hasCorruption {
		r.await(r.running, goal{name: "repairs", check: verify})
	}
	r.awaitCopies()
	if r.round.hasFault {
		time.Sleep(3 * time.Second) // a node that has restarted vouches for its log once it has caught up
	}
}

// awaitCopies waits until all nodes follow, and the master reports that they have the log that it had then. A slave
// that connects again must catch up anew before it vouches for its log, so the wait then begins again.
func (r *run) awaitCopies() {
	r.awaitVoters()
	r.await(r.running, goal{name: "leads", isUrgent: true, check: r.follows})
	then := r.leader().Status().Replication
	r.await(r.onlyLeader, goal{name: "leads", isUrgent: true, check: func(p *process) error {
		now := p.Status().Replication
		if !slices.EqualFunc(then.Slaves, now.Slaves, isSameConnection) {
			then = now
		}
		for _, s := range now.Slaves {
			if !s.Connected || s.Written == nil || *s.Written < then.Written {
				return fmt.Errorf("%s has not reported the log up to %d", s.Name, then.Written)
			}
		}
		return nil
	}})
}

// isSameConnection reports whether a slave still has the connection on which it followed in an earlier status.
func isSameConnection(then, now replication.Slave) bool {
	return then.Written != nil && then.Address == now.Address
}

// withPauses causes a fault, and lets it last. No producer may pause for longer than a limit meanwhile.
func (r *run) withPauses(limit, lasts time.Duration, fault func()) {
	r.round.maxPause = limit
	time.Sleep(time.Second)
	fault()
	time.Sleep(lasts)
	r.round.maxPause = 0
}

// withoutPauses is withPauses for a fault during which the master refuses no append.
func (r *run) withoutPauses(lasts time.Duration, fault func()) {
	r.round.mustAccept, r.round.areClientsPaused = true, r.plan.IntN(2) == 0 // an idle group sends only heartbeats
	r.withPauses(brief, 0, fault)
	for began := time.Now(); time.Since(began) < lasts; time.Sleep(200 * time.Millisecond) {
		if p := r.leader(); p == nil || !p.Status().Replication.Accepts {
			r.noteNodes()
			r.abort("accepts", "no node reports that it accepts messages")
		}
	}
	r.round.mustAccept, r.round.areClientsPaused = false, false
}

// drillPlannedChange restarts all nodes in turn if there is a lease. Otherwise it promotes a slave beside its master.
func drillPlannedChange(r *run, _, slave *machine) {
	r.withPauses(brief, 5*time.Second, func() {
		if !r.hasLease() {
			if err := slave.promote(); err != nil {
				r.abort("available", "%s cannot be promoted although all nodes run: %v", slave.name, err)
			}
			return
		}
		for range 4 {
			pick(r.plan, r.leader().machine, pick(r.plan, r.machines...)).restartAsPlanned()
			r.await(r.running, goal{name: "leads", check: r.follows})
		}
	})
	if !r.hasLease() { // an election need not wait for all nodes, so an earlier loss can still count
		_ = slave.command("a pull beyond the end", r.topics[0].seekToEnd)
	}
}

// drillLostMaster kills the master or lets it hang. The others must go on without it, even if one of them is killed at
// the same time, and restarts.
func drillLostMaster(r *run, master, slave *machine) {
	r.round.hasLostMaster = true
	r.weakenWithoutAcks()
	limit := r.ttl + r.deadAfter + brief
	if !r.hasLease() && r.acks == 0 { // the promotion waits for a hung master twice: without force, and with it
		limit += r.deadAfter
	}
	switch r.plan.IntN(4) {
	case 0:
		master.crash(false)
	case 1:
		master.hang()
	default:
		master.hang()
		slave.kill()
		slave.start()
		limit += 2 * r.deadAfter
	}
	began := time.Now()
	if !r.hasLease() {
		if err := slave.promote(); err != nil {
			r.abort("available", "%s cannot be promoted although only the master is lost: %v", slave.name, err)
		}
	}
	r.await(r.onlyLeader, goal{name: "available", check: func(p *process) error {
		if p.machine == master {
			return errDown
		}
		if acks := p.Replication().Acks(); acks != r.acks {
			r.abort("acks", "%s waits for %d slaves, and the last master has waited for %d", p.name, acks, r.acks)
		}
		return r.follows(p)
	}})
	if took := time.Since(began); took > limit {
		r.abort("pause", "the fail-over has taken %v, more than %v", took, limit)
	}
	time.Sleep(2 * time.Second)
	if master.process == nil {
		r.withPauses(brief, 10*time.Second, master.start)
	}
}

// hang cuts a machine off, although its kernel still accepts connections.
func (m *machine) hang() {
	m.r.note("%s hangs", m.name)
	m.setPaths(memnet.Fault{Cut: memnet.Stalled})
	m.setLeaseFault(memlease.Fault{Unreachable: true})
}

// slavePause returns how long producers may wait for a slave that has failed. A static master needs only the other
// one. An elected master first waits for the silence that the manual names, and its voters may need a new leader.
func (r *run) slavePause() time.Duration {
	switch {
	case r.hasVoters:
		return max(r.deadAfter/7, 2*time.Second) + brief
	case r.hasLease():
		return r.deadAfter/7 + brief
	}
	return brief
}

// drillLostSlave kills a slave or lets it hang. No append may fail.
func drillLostSlave(r *run, _, slave *machine) {
	r.round.mustAccept = true
	r.withPauses(r.slavePause(), r.deadAfter+8*time.Second, pick(r.plan, slave.hang, func() { slave.crash(false) }))
	r.round.mustAccept = false
}

// drillUnreachableMaster lets no node connect to the master, which still reaches all of them. Another one must lead.
func drillUnreachableMaster(r *run, master, _ *machine) {
	r.note("no node can connect to %s", master.name)
	r.round.hasLostMaster, r.round.areClientsPaused = true, r.plan.IntN(2) == 0
	for _, m := range r.except(master) {
		m.setPath(master, memnet.Fault{Cut: memnet.Reset})
		m.setPath(master, memnet.Fault{Cut: memnet.NoDials})
	}
	r.await(r.onlyLeader, goal{name: "available", check: func(p *process) error {
		if p.machine == master {
			return errDown
		}
		return r.follows(p)
	}})
	r.round.areClientsPaused = false
}

// drillSlowSlave lets a slave fall behind while messages are removed. Without limits, the master must keep what a
// connected slave lacks.
func drillSlowSlave(r *run, master, slave *machine) {
	r.note("the path from %s to %s is slow", master.name, slave.name)
	rate := max(4000, int(r.segment/16))
	if r.hasFeature("new-groups") { // the tables of their offsets take a part of it
		rate *= 2
	}
	master.setPath(slave, memnet.Fault{Rate: rate})
	r.topics[0].flood()
	r.pauseClients()
	r.await(r.onlyLeader, r.goals...)
	r.await(r.onlyLeader, goal{name: "trims", check: r.trimQueues})
	wasConnected := true
	r.await(func() []*process { return []*process{slave.serving} }, goal{name: "leads", check: func(p *process) error {
		link := p.Status().Replication.Master
		wasConnected = wasConnected && link != nil && link.Connected
		first, end := master.serving.Store().Stats().Min, p.Store().Stats().Written
		if wasConnected && first > end && !r.limits.isSet {
			r.abort("keeps-for-slave", "the log of %s begins at %d, and that of %s ends at %d",
				master.name, first, p.name, end)
		}
		return r.follows(p)
	}})
}

// drillAbsentSlave removes messages while a slave is down. Without limits, each other node must keep what that slave
// lacks, also after a restart, because it may be the master when the slave returns.
func drillAbsentSlave(r *run, master, slave *machine) {
	time.Sleep(r.deadAfter) // the master tells the slaves of each other
	end := slave.serving.Store().Stats().Written
	slave.stop()
	r.topics[0].flood()
	r.pauseClients()
	r.await(r.onlyLeader, r.goals...)
	r.await(r.onlyLeader, goal{name: "trims", check: r.trimQueues})
	if r.plan.IntN(2) == 0 {
		master.stop()
		master.start()
	}
	time.Sleep(5 * time.Second)
	for _, p := range r.running() {
		_, _ = p.Store().Retain(p.ctx) // the goals report a failure
		if first := p.Store().Stats().Min; first > end {
			r.abort("keeps-for-slave", "the log of %s begins at %d, and that of %s ends at %d",
				p.name, first, slave.name, end)
		}
	}
	slave.start()
}

// drillNoEtcd stops etcd. The master goes on as long as its slaves follow it.
func drillNoEtcd(r *run, _, _ *machine) {
	r.withoutPauses(20*time.Second, r.stopEtcd)
}

// drillFullDisk fills the disk of the master behind a backlog. Its consumers must drain it, and trims must free it.
func drillFullDisk(r *run, master, _ *machine) {
	r.round.areConsumersStopped = true
	for _, t := range r.topics {
		t.stock()
	}
	r.topics[0].flood()
	time.Sleep(r.upTo(10 * time.Second))
	master.fillDisk()
	time.Sleep(r.upTo(6 * time.Second))
	if r.plan.IntN(3) == 0 {
		pick(r.plan, master.stop, func() { master.crash(false) })()
		r.weakenWithoutAcks()
		master.start()
	}
	r.round.areConsumersStopped = false
	time.Sleep(r.upTo(10 * time.Second))
	r.drainAndTrim()
}

// drainAndTrim pauses the clients, and trims all queues at the master once its consumers are done. It reports false if
// some work waits for disk space instead.
func (r *run) drainAndTrim() bool {
	r.pauseClients()
	r.await(r.onlyLeader, slices.DeleteFunc(slices.Clone(r.goals), func(g goal) bool { return g.needsSpace })...)
	isWaiting := func(g goal) bool { return g.checkAt(r.onlyLeader()) != nil }
	if slices.ContainsFunc(r.goals, isWaiting) {
		return false
	}
	r.trimAll(r.onlyLeader)
	return true
}

// drillClockSteps sets the clocks several times. That of the master ends at its earliest setting, because a step
// forward would release all work that waits for too long.
func drillClockSteps(r *run, master, _ *machine) {
	time.Sleep(4 * time.Second) // clients leave work that waits
	r.withoutPauses(time.Second, func() {
		earliest := master.skew
		for range 2 + r.plan.IntN(3) {
			master.stepClock()
			earliest = min(earliest, master.skew)
			time.Sleep(500*time.Millisecond + r.upTo(time.Second))
		}
		master.setClock(earliest)
	})
}

// drillCorruption corrupts records of a backlog. Readers must get them from another node.
func drillCorruption(r *run, master, slave *machine) {
	r.round.areConsumersStopped = true
	time.Sleep(5 * time.Second)
	m := pick(r.plan, master, master, slave)
	for range 1 + r.plan.IntN(3) {
		m.corruptRecord()
	}
	r.round.areConsumersStopped = false
	r.withoutPauses(5*time.Second, func() {})
}

// drillReplacedNode gives a slave a new disk or its backup. Once it is in sync, it must be able to replace the master.
func drillReplacedNode(r *run, master, slave *machine) {
	slave.takeBackup()
	r.withPauses(r.slavePause(), 0, func() {
		time.Sleep(r.upTo(5 * time.Second))
		pick(r.plan, slave.replaceDisk, slave.restoreBackup)()
	})
	slave.start()
	// Without new messages, the last record that the slave copies is the last one of the log.
	r.round.areClientsPaused = r.plan.IntN(2) == 0
	if r.plan.IntN(4) > 0 && !r.limits.isSet { // a limit of the master could overtake a slow copy again and again
		slave.slowDown()
	}
	r.awaitCopies()
	r.round.areClientsPaused = false
	if r.leader().machine == master {
		slave.syncTime = 0
		drillLostMaster(r, master, slave)
	}
}
