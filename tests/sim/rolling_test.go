//go:build linux

package sim_test

import (
	"slices"
	"time"

	"github.com/warmlog/warmlog/replication/raftlease"
)

// drillRollingRestart restarts all nodes, and stops the next one as soon as readiness allows it. Each voter may lose
// its state on the way. With a lease, producers pause only briefly.
func drillRollingRestart(r *run, _, _ *machine) {
	isReady := goal{name: "ready", isUrgent: true, check: r.checkReadiness}
	restartAll := func() {
		for _, i := range r.plan.Perm(len(r.machines)) {
			m := r.machines[i]
			m.stop()
			if r.hasVoters && r.plan.IntN(2) == 0 {
				m.forgetVotes()
			}
			time.Sleep(r.upTo(pick(r.plan, time.Millisecond, 3*time.Second)))
			m.start()
			r.await(r.running, isReady)
		}
	}
	r.await(r.running, isReady)
	if r.hasLease() {
		r.withPauses(brief, time.Second, restartAll)
	} else {
		restartAll()
	}
}

// checkReadiness returns the readiness of a node. It has the rule "ready": a ready node has all that consumers could
// see before the call, and its voter votes.
func (r *run) checkReadiness(p *process) error {
	var visible int64
	if leader := r.leader(); leader != nil {
		visible = leader.Status().Replication.Visible
	}
	if err := p.Readiness(p.ctx); err != nil {
		return err
	}
	if written := p.Status().Replication.Written; written < visible {
		r.abort("ready", "%s is ready with the log up to %d of %d", p.name, written, visible)
	}
	if r.hasVoters {
		all, err := p.voter.Voters(p.ctx)
		isOwn := func(v raftlease.Voter) bool { return v.Votes && v.Answers && v.Address == p.ip.String()+":10913" }
		if !slices.ContainsFunc(all, isOwn) {
			r.abort("ready", "%s is ready, but the voters are %+v (%v)", p.name, all, err)
		}
	}
	return nil
}
