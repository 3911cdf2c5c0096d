//go:build linux

package sim_test

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/node/network"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/replication/raftlease"
)

// votersEvery is the share of the seeds with a lease in which the nodes run it themselves. The others have the lease
// in memory, which stands for etcd and costs less.
const votersEvery = 4

// votersTTL is the default of package raftlease.
const votersTTL = 4 * time.Second

func (c *config) hasEtcd() bool { return c.hasLease() && !c.hasVoters }

func (m *machine) voterDir() string { return filepath.Join(m.dir, "voter") }

// openVoter starts the voter of a process. It shares the disk and the network of the node, with all their faults.
func (p *process) openVoter() error {
	address := func(m *machine) string { return netip.AddrPortFrom(m.ip, 10913).String() }
	o := raftlease.Options{Listen: address(p.machine), Dir: p.voterDir(), Logger: p.logger()}
	for _, m := range p.r.machines {
		o.Voters = append(o.Voters, address(m))
	}
	network.Set(&o, p.network)
	voter, err := raftlease.Open(o)
	if err == nil {
		p.voter = &checkedLease{voter, p}
	}
	return err
}

// grant is the latest term that the voters have granted.
type grant struct {
	replication.Term
	holder string // the ID of its store
	at     time.Time
}

// checkedLease has the rule "one-term": no node gets a term while another one may rely on its own.
type checkedLease struct {
	*raftlease.Lease
	p *process
}

func (l *checkedLease) Acquire(ctx context.Context, c replication.Candidate) (replication.Term, error) {
	term, err := l.Lease.Acquire(ctx, c)
	r, last := l.p.r, l.p.r.grant
	switch {
	case err != nil || term.Epoch < last.Epoch && time.Now().After(term.Until): // the answer has come late
	case term.Epoch <= last.Epoch:
		r.abort("one-term", "%s gets epoch %d after epoch %d", l.p.name, term.Epoch, last.Epoch)
	case c.ID != last.holder && time.Now().Before(last.Until):
		r.abort("one-term", "%s gets a term %v before the last one ends", l.p.name, time.Until(last.Until))
	default:
		r.grant = grant{term, c.ID, time.Now()}
	}
	return term, err
}

func (l *checkedLease) Renew(ctx context.Context, t replication.Term) (replication.Term, error) {
	asked := time.Now()
	next, err := l.Lease.Renew(ctx, t)
	switch last := &l.p.r.grant; {
	case err != nil:
	case t.Key == last.Key && !last.Until.IsZero():
		last.Until = next.Until
	case t.Key != last.Key && asked.After(last.at):
		l.p.r.abort("one-term", "%s renews epoch %d after epoch %d has begun", l.p.name, t.Epoch, last.Epoch)
	}
	return next, err
}

func (l *checkedLease) Release(ctx context.Context, t replication.Term) error {
	if last := &l.p.r.grant; t.Key == last.Key {
		last.Until = time.Time{}
	}
	return l.Lease.Release(ctx, t)
}

// seesAllVoters returns an error unless each machine has a voter that votes, and there is no other one.
func (r *run) seesAllVoters(p *process) error {
	if !r.hasVoters {
		return nil
	}
	all, err := p.voter.Voters(p.ctx)
	isMissing := func(v raftlease.Voter) bool { return !v.Votes || !v.Answers }
	if len(all) != len(r.machines) || slices.ContainsFunc(all, isMissing) {
		return errors.Join(err, fmt.Errorf("the voters are %+v", all))
	}
	return nil
}

func (r *run) awaitVoters() {
	r.await(r.running, goal{name: "voters", check: r.seesAllVoters})
}

// loseVoter removes the state of a voter, or replaces it by a copy. The others must put the new voter in its place.
func (m *machine) loseVoter() {
	if m.damage() {
		m.stop()
		m.forgetVotes()
		m.start()
	}
}

func (m *machine) forgetVotes() {
	m.r.note("the voter of %s loses its state", m.name)
	m.free()
	backup := filepath.Join(os.TempDir(), "voter-backup")
	isRestored := m.r.plan.IntN(2) == 0 && os.CopyFS(backup, os.DirFS(m.voterDir())) == nil
	check(os.RemoveAll(m.voterDir()))
	if isRestored {
		check(os.CopyFS(m.voterDir(), os.DirFS(backup)))
	}
	check(os.RemoveAll(backup))
	m.syncAll()
}

// drillReplacedVoter replaces the voter of a slave, which disturbs no producer. That voter must then do its share.
func drillReplacedVoter(r *run, master, slave *machine) {
	r.withPauses(brief, 0, func() {
		slave.loseVoter()
		r.awaitCopies()
	})
	if r.leader().machine == master {
		r.awaitHealth()
		drillLostMaster(r, master, slave)
	}
}

// drillLostMajority lets two voters lose their state. One command of the operator must be enough to go on.
func drillLostMajority(r *run, master, slave *machine) {
	survivor := pick(r.plan, master, slave)
	lost := r.except(survivor)
	for _, m := range lost {
		m.kill()
	}
	if r.acks == 0 {
		r.weaken(r.round.began, "the survivor may have an old in-sync set")
	}
	for _, m := range lost {
		m.forgetVotes()
		m.start()
	}
	time.Sleep(time.Second + r.upTo(10*time.Second))
	err := pick(r.plan, r.machines...).command("recovery of the voters", func(ctx context.Context, p *process) error {
		return p.voter.Recover(ctx)
	})
	if err != nil {
		r.abort("voters", "the voters do not begin again: %v", err)
	}
	r.awaitCopies()
}
