package memlease_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog/internal/testing/memlease"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

// service is an implementation of the lease, for one cluster.
type service struct {
	open          func(ttl time.Duration) replication.Lease
	stop, restart func()
	wipe          func() // of a stopped service
}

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

// contract lists what replication relies on. a, b and c are nodes whose terms outlast the test.
var contract = map[string]func(t *testing.T, s service, a, b, c *node){
	"only members lead": func(t *testing.T, _ service, a, b, c *node) {
		a.sees(0, nil)
		a.acquire(replication.Candidate{}, replication.ErrNotInSync)
		want(t, "Release", a.Release(t.Context(), a.lead(b)), nil)
		c.sees(1, nil, a, b)
		c.acquire(replication.Candidate{}, replication.ErrNotInSync)
		b.look()
		term := b.acquire(replication.Candidate{Epoch: 7}, nil)
		c.sees(8, b, a, b)
		want(t, "Release", b.Release(t.Context(), term), nil)
		c.look()
		c.acquire(replication.Candidate{Replace: true}, nil)
		a.sees(9, c, c)
	},
	"one leader at a time": func(t *testing.T, _ service, a, b, _ *node) {
		b.look()
		term := a.lead(b)
		b.acquire(replication.Candidate{Replace: true}, replication.ErrLeaseTaken) // it has seen an old state
		b.look()
		b.acquire(replication.Candidate{Replace: true}, replication.ErrLeaseTaken)
		want(t, "Release", a.Release(t.Context(), term), nil)
		a.hasLost(term)
	},
	"a leader begins a new term": func(_ *testing.T, _ service, a, b, _ *node) {
		old := a.lead(b)
		a.look()
		a.acquire(replication.Candidate{}, nil)
		a.hasLost(old)
		b.sees(2, a, a, b)
	},
	"an invalid set is refused": func(t *testing.T, _ service, a, _, _ *node) {
		term := a.lead()
		for _, set := range [][]replication.Member{nil, members(a, a), {{Name: "no id"}}} {
			if a.SetInSync(t.Context(), term, set) == nil {
				t.Errorf("%v is accepted", set)
			}
		}
		a.sees(1, a, a)
	},
	"Watch waits for a write": func(t *testing.T, _ service, a, b, _ *node) {
		term := a.lead()
		before := b.look().Revision
		renewed, err := a.Renew(t.Context(), term)
		if err != nil || renewed.Until.Before(term.Until) || renewed.Epoch != term.Epoch {
			t.Fatalf("%+v is renewed as %+v: %v", term, renewed, err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		if c, err := b.Watch(ctx, before); err == nil {
			t.Fatalf("Watch returns %+v without a change", c)
		}
		want(t, "SetInSync", a.SetInSync(t.Context(), term, members(a)), nil)
		if c, err := b.Watch(t.Context(), before); err != nil || c.Revision == before {
			t.Fatalf("Watch after an equal set was written: %+v, %v", c, err)
		}
	},
	"a term expires": func(t *testing.T, s service, _, b, _ *node) {
		a := newNode(t, "a", s.open(2*time.Second))
		var term replication.Term
		waitfor.Success(t, "a short term", func() (err error) { // it can expire during Acquire on a busy machine
			c := replication.Candidate{Member: a.member, Revision: a.look().Revision, Replace: true}
			term, err = a.Acquire(t.Context(), c)
			return err
		})
		waitfor.Call(t, "the end of the term", func(ctx context.Context) (err error) {
			for c := b.look(); c.Leader != nil && err == nil; {
				c, err = b.Watch(ctx, c.Revision)
			}
			return err
		})
		if early := time.Until(term.Until); early > 0 {
			t.Errorf("the term ends %v early", early)
		}
		a.hasLost(term)
		b.sees(term.Epoch, nil, a)
	},
	"a term outlasts a restart, but not an empty disk": func(t *testing.T, s service, a, b, _ *node) {
		term := a.lead(b)
		s.stop()
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		if same, err := a.Renew(ctx, term); err == nil || errors.Is(err, replication.ErrLeaseLost) || same != term {
			t.Fatalf("Renew without the service: %+v, %v", same, err)
		}
		s.restart()
		b.sees(1, a, a, b)
		_, err := a.Renew(t.Context(), term)
		want(t, "Renew", err, nil)
		s.stop()
		s.wipe()
		s.restart()
		b.sees(0, nil)
		a.hasLost(term)
	},
}

func (s service) check(t *testing.T, rule func(t *testing.T, s service, a, b, c *node)) {
	open := func(name string) *node { return newNode(t, name, s.open(time.Hour)) }
	rule(t, s, open("a"), open("b"), open("c"))
}

func TestMemoryKeepsContract(t *testing.T) {
	for name, rule := range contract {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := memlease.NewServer()
				service{
					open: func(ttl time.Duration) replication.Lease { return s.Client(ttl) },
					stop: s.Stop, restart: s.Restart, wipe: func() { s.Restore(memlease.Data{}) },
				}.check(t, rule)
			})
		})
	}
}
