package etcdlease_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/etcdtest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/replication/etcdlease"
)

// awaitFault watches, as a node does, until the lease has a fault or has none.
func (n *node) awaitFault(wanted bool) {
	n.t.Helper()
	waitfor.True(n.t, "a change of the fault", func() bool {
		ctx, cancel := context.WithTimeout(n.t.Context(), 200*time.Millisecond)
		defer cancel()
		_, _ = n.Watch(ctx, n.seen.Revision) // nothing changes
		return (n.Fault() != nil) == wanted
	})
}

func TestAnswersOfAnotherClusterAreIgnored(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	right, stray := etcdtest.Start(t), etcdtest.Start(t)
	o := etcdlease.Options{Endpoints: []string{stray.Address, right.Address}, TTL: time.Hour}
	stray.Stop()
	a := newNodeWith(t, "a", o)
	term := a.lead()
	a.look()
	stray.Restart()
	a.awaitFault(true)
	if err := a.Fault(); !strings.Contains(err.Error(), stray.Address) {
		t.Errorf("the fault is %v", err)
	}

	right.Pause()
	b := newNodeWith(t, "b", o) // the stray member answers first
	first := replication.Candidate{Member: a.Member, Revision: a.seen.Revision, Replace: true}
	for name, request := range map[string]func(context.Context) error{
		"Watch":       func(ctx context.Context) error { _, err := a.Watch(ctx, 0); return err },
		"first Watch": func(ctx context.Context) error { _, err := b.Watch(ctx, 0); return err },
		"Renew":       func(ctx context.Context) error { _, err := a.Renew(ctx, term); return err },
		"Acquire":     func(ctx context.Context) error { _, err := a.Acquire(ctx, first); return err },
		"SetInSync":   func(ctx context.Context) error { return a.SetInSync(ctx, term, a.seen.InSync) },
		"Release":     func(ctx context.Context) error { return a.Release(ctx, replication.Term{Key: 1}) },
	} {
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		if err := request(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%s without the right cluster: %v", name, err)
		}
		cancel()
	}
	right.Resume()
	_, err := a.Renew(t.Context(), term)
	must(t, err)
	if c := b.look(); c.Leader == nil {
		t.Errorf("the state is %+v", c)
	}

	stray.Stop()
	a.awaitFault(false)
}

// The node has started while only the stray member ran.
func TestClusterWithTheKeysReplacesAnEmptyOne(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	right, stray := etcdtest.Start(t), etcdtest.Start(t)
	newNode(t, "a", right.Address).lead()
	right.Stop()
	b := newNodeWith(t, "b", etcdlease.Options{Endpoints: []string{right.Address, stray.Address}})
	b.await(noLeader)
	right.Restart()
	b.await(func(c replication.Cluster) bool { return c.Leader != nil })
}

func TestLeaseContinuesWithAReplacedCluster(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	old, next := etcdtest.Start(t), etcdtest.Start(t)
	paths := []*network{newNetwork(t, old.Address, nil), newNetwork(t, old.Address, nil)}
	a := newNodeWith(t, "a", etcdlease.Options{Endpoints: []string{paths[0].address, paths[1].address}})
	term := a.lead()
	for _, path := range paths {
		path.redirect(next.Address)
	}
	_, err := a.Renew(t.Context(), term)
	want(t, "renewal", err, replication.ErrLeaseLost)
	a.lead()
	must(t, a.Fault())
}
