package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// election gives a node the role that Options.Lease decides.
//
// The leader acknowledges a message once the whole in-sync set has it, and only a member of that set can become the leader.
// So a new leader has all acknowledged messages, and an old one that does not know of it cannot acknowledge others.
//
// While the lease cannot be renewed, the leader continues as long as all other members promise not to take over: each
// acknowledgement contains such a promise.
type election struct {
	n *Node

	until atomic.Int64 // end of the term or of the promises, in clock time
	// promised is the time until which this node does not become the leader, in clock time.
	promised atomic.Int64
	forced   atomic.Int64 // revision of the cluster at which an unclean election is allowed; 0: none

	mu     *sync.Mutex // that of the master: the set is always compared with its peers
	term   Term        // guarded by mu
	since  int64       // clock time at which this node became the leader; guarded by mu
	inSync []Member    // guarded by mu
	former string      // ID of the last other leader; guarded by mu
	// asked are the members of in-sync sets that were requested since the lease confirmed one. Acknowledgements need them,
	// too; guarded by mu.
	asked []Member
}

// promise is how long a member of the in-sync set does not take over after an acknowledgement.
func (e *election) promise() time.Duration { return e.n.o.DeadAfter }

// valid reports whether no other node can be the leader.
func (e *election) valid() bool { return clock() < e.until.Load() }

// startElection starts a node whose role is elected. It first has no master.
func (n *Node) startElection(ctx context.Context) error {
	e := &election{n: n, mu: &n.master.mu}
	if n.Epoch() > 0 { // it may have promised something before the restart
		e.promised.Store(clock() + int64(e.promise()))
	}
	n.election = e
	if err := n.follow(ctx, At("")); err != nil {
		return err
	}
	n.done.Go(func() { e.run(n.ctx) })
	return nil
}

func (e *election) self() Member {
	return Member{ID: e.n.state.get().ID, Name: e.n.o.Name, Address: e.n.advertised()}
}

// isSelf reports whether a member is this node. A copied store has the same ID, until the leader refuses it.
func (e *election) isSelf(m Member) bool {
	return m.ID == e.n.state.get().ID && m.Name == e.n.o.Name
}

// run follows the elected leader, or becomes it, until ctx ends.
func (e *election) run(ctx context.Context) {
	var logged causes
	var c Cluster
	var vacant time.Time // since when there has been no leader
	for ctx.Err() == nil {
		next, err := e.n.o.Lease.Watch(ctx, c.Revision)
		switch {
		case err != nil: // the node keeps its role
		case next.Leader != nil && !e.isSelf(*next.Leader):
			c, vacant = next, time.Time{}
			e.mu.Lock()
			e.former = c.Leader.ID
			e.mu.Unlock()
			err = e.follow(c.Leader.Address)
		default:
			if vacant.IsZero() {
				vacant = time.Now()
			}
			err = e.lead(ctx, next, vacant)
			c.Revision = 0 // the state is read again
		}
		if err != nil && ctx.Err() == nil {
			if logged.isNew(err) {
				e.n.o.Logger.Warn("this node does not follow an elected leader, and is not the leader", "error", err)
			}
			sleep(ctx, retryInterval+rand.N(retryInterval)) // candidates do not repeat at the same time
		}
	}
}

// follow makes the node a slave of the leader at an address; empty: of none.
func (e *election) follow(address string) error {
	n := e.n
	n.roleMu.Lock()
	defer n.roleMu.Unlock()
	if address == n.masterAddress() && !n.leading.Load() {
		return nil
	}
	if err := n.endRole(); err != nil {
		return err
	}
	return n.follow(n.ctx, At(address))
}

// lead makes the node the leader if it may be, and returns when it is not any more.
func (e *election) lead(ctx context.Context, c Cluster, vacant time.Time) error {
	n := e.n
	replace, compare, err := e.eligible(c)
	if err != nil {
		return err
	}
	if p := n.following.Load(); !p.gone.Load() && time.Since(vacant) < 2*e.promise() {
		return errors.New("the last leader is still connected, and may renew its lease")
	}
	if err := e.follow(""); err != nil { // this node acknowledges nothing from now on
		return err
	}
	for _, address := range compare {
		err = errors.Join(err, n.copyMissing(ctx, address))
	}
	if err != nil && (replace || n.suspect.Load() || n.state.get().Incomplete > 0) {
		return fmt.Errorf("the log has to be compared with all others: %w", err)
	}
	promised, expire := context.WithCancel(ctx)
	defer time.AfterFunc(time.Duration(e.promised.Load()-clock()), expire).Stop()
	defer expire()
	if _, err := n.o.Lease.Watch(promised, c.Revision); err == nil || clock() < e.promised.Load() {
		return err // a leader that was elected during the promise needs this node at once
	}
	term, err := n.o.Lease.Acquire(ctx, Candidate{Member: e.self(), Epoch: n.Epoch(), Revision: c.Revision, Replace: replace})
	if err != nil {
		return err
	}
	e.mu.Lock()
	if e.inSync = c.InSync; replace {
		e.inSync = []Member{e.self()}
	}
	e.term, e.since, e.asked = term, clock(), nil
	e.mu.Unlock()
	if err = e.begin(term.Epoch); err == nil {
		err = e.renew(ctx, term)
	}
	e.until.Store(0)
	request, cancel := context.WithTimeout(context.WithoutCancel(ctx), e.promise())
	defer cancel()
	return errors.Join(err, e.follow(""), n.o.Lease.Release(request, term))
}

