//go:build linux

package sim_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing/fstest"
	"time"

	"github.com/warmlog/warmlog/internal/node/peers"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/replication/raftlease"
)

// votersEvery is the share of the seeds with a lease in which the nodes run it themselves. The others have the lease
// in memory, which stands for etcd and costs less.
const votersEvery = 4

// votersTTL is the default of package raftlease.
const votersTTL = 1500 * time.Millisecond

func (c *config) hasEtcd() bool { return c.hasLease() && !c.hasVoters }

func (m *machine) voterDir() string { return filepath.Join(m.dir, "voter") }

// openVoter starts the voter of a process. It shares the disk and the network of the node, with all their faults.
func (p *process) openVoter() error {
	if p.isPeer {
		return p.openMember()
	}
	address := func(m *machine) string { return netip.AddrPortFrom(m.ip, 10913).String() }
	o := raftlease.Options{Listen: address(p.machine), Dir: p.voterDir(), Logger: p.logger()}
	for _, m := range p.r.machines {
		o.Voters = append(o.Voters, address(m))
	}
	o.Network, o.Secret = p.network, []byte(sharedSecret)
	voter, err := raftlease.Open(o)
	if err == nil {
		p.voter = &checkedLease{voter, p}
	}
	return err
}

// openMember starts a voter at the port of its node, as package cluster does.
func (p *process) openMember() (err error) {
	list := peers.List{Self: p.address()}
	for _, m := range p.r.machines {
		list.All = append(list.All, m.address())
	}
	p.wiring.Network, p.wiring.Secret = p.network, []byte(sharedSecret)
	if p.member, err = peers.Open(p.dir, list, &p.wiring, 0, p.logger()); err == nil {
		p.voter = &checkedLease{p.member.Lease, p}
	}
	return err
}

// peerLease is the checkedLease of a node whose voter shares its port.
type peerLease struct{ *checkedLease }

func (l peerLease) Peers() []string { return l.p.member.Peers() }

// grant is the latest term that the voters have granted.
type grant struct {
	replication.Term
	holder string // the ID of its store
	at     time.Time
	of     *process
}

// mayEndEarly reports whether the machine of the holder may have refused the connections of the voters.
func (g grant) mayEndEarly() bool { return g.of.isDead || g.of.hasRefusingPath }

// checkedLease has the rule "one-term": no node gets a term while another one may rely on its own, unless the machine
// of that one has refused connections.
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
	case c.ID != last.holder && time.Now().Before(last.Until) && !last.mayEndEarly():
		r.abort("one-term", "%s gets a term %v before the last one ends", l.p.name, time.Until(last.Until))
	default:
		r.grant = grant{term, c.ID, time.Now(), l.p}
		l.p.hasRefusingPath = l.p.hasRefusingPath && r.hasBadPath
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

// loseVoter removes the state of a voter, or replaces it by a copy. The others must put the new voter in its place, or
// begin again with it. Only one machine of a round loses all of it, because some voter must remember the in-sync set.
func (m *machine) loseVoter() {
	m.stop()
	if m.damage() {
		m.forgetVotes()
	} else {
		m.restoreVoter(m.backUpVoter())
	}
	m.start()
}

func (m *machine) forgetVotes() {
	var backup fstest.MapFS
	if m.r.plan.IntN(2) == 0 {
		backup = m.backUpVoter()
	}
	m.restoreVoter(backup)
}

// backUpVoter returns the files of a voter. No write is torn, because no other goroutine runs meanwhile.
func (m *machine) backUpVoter() fstest.MapFS {
	backup, dir := fstest.MapFS{}, os.DirFS(m.voterDir())
	paths, err := fs.Glob(dir, "warmlog/*")
	check(err)
	for _, path := range paths {
		if data, err := fs.ReadFile(dir, path); err == nil { // a start may just have replaced its witness
			backup[path] = &fstest.MapFile{Data: data}
		}
	}
	return backup
}

// restoreVoter replaces the files of a stopped voter.
func (m *machine) restoreVoter(backup fstest.MapFS) {
	m.r.note("the voter of %s loses its state, and gets %d files", m.name, len(backup))
	m.free()
	check(os.RemoveAll(m.voterDir()))
	check(os.CopyFS(m.voterDir(), backup))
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

// drillRestoredVoters gives two or three voters backups, whose in-sync set has a slave that has since missed messages.
// The group must become whole without a command, and lose nothing.
func drillRestoredVoters(r *run, master, slave *machine) {
	backups := map[*machine]fstest.MapFS{}
	for _, m := range r.machines {
		backups[m] = m.backUpVoter()
	}
	slave.kill()
	time.Sleep(r.deadAfter + r.upTo(10*time.Second))
	restored := pick(r.plan, r.machines, r.except(slave), r.except(master))
	for _, m := range restored {
		if m != slave {
			pick(r.plan, m.stop, m.kill)()
		}
	}
	for _, m := range restored {
		m.restoreVoter(backups[m])
	}
	for _, i := range r.plan.Perm(len(r.machines)) {
		r.machines[i].start()
		time.Sleep(r.upTo(5 * time.Second))
	}
	r.awaitCopies()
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
