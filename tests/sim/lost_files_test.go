//go:build linux

package sim_test

import (
	"context"
	"os"
	"time"

	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/message"
)

// noticeTime is the time in which a node must notice that its files are gone.
const noticeTime = 2 * time.Second

// drillLostFiles moves the directory or the log of a running node away, often while no client sends. A master with a
// lease must yield. The operator then puts the files back, and restarts the node.
func drillLostFiles(r *run, master, slave *machine) {
	m := pick(r.plan, master, master, slave)
	path, aside := pick(r.plan, m.dir, layout.Store(m.dir).CommitLog()), m.dir+".aside"
	if r.plan.IntN(2) == 0 {
		r.pauseClients()
	}
	if !m.damage() { // the files that the node writes before it has noticed are lost
		return
	}
	r.round.hasLostMaster = r.round.hasLostMaster || m == master
	r.note("%s loses %s", m.name, path)
	m.loseFrom(m.process.logEnd())
	m.process.hasLostFiles = true
	check(os.Rename(path, aside))
	time.Sleep(noticeTime)
	r.checkSilence(m.process)
	if r.hasLease() {
		r.await(r.onlyLeader, goal{name: "available", check: func(p *process) error {
			if p.machine == m {
				return errDown
			}
			return r.follows(p)
		}})
	}
	r.note("%s stops, and gets its files back", m.name)
	_ = m.process.close() // the store has failed
	check(os.RemoveAll(path))
	check(os.Rename(aside, path))
	m.start()
	r.round.areClientsPaused = false
}

// checkSilence has the rule "notices-loss": a node without its files reports that, and stores no record in either role.
func (r *run) checkSilence(p *process) {
	before := p.Status().Replication
	if before.Accepts || p.Readiness(p.ctx) == nil {
		r.abort("notices-loss", "%s has lost its files, and reports: %s", p.name, before.State)
	}
	err := p.call(r.ctx, func(ctx context.Context, p *process) error {
		_, err := p.local().Append(ctx, &message.Message{Topic: r.topics[0].name})
		return err
	})
	time.Sleep(3 * time.Second)
	if written := p.Status().Replication.Written; err == nil || written > before.Written {
		r.abort("notices-loss", "%s has lost its files, and its log has grown from %d to %d (%v)",
			p.name, before.Written, written, err)
	}
}
