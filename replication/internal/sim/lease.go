package sim

import (
	"slices"
	"time"

	"github.com/warmlog/warmlog/replication/internal/core"
)

// lease is etcd, as package etcdlease uses it.
type lease struct {
	revision, epoch int64
	leader          *core.Member
	key             int64
	expiry          core.Time
	inSync          []core.Member
	unanswered      bool // the leader may not know the set
	// hidden is the last set that a leader has stored, while inSync is an inherited one. Otherwise it is nil.
	hidden []core.Member
}

// realSet returns the members that have all confirmed records.
func (l *lease) realSet() []core.Member {
	if l.hidden != nil {
		return l.hidden
	}
	return l.inSync
}

// inheritLease lets the voters begin again with a state that they have had before. They first answer no request for
// a TTL, so that the last term has ended.
func (w *world) inheritLease() {
	old := w.pastLeases[w.rand.IntN(len(w.pastLeases))]
	w.leaseDown = true
	for end := w.now + w.ttl; w.now < end && w.failure == nil; {
		w.runFor(end - w.now)
	}
	w.leaseDown = false
	if len(w.lease.inSync) > 0 { // else it was erased, and stays so
		w.lease = lease{revision: w.lease.revision, epoch: old.epoch, inSync: old.inSync, hidden: w.lease.realSet()}
		w.changeLease()
	}
}

// changeLease tells the nodes about a change.
func (w *world) changeLease() {
	l := &w.lease
	l.revision++
	w.logf(nil, "lease: epoch %d, leader %v, in sync %v, hidden %v", l.epoch, l.leader, l.inSync, l.hidden)
	if len(l.inSync) > 0 {
		w.pastLeases = append(w.pastLeases, *l)
	}
	for _, n := range w.nodes {
		if p := n.process; p != nil && !p.paused {
			p.watchLease()
		}
	}
}

// expireLease ends the lease when its time is over.
func (w *world) expireLease() {
	if l := &w.lease; l.leader != nil && w.now >= l.expiry {
		l.leader, l.key = nil, 0
		w.changeLease()
	}
}

// endTerm ends the term of the leader at once, as the voters do if its machine refuses their connections.
func (w *world) endTerm() {
	if l := &w.lease; l.leader != nil {
		w.oracle.deposed = w.oracle.deposed || w.bearers[*l.leader].process != nil
		l.expiry = w.now
		w.expireLease()
	}
}

func (p *process) leaseDelay() time.Duration { return p.w.delay(p.node, p.node) }

// watchLease sends the process the state of the lease, if it does not have it.
func (p *process) watchLease() {
	w, l := p.w, &p.w.lease
	if !w.elected || p.noLease || w.leaseDown || p.watching || p.revision == l.revision+1 {
		return
	}
	c := core.Cluster{
		Revision: l.revision + 1, Epoch: l.epoch, Leader: l.leader, InSync: l.inSync, Inherited: l.hidden != nil,
	}
	p.watching, p.revision = true, c.Revision
	w.after(p.leaseDelay(), func() {
		p.run(func() {
			p.watching = false
			_ = p.step(core.Watched{Cluster: c})
			p.watchLease()
		})
	})
}

// callLease executes a request. The request or its answer can be lost.
func (p *process) callLease(a core.Action) {
	w, asked := p.w, p.w.now
	w.bearers[p.core.Report().Member] = p.node
	deliver := func(after time.Duration, e core.Event) {
		w.after(after, func() { p.run(func() { _ = p.step(e) }) })
	}
	w.after(p.leaseDelay(), func() {
		if p.noLease || w.leaseDown {
			deliver(deadAfter/2, resultOf(a, core.Lease{}, errTimeout))
			return
		}
		granted, err := w.serveLease(a)
		granted.Until = asked + w.ttl*19/20
		if w.oracle.striking && w.chance(20) {
			w.lease.unanswered = true
			deliver(deadAfter/2, resultOf(a, core.Lease{}, errTimeout))
			return
		}
		deliver(p.leaseDelay(), resultOf(a, granted, err))
	})
}

func resultOf(a core.Action, granted core.Lease, err error) core.Event {
	switch a := a.(type) {
	case core.Acquire:
		return core.Acquired{Lease: granted, Err: err}
	case core.Renew:
		a.Lease.Until = granted.Until
		return core.Renewed{Lease: a.Lease, Err: err}
	case core.Store:
		return core.Stored{Epoch: a.Lease.Epoch, Err: err}
	}
	return core.Released{}
}

func (w *world) serveLease(a core.Action) (core.Lease, error) {
	l := &w.lease
	switch a := a.(type) {
	case core.Acquire:
		return w.acquire(a)
	case core.Renew:
		if a.Lease.Key != l.key {
			return core.Lease{}, core.ErrLeaseLost
		}
		w.extendLease()
		w.announceRenewal()
	case core.Store:
		if a.Lease.Key != l.key {
			return core.Lease{}, core.ErrLeaseLost
		}
		if len(a.Members) <= w.minAcks && len(a.Members) < len(l.inSync) && !w.oracle.cloned && !w.oracle.renamed &&
			!l.unanswered && l.hidden == nil {
			w.fail(Eligible, "the set shrinks from %v to %v", l.inSync, a.Members)
		}
		w.reach(staleSet, l.hidden != nil && !slices.Equal(l.hidden, l.inSync))
		l.inSync, l.unanswered, l.hidden = a.Members, false, nil
		w.changeLease()
		w.excuseLostByMembers()
		w.checkMembers()
	case core.Release:
		if a.Lease.Key == l.key {
			l.expiry = w.now
			w.expireLease()
		}
	}
	return core.Lease{}, nil
}

func (w *world) acquire(a core.Acquire) (core.Lease, error) {
	l := &w.lease
	switch {
	case a.Revision != l.revision+1 || l.leader != nil && *l.leader != a.Member:
		return core.Lease{}, core.ErrLeaseTaken
	case a.Replace:
		l.inSync, l.hidden = []core.Member{a.Member}, nil
		w.oracle.forced, w.oracle.replaced = w.oracle.formed, true
	case !slices.ContainsFunc(l.inSync, func(m core.Member) bool { return m.ID == a.Member.ID }):
		return core.Lease{}, core.ErrNotInSync
	}
	w.reach(movedLeader, !slices.ContainsFunc(l.inSync, func(m core.Member) bool { return m.Name == a.Member.Name }))
	w.noteWinner(w.bearers[a.Member])
	l.epoch, l.leader, l.key = max(l.epoch, a.Epoch)+1, &a.Member, int64(w.unique())
	w.extendLease()
	w.changeLease()
	return core.Lease{Epoch: l.epoch, Key: l.key}, nil
}

// announceRenewal tells the copies that the holder of the lease runs.
func (w *world) announceRenewal() {
	held := core.Held{Epoch: w.lease.epoch}
	for _, n := range w.nodes {
		if p := n.process; p != nil && p.state.Copied && !p.noLease {
			w.after(p.leaseDelay(), func() { p.run(func() { _ = p.step(held) }) })
		}
	}
}

func (w *world) extendLease() {
	w.lease.expiry = w.now + w.ttl
	w.after(w.ttl, w.expireLease)
}

// isMember reports whether a node is in the in-sync set with its current store.
func (w *world) isMember(n *node) bool {
	return slices.ContainsFunc(w.lease.realSet(), func(m core.Member) bool {
		isAlias := slices.ContainsFunc(n.state.Aliases, func(a core.Alias) bool { return a.Name == m.Name && a.Sure })
		return m.ID == n.state.ID && (m.Name == n.name || isAlias)
	})
}
