package raftlease

import (
	"context"
	"slices"

	"github.com/warmlog/warmlog/internal/node/voting"
)

// votingAccess keeps the name of the embedded field unexported.
type votingAccess = voting.Access

// inquiry implements [voting.View].
type inquiry struct{ l *Lease }

func newInquiry(l *Lease) votingAccess { return voting.NewAccess(inquiry{l}) }

func (q inquiry) Obstacle() error { return q.l.book.explain(nil, nil) }

// FindCluster asks under each name with a client of its own. No voter has to accept a second name for that, and no view
// has the cards of two clusters.
func (q inquiry) FindCluster(ctx context.Context) (name string, isFinal bool) {
	var own voterID
	if v := q.l.voter; v != nil {
		content := v.storage.get()
		if !content.Group.isZero() {
			return q.l.o.Cluster, true
		}
		own = content.ID
	}
	brokers := q.askAs(ctx, voting.BrokerCluster, own)
	if !brokers.group().isZero() {
		return voting.BrokerCluster, false
	}
	// A voter without a group proves less under the brokers' name, because each new arbiter begins with that name.
	switch {
	case len(q.askAs(ctx, voting.EmbeddedCluster, own)) > 0:
		return voting.EmbeddedCluster, false
	case len(brokers) > 0:
		return voting.BrokerCluster, false
	}
	return q.l.o.Cluster, false
}

// askAs returns the other voters that answer a client of a cluster. Once one has a group, it waits for no further one.
func (q inquiry) askAs(ctx context.Context, cluster string, own voterID) view {
	o := q.l.o
	o.Cluster = cluster
	var b book
	defer b.polls.Wait()
	ctx, cancel := q.l.within(ctx, pollTimeout)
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

func (q inquiry) Attach(node string) {
	if v := q.l.voter; v != nil {
		v.node.Store(&node)
	}
}

func (q inquiry) Addresses() []string { return q.l.o.Voters }

func (q inquiry) Voters() (all []voting.Voter) {
	seen := q.l.book.look()
	for _, v := range seen.voters() {
		one := voting.Voter{Address: v.Address, Votes: v.Votes, Leads: v.Leads, Answers: v.Answers}
		for _, s := range seen { // a silent voter keeps its last card
			if s.card != nil && string(s.card.ID) == v.ID {
				one.Node = &s.card.Node
			}
		}
		all = append(all, one)
	}
	return all
}

func (q inquiry) HaveOtherNodes(removed []string) bool {
	var own voterID
	if v := q.l.voter; v != nil {
		own = v.storage.get().ID
	}
	return q.l.book.look().hasNodeBeside(own, removed)
}

// hasNodeBeside reports whether a voter other than own has a node that was not removed.
func (v view) hasNodeBeside(own voterID, removed []string) bool {
	members := v.members()
	return slices.ContainsFunc(v, func(s sighting) bool {
		switch c := s.card; {
		case c == nil || c.ID == own:
			return false
		default:
			belongs := s.answers() || members.has(c.ID)
			return belongs && c.Node != "" && !slices.Contains(removed, c.Node)
		}
	})
}