// eligible returns an error if the node cannot be the leader, whether it replaces the in-sync set, and the addresses of the
// nodes that may have acknowledged messages which this one lacks.
func (e *election) eligible(c Cluster) (replace bool, compare []string, err error) {
	n, st := e.n, e.n.state.get()
	member := slices.ContainsFunc(c.InSync, e.isSelf)
	switch unable := e.unable(c.InSync); {
	case unable != nil:
		return false, nil, unable
	case member && !n.suspect.Load() && st.Incomplete == 0 && (e.term.Epoch > 0 || n.accepted.Load() != nil):
		return false, nil, nil // it has led or caught up since its start, so its files are not those of an old snapshot
	case c.Revision == e.forced.Load(), len(c.InSync) == 0 && n.o.Init && len(st.Epochs) == 0:
		return true, nil, nil
	case member:
		for _, m := range c.InSync {
			if !e.isSelf(m) {
				compare = append(compare, m.Address)
			}
		}
		return false, compare, nil
	case len(c.InSync) > 0:
		return false, nil, ErrNotInSync
	case len(st.Epochs) > 0 && st.Own == st.Epochs.last().ID && !st.Elected: // it was the master of a static group
		return true, n.others(), nil
	}
	return false, nil, errors.New("the cluster has no in-sync set: start a new store with Options.Init, or force the promotion of the node that led last")
}

// promote allows one unclean election of this node, and waits for its result.
func (e *election) promote(ctx context.Context, force bool) error {
	c, err := e.n.o.Lease.Watch(ctx, 0)
	if err = cmp.Or(err, e.unable(c.InSync)); err != nil {
		return err
	}
	if c.Leader == nil {
		if err := e.n.acceptLoss(fmt.Errorf("the in-sync set %v of epoch %d is replaced", c.InSync, c.Epoch), force); err != nil {
			return err
		}
		e.forced.Store(c.Revision)
		defer e.forced.Store(0)
		c, err = e.n.o.Lease.Watch(ctx, c.Revision)
	}
	if c.Leader == nil || !e.isSelf(*c.Leader) {
		return cmp.Or(err, fmt.Errorf("%w: the cluster has elected another leader", ErrLeaseTaken))
	}
	return e.n.Ready(ctx)
}

// unable returns why this node should not be the leader, or nil: its log has failed, or its disk is full and there are others.
func (e *election) unable(inSync []Member) error {
	if failed := e.n.log.Ends().Failed; failed != nil || len(inSync) < 2 {
		return failed
	}
	return e.n.log.Writable()
}

// begin makes the node the master in an epoch. It accepts messages once the in-sync set has its log.
func (e *election) begin(epoch int64) error {
	n := e.n
	n.roleMu.Lock()
	defer n.roleMu.Unlock()
	if err := n.endRole(); err != nil {
		return err
	}
	n.setStarting("the in-sync set does not have the whole log yet")
	if err := n.master.beginEpoch(true, epoch); err != nil {
		return err
	}
	n.leading.Store(true)
	n.beginRole(e.manage)
	return nil
}

// renew renews the lease until it is lost, or the node fails.
func (e *election) renew(ctx context.Context, term Term) error {
	interval := retryInterval
	for {
		interval = max(interval, time.Until(term.Until)/4) // after a slow election, little of the first term is left
		sleep(ctx, interval)
		e.mu.Lock()
		inSync := e.inSync
		e.mu.Unlock()
		if err := errors.Join(ctx.Err(), e.unable(inSync)); err != nil {
			return err
		}
		if len(inSync) > 1 { // if the disk hangs, this write lets the lease expire, and another member takes over
			_ = e.n.state.update(func(*state) {}) // unable reports a disk that is full or has failed
		}
		request, cancel := context.WithTimeout(ctx, 2*interval)
		next, err := e.n.o.Lease.Renew(request, term)
		cancel()
		switch {
		case err == nil:
			term = next
			e.mu.Lock()
			e.term = next
			e.mu.Unlock()
			e.n.master.count()
		case errors.Is(err, ErrLeaseLost) || !e.valid():
			return err
		}
	}
}

