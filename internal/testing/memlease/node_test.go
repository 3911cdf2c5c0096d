package memlease_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

// node is a member with its client.
type node struct {
	replication.Lease
	t      *testing.T
	member replication.Member
	seen   replication.Cluster
}

func newNode(t *testing.T, name string, l replication.Lease) *node {
	return &node{Lease: l, t: t, member: replication.Member{ID: "store-" + name, Name: name, Address: name + ":1"}}
}

func want(t *testing.T, what string, err, expected error) {
	t.Helper()
	if !errors.Is(err, expected) {
		t.Fatalf("%s: error %v, want %v", what, err, expected)
	}
}

// look reads the state.
func (n *node) look() replication.Cluster {
	n.t.Helper()
	waitfor.Success(n.t, "the state of the cluster", func() (err error) {
		n.seen, err = n.Watch(n.t.Context(), 0)
		return err
	})
	return n.seen
}

// sees checks the state. leader may be nil.
func (n *node) sees(epoch int64, leader *node, inSync ...*node) {
	n.t.Helper()
	c := n.look()
	sameLeader := c.Leader == nil && leader == nil || c.Leader != nil && leader != nil && *c.Leader == leader.member
	if c.Revision == 0 || c.Epoch != epoch || !sameLeader || !slices.Equal(c.InSync, members(inSync...)) {
		n.t.Fatalf("%s sees %+v with the leader %+v", n.member.Name, c, c.Leader)
	}
}

func members(nodes ...*node) (all []replication.Member) {
	for _, n := range nodes {
		all = append(all, n.member)
	}
	return all
}

// acquire asks for a term after the state that the node has read last.
func (n *node) acquire(c replication.Candidate, expected error) replication.Term {
	n.t.Helper()
	c.Member, c.Revision = n.member, n.seen.Revision
	term, err := n.Acquire(n.t.Context(), c)
	want(n.t, "Acquire of "+n.member.Name, err, expected)
	return term
}

// lead makes the node the leader of a set with itself and others.
func (n *node) lead(others ...*node) replication.Term {
	n.t.Helper()
	n.look()
	term := n.acquire(replication.Candidate{Replace: true}, nil)
	want(n.t, "SetInSync", n.SetInSync(n.t.Context(), term, append(members(n), members(others...)...)), nil)
	return term
}

// hasLost checks that a term has ended.
func (n *node) hasLost(term replication.Term) {
	n.t.Helper()
	_, err := n.Renew(n.t.Context(), term)
	want(n.t, "Renew", err, replication.ErrLeaseLost)
	want(n.t, "SetInSync", n.SetInSync(n.t.Context(), term, members(n)), replication.ErrLeaseLost)
	want(n.t, "Release", n.Release(n.t.Context(), term), nil)
}

// renew extends a term that must not have ended.
func (n *node) renew(term replication.Term) replication.Term {
	n.t.Helper()
	renewed, err := n.Renew(n.t.Context(), term)
	want(n.t, "Renew", err, nil)
	return renewed
}

func (n *node) release(term replication.Term) {
	n.t.Helper()
	want(n.t, "Release", n.Release(n.t.Context(), term), nil)
}

// leadBriefly returns a term of shortTTL that was renewed once, after a third of its time. A busy machine can take
// longer than such a term for a request, so the node begins again if its term has run out.
func (n *node) leadBriefly() (term replication.Term) {
	n.t.Helper()
	waitfor.Success(n.t, "a short term", func() error {
		c := replication.Candidate{Member: n.member, Revision: n.look().Revision, Replace: true}
		first, err := n.Acquire(n.t.Context(), c)
		if err != nil {
			return err
		}
		time.Sleep(shortTTL / 3) // a service that ignores the renewal ends the term this much too early
		term, err = n.Renew(n.t.Context(), first)
		if left := time.Until(first.Until); errors.Is(err, replication.ErrLeaseLost) && left > 0 {
			n.t.Fatalf("the term is lost %v before its end", left)
		}
		return err
	})
	return term
}

// outwaits waits until the cluster has no leader, which must not happen before the end of a term.
func (n *node) outwaits(term replication.Term) {
	n.t.Helper()
	waitfor.Call(n.t, "the end of the term", func(ctx context.Context) (err error) {
		for c := n.look(); c.Leader != nil && err == nil; {
			c, err = n.Watch(ctx, c.Revision)
		}
		return err
	})
	if early := time.Until(term.Until); early > 0 {
		n.t.Errorf("the term ends %v early", early)
	}
}
