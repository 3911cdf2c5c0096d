//go:build linux

package sim_test

import (
	"context"
	"fmt"
	"time"
)

// drillWrongAge restarts the master or all nodes with an age of the archive that is far too short, and corrects that
// within Grace. A consumer with a backlog may skip messages in that time. Each node must then have all again.
func drillWrongAge(r *run, master, _ *machine) {
	a := r.archive
	r.pauseClients()
	r.await(r.running, r.goals...) // a work queue would not report what it skips
	r.round.areConsumersStopped = true
	for range 2 {
		r.topics[0].flood()
	}
	r.await(r.onlyLeader, goal{name: "flushes", check: flushArchive})
	time.Sleep(4 * time.Second) // only messages that have left the log expire
	r.awaitCopies()

	mistaken := pick(r.plan, []*machine{master}, r.machines)
	if r.hasLease() { // another node would lead
		mistaken = r.machines
	}
	a.wrongAge = pick(r.plan, time.Millisecond, time.Second, 6*time.Second)
	r.restartWithAge(mistaken, a.wrongAge)
	r.awaitFirstLeader()
	deadline := time.Now().Add(a.Grace/4 + r.upTo(a.Grace/2))
	ctx, cancel := context.WithDeadline(r.ctx, deadline)
	defer cancel()
	if p := r.leader(); p != nil {
		r.note("%s applies the age: %v", p.name, p.Store().FlushArchive(ctx))
	}
	r.round.areConsumersStopped = r.plan.IntN(2) == 0
	time.Sleep(time.Until(deadline))

	r.restartWithAge(mistaken, a.MaxAge)
	r.repair()
	r.await(r.running, goal{name: "undoes-expiry", check: r.hasAllMessages})
	r.round.areConsumersStopped = false
	r.await(r.running, r.goals...) // a consumer may hold the report of a loss from before the correction
	a.wrongAge = 0
}

// restartWithAge restarts some nodes with an age of the archive.
func (r *run) restartWithAge(machines []*machine, age time.Duration) {
	r.stopMasterLast(machines)
	for _, m := range machines {
		r.note("the archive of %s has the age %v", m.name, age)
		r.archive.ages[m] = age
		m.start()
	}
}

// awaitFirstLeader returns as soon as a node is the master. The time of grace may have begun then.
func (r *run) awaitFirstLeader() {
	r.await(r.onlyLeader, goal{name: "leads", isUrgent: true, check: func(*process) error { return nil }})
}

// hasAllMessages returns an error unless a node can read each message that the right options keep.
func (r *run) hasAllMessages(p *process) error {
	for _, q := range r.allQueues() {
		b, err := q.boundsAt(p.Store(), q.id)
		if err != nil {
			return err
		}
		if b.first > 0 && !q.trimsConsumed && q.intendedRemoval(place{q.id, b.first - 1}) == unwarranted {
			return fmt.Errorf("%s/%d begins at %d", q.name, q.id, b.first)
		}
	}
	for _, q := range r.allQueues() {
		b, all, err := q.read(p.Store(), q.id)
		if err != nil {
			return err
		}
		if int64(len(all)) != b.end-b.first && !r.archive.mayHaveDropped(r.began) {
			return fmt.Errorf("%s/%d has %d messages in %+v", q.name, q.id, len(all), b)
		}
	}
	return nil
}

// mistake returns the warrant that a wrong age of an archive, which may be nil, gives to hide a message.
func (a *archiving) mistake(t *topic, at place) warrant {
	if a == nil || a.wrongAge == 0 {
		return unwarranted
	}
	return t.hasReached(at, a.wrongAge, time.Now())
}
