//go:build linux

package sim_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

// A node keeps its copy of the log while it is stopped, full, or started without its volume. These drills take the
// only good copy away in each of these ways. No reader may skip a message then, and the master must name the node.

// hasLoneTimers reports whether a master with timers leads alone, also after a restart.
func (r *run) hasLoneTimers() bool { return r.leadsAlone() && r.hasFeature("timers") }

// leadsAlone reports whether the master accepts messages without its slaves, and keeps all of them.
func (r *run) leadsAlone() bool { return !r.limits.isSet && !r.hasLease() && r.acks == 0 }

// addGivingUp adds an operator who gives up the former store of a source that has got a new disk.
func addGivingUp(r *run) {
	r.clients = append(r.clients, func() {
		for ; ; time.Sleep(3 * time.Second) {
			for _, m := range r.machines {
				if p := r.leader(); p != nil && namesFormerStore(p, m) && !m.isUnmounted() {
					m.isForgotten = true
					_ = p.giveUp(m) // the next turn tries again
				}
			}
		}
	})
}

func namesFormerStore(p *process, m *machine) bool {
	return slices.ContainsFunc(p.Store().Stats().Conditions, func(c warmlog.Condition) bool {
		text := fmt.Sprintf("%q (it runs with another store", m.name)
		return c.Name == warmlog.SourceAbsent && strings.Contains(c.Err.Error(), text)
	})
}

func (p *process) giveUp(m *machine) error {
	return p.command("giving up "+m.name, func(ctx context.Context, p *process) error {
		_, err := p.GiveUpSource(ctx, m.name)
		return err
	})
}

// drillAbsentSlaves corrupts a message of a backlog at the master, and stops its slaves, which are no sources. The
// operator gives one of them up, so readers must wait for the other one only.
func drillAbsentSlaves(r *run, master, slave *machine) {
	r.round.areConsumersStopped = true
	time.Sleep(5 * time.Second)
	other := slices.DeleteFunc(r.except(master), func(m *machine) bool { return m == slave })[0]
	isMessage := func(v *message.View) bool { return string(v.Topic()) == r.topics[0].name }
	r.awaitCopies() // so that each slave has the record
	master.corruptOneOf(isMessage, r.plan.IntN(3) > 0)
	slave.stop()
	other.stop()
	r.round.areConsumersStopped = false
	time.Sleep(15 * time.Second)
	p := r.leader()
	if p == nil || len(p.Store().Corruptions()) == 0 {
		return
	}
	r.await(r.onlyLeader, goal{name: "names-donor", check: func(p *process) error {
		if namesAbsent(slave)(p) != nil && namesAbsent(other)(p) != nil {
			return errors.New("no condition names a slave")
		}
		return nil
	}})
	if namesAbsent(other)(p) != nil { // only this slave has the record
		return
	}
	if err := p.giveUp(slave); err != nil || namesAbsent(slave)(p) == nil {
		r.abort("gives-up", "%s still waits for %s: %v", p.name, slave.name, err)
	}
	time.Sleep(5 * time.Second)
}

// drillLastCopy corrupts a message at the master, and keeps its slaves stopped until the operator gives them up or
// their hour is over. Its consumer must wait until then, and then learn of the skip.
func drillLastCopy(r *run, master, _ *machine) {
	p, group := master.serving, newDrillGroup()
	r.pauseClients()
	from := p.logEnd()
	r.must(appendDrill(r.ctx, p.Store(), 2))
	r.awaitCopies()
	master.corruptOneOf(func(v *message.View) bool {
		return v.PhysicalOffset() >= from && string(v.Topic()) == drillTopic && v.QueueOffset() == 0
	}, true)
	for _, other := range r.except(master) {
		other.stop()
	}
	if first := p.pullDrill(node.PullRequest{Group: group}); len(p.Store().Corruptions()) > 0 {
		if first.NextOffset > 0 {
			r.abort("keeps-messages", "%s lets a consumer skip a message that its slaves have", p.name)
		}
		r.loseSlaves(p)
		if last := p.pullDrill(node.PullRequest{Group: group}); last.NextOffset != 2 || last.Lost != 1 {
			r.abort("reports-skip", "%s waits for no slave, and answers %+v", p.name, last)
		}
	}
	r.repair()
	r.await(r.running, goal{name: "repairs", check: verify})
	r.deleteDrillTopics()
}