// count returns the physical offset up to which the in-sync set has the log, and the number of its other members. It extends
// the time as the leader by their promises. The caller holds mu.
func (e *election) count(peers map[string]*peer) (confirmed int64, others int) {
	confirmed, promised := never, never
	for _, m := range slices.Concat(e.inSync, e.asked) {
		if e.isSelf(m) {
			continue
		}
		at, until := int64(-1), int64(0)
		if p := peers[m.Name]; p != nil && p.id == m.ID && !p.gone.Load() {
			at, until = p.holds(e.n.o.AckFlushed), p.promised.Load()
		}
		confirmed, promised = min(confirmed, at), min(promised, until)
	}
	others = max(0, len(e.inSync)-1)
	if promised == never { // a set of one ends with its lease
		promised = 0
	}
	e.until.Store(max(int64(e.term.Until.Sub(began)), promised))
	return confirmed, others
}

// manage keeps the in-sync set up to date, until ctx ends.
func (e *election) manage(ctx context.Context) {
	n, m := e.n, &e.n.master
	defer m.close()
	var logged causes
	for ; ctx.Err() == nil; sleep(ctx, e.promise()/50) {
		want := e.wanted()
		e.mu.Lock()
		same, term := len(e.asked) == 0 && slices.Equal(want, e.inSync), e.term
		if !same {
			e.asked = append(e.asked, want...)
		}
		needed := slices.Concat(e.inSync, e.asked)
		joining := slices.DeleteFunc(slices.Clone(want), func(one Member) bool { return slices.Contains(e.inSync, one) })
		e.mu.Unlock()
		m.count()
		if !same {
			request, cancel := context.WithTimeout(ctx, e.promise())
			// Later acknowledgements need the joining slaves. They must have the earlier ones before they can be elected.
			end := n.log.Ends().Written
			err := n.changed.Wait(request, func() bool { return e.haveLog(joining, end) })
			if err == nil {
				err = n.o.Lease.SetInSync(request, term, want)
			}
			cancel()
			if err == nil {
				n.o.Logger.Info("the in-sync set has changed", "members", want)
				e.mu.Lock()
				e.inSync, e.asked, needed = want, nil, want
				e.mu.Unlock()
				m.count()
			} else if logged.isNew(err) && ctx.Err() == nil {
				n.o.Logger.Warn("the in-sync set was not changed", "error", err)
			}
		}
		if !m.open.Load() && e.haveLog(needed, n.log.Ends().Written) {
			if err := m.openLog(ctx); err != nil && logged.isNew(err) {
				n.o.Logger.Error("the leader does not accept messages yet", "error", err)
			}
		}
	}
}

// haveLog reports whether all members have the log up to a physical offset.
func (e *election) haveLog(members []Member, end int64) bool {
	m := &e.n.master
	m.mu.Lock()
	defer m.mu.Unlock()
	return !slices.ContainsFunc(members, func(one Member) bool {
		p := m.peers[one.Name]
		return !e.isSelf(one) && (p == nil || p.id != one.ID || p.holds(e.n.o.AckFlushed) < end)
	})
}

// joinDistance is how many bytes a slave may be behind when acknowledgements begin to wait for it, so that it can join.
const joinDistance = 1 << 20

// wanted returns the in-sync set as it should be. A slave joins once it has nearly the whole log, and leaves if it is silent
// or does not keep up for as long as its promise.
func (e *election) wanted() []Member {
	m, end, now := &e.n.master, e.n.log.Ends().Written, clock()
	m.mu.Lock()
	defer m.mu.Unlock()
	want := []Member{e.self()}
	for _, one := range e.inSync {
		p, heard := m.peers[one.Name], e.since // the slaves of a new leader need time to connect
		if one.ID == e.former {
			heard = -int64(e.promise()) // it is probably dead, and messages are not acknowledged before it has left the set
		}
		if p != nil {
			heard = max(heard, p.heard.Load())
		}
		if !e.isSelf(one) && (p == nil || p.gone.Load()) && now-heard < int64(e.promise()) {
			want = append(want, one)
		}
	}
	for _, p := range m.peers {
		if p.gone.Load() || p.serves == "" {
			continue
		}
		at := p.holds(e.n.o.AckFlushed)
		if at >= end {
			p.advanced.Store(now)
		}
		one := Member{p.id, p.name, p.serves}
		member := slices.Contains(e.inSync, one)
		if now-p.advanced.Load() < int64(e.promise()) && (member || at >= 0 && end-at <= joinDistance) {
			want = append(want, one)
		}
	}
	slices.SortFunc(want, func(a, b Member) int { return strings.Compare(a.ID, b.ID) })
	return want
}
