package raftlease

import (
	"context"
	"slices"

	"github.com/warmlog/warmlog/internal/node/clustername"
	"github.com/warmlog/warmlog/replication"
)

// Obstacle implements [replication.VotingLease].
func (l *Lease) Obstacle() error { return l.book.explain(nil, nil) }

// FindCluster is for a tool that was given no name of a cluster. It returns which of the default names of brokers and
// of programs the other voters have, or Options.Cluster if none of them answers. The result is final once the voter of
// the lease belongs to a group. It asks under each name with a client of its own.
func (l *Lease) FindCluster(ctx context.Context) (name string, isFinal bool) {
	var own voterID
	if v := l.voter; v != nil {
		content := v.storage.get()
		if !content.Group.isZero() {
			return l.o.Cluster, true
		}
		own = content.ID
	}
	brokers := l.askAs(ctx, clustername.Broker, own)
	if !brokers.group().isZero() {
		return clustername.Broker, false
	}
	// A voter without a group proves less under the brokers' name, because each new arbiter begins with that name.
	switch {
	case len(l.askAs(ctx, clustername.Embedded, own)) > 0:
		return clustername.Embedded, false
	case len(brokers) > 0:
		return clustername.Broker, false
	}
	return l.o.Cluster, false
}

// askAs returns the other voters that answer a client of a cluster. Once one has a group, it waits for no further one.
func (l *Lease) askAs(ctx context.Context, cluster string, own voterID) view {
	o := l.o
	o.Cluster = cluster
	var b book
	defer b.polls.Wait()
	ctx, cancel := l.within(ctx, pollTimeout)
	defer cancel()
	b.start(ctx, &o, func() *card { return nil })
	var others view
	_, _ = b.await(ctx, func(v view) bool { // after the timeout, the voters that have answered decide
		if ctx.Err() == nil { // afterwards the book drops its addresses
			others = slices.DeleteFunc(v.running(), func(s sighting) bool { return s.card.ID == own })
		}
		return v.isComplete() || !others.group().isZero()
	})
	return others
}

// Attach implements [replication.VotingLease].
func (l *Lease) Attach(node string) (addresses []string) {
	if v := l.voter; v != nil {
		v.node.Store(&node)
	}
	return slices.Clone(l.o.Voters)
}

// Advertise tells the other voters where the node of this process is. Only that node calls it.
func (l *Lease) Advertise(address string) {
	if v := l.voter; v != nil {
		v.nodeAddress.Store(&address)
	}
}

// KnownVoters implements [replication.VotingLease].
func (l *Lease) KnownVoters() (all []replication.Voter) {
	seen := l.book.look()
	for _, v := range seen.voters() {
		one := replication.Voter{ID: v.ID, Address: v.Address, Votes: v.Votes, Leads: v.Leads, Answers: v.Answers}
		for _, s := range seen { // a silent voter keeps its last card
			if s.card != nil && string(s.card.ID) == v.ID {
				one.Node, one.NodeAddress, one.Arbiter = s.card.Node, s.card.NodeAddress, s.card.Node == ""
			}
		}
		all = append(all, one)
	}
	return all
}