// loseSlaves ends the wait of a master for its stopped slaves. An hour takes long to simulate, so it is rare.
func (r *run) loseSlaves(master *process) {
	if r.plan.IntN(4) == 0 {
		r.note("an hour passes")
		time.Sleep(time.Hour + time.Minute)
		return
	}
	for _, other := range r.except(master.machine) {
		r.must(master.giveUp(other))
	}
}

// drillAbsentJournal restarts the master with a corrupt record of the journal, while its slaves are stopped. It must
// give up no work.
func drillAbsentJournal(r *run, master, _ *machine) {
	time.Sleep(5 * time.Second)
	r.pauseClients()
	r.awaitCopies()
	master.corruptOneOf(func(v *message.View) bool { return string(v.Topic()) == warmlog.JournalTopic }, true)
	for _, other := range r.except(master) {
		other.stop()
	}
	master.stop()
	master.start()
	time.Sleep(15 * time.Second)
	for _, p := range r.running() {
		for _, c := range p.Store().Stats().Conditions {
			if c.Name == warmlog.WorkLost {
				r.abort("keeps-work", "%s gives up work that its slaves have: %v", p.name, c.Err)
			}
		}
	}
}

// leaveHistory makes the source the only node with the first message of a queue. ok is false if that has failed.
func (r *run) leaveHistory(master *machine) (first int64, ok bool) {
	source, t := r.limits.source, r.topics[0]
	if master == source {
		return 0, false
	}
	r.round.areConsumersStopped = true
	t.flood()
	r.pauseClients()
	r.awaitCopies()
	time.Sleep(3 * time.Second) // retention
	if p := r.leader(); p == nil || p.machine != master {
		return 0, false
	}
	b, err := t.boundsAt(source.serving.Store(), 0)
	hasFirst := func(m *machine) bool { return t.has(m, place{0, b.first}) }
	return b.first, err == nil && hasFirst(source) && !slices.ContainsFunc(r.except(source), hasFirst)
}

// readFirst returns the answer of a master to a reader that cannot move.
func (r *run) readFirst(p *process, offset int64) (getmessage.Status, error) {
	var b getmessage.Batch
	defer b.Release()
	err := p.Store().Get(p.ctx, &getmessage.Request{Topic: r.topics[0].name, Offset: offset, MaxMessages: 1}, &b)
	return b.Status, err
}

// drillFullSource fills the disk of the source. It must go on supplying the messages that only it has.
func drillFullSource(r *run, master, _ *machine) {
	source := r.limits.source
	defer func() { r.round.areConsumersStopped = false }()
	first, ok := r.leaveHistory(master)
	if !ok {
		return
	}
	source.fill(0)
	r.note("the disk of %s is full", source.name)
	r.round.areClientsPaused = false
	time.Sleep(10 * time.Second)
	r.pauseClients()
	var failures int
	for range 10 {
		p := r.leader()
		if p == nil || p.machine != master || !r.topics[0].has(source, place{0, first}) { // it may have started over
			return
		}
		if status, err := r.readFirst(p, first); err != nil || status == getmessage.OffsetFoundNull {
			failures++
		}
		time.Sleep(700 * time.Millisecond)
	}
	if failures > 3 {
		r.abort("supplies", "%s cannot get the messages of %s, whose disk is full", master.name, source.name)
	}
}

// volume is where the store of a machine is while the machine runs without it.
func (m *machine) volume() string { return m.dir + ".unmounted" }

func (m *machine) isUnmounted() bool {
	_, err := os.Stat(m.volume())
	return err == nil
}

// drillUnmountedSource starts the source in an empty directory for a while. Its messages must stay awaited.
func drillUnmountedSource(r *run, master, _ *machine) {
	source := r.limits.source
	defer func() { r.round.areConsumersStopped = false }()
	first, ok := r.leaveHistory(master)
	if !ok || !source.damage() {
		return
	}
	source.stop()
	source.syncAll()
	r.note("%s starts without its volume", source.name)
	check(os.Rename(source.dir, source.volume()))
	source.start()
	time.Sleep(10 * time.Second)
	if p := r.leader(); p != nil && p.machine == master {
		// The master may have fetched the message before.
		if status, _ := r.readFirst(p, first); status == getmessage.OffsetTooSmall {
			r.abort("awaits-volume", "%s lets readers skip the messages on the volume of %s", p.name, source.name)
		}
		r.await(r.onlyLeader, goal{name: "awaits-volume", check: namesAbsent(source)})
	}
	source.stop()
	check(os.RemoveAll(source.dir))
	check(os.Rename(source.volume(), source.dir))
	source.syncAll()
}
