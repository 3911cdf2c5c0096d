package replication_test

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/etcdtest"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/replication/etcdlease"
)

// steady is a lease that a busy machine does not disturb. A healthy node that is late stays in the in-sync set, so that
// it can take over when the test stops the leader.
type steady struct {
	replication.Lease
	view    replication.Lease // Watch of the node's own lease would change its revision
	stopped *atomic.Value     // the name of the node that is not healthy
}

func (l steady) SetInSync(ctx context.Context, t replication.Term, nodes []replication.Member) error {
	now, err := l.view.Watch(ctx, 0)
	if err != nil {
		return err
	}
	for _, old := range now.InSync {
		stays := slices.ContainsFunc(nodes, func(m replication.Member) bool { return m.Name == old.Name })
		if !stays && l.stopped.Load() != old.Name {
			return fmt.Errorf("%s is only late", old.Name)
		}
	}
	return l.Lease.SetInSync(context.WithoutCancel(ctx), t, nodes)
}

func (l steady) Release(ctx context.Context, t replication.Term) error {
	return l.Lease.Release(context.WithoutCancel(ctx), t)
}

// A new leader has all acknowledged messages. The old one follows it. This test has real sockets and a
// real etcd; the other tests of elections run in bubbles.
func TestElectedLeaderHasAcknowledgedMessages(t *testing.T) {
	t.Parallel()
	c, etcd := newElected(t), etcdtest.Start(t)
	c.openLease = func() replication.Lease {
		o := etcdlease.Options{Endpoints: []string{etcd.Address}, Cluster: "test", TTL: c.ttl}
		lease, err := etcdlease.Open(o)
		must(t, err)
		t.Cleanup(func() { _ = lease.Close() })
		return lease
	}
	c.lease = c.openLease()
	var stopped atomic.Value
	c.wrap = func(l replication.Lease) replication.Lease { return steady{l, c.lease, &stopped} }
	for id := range 3 {
		c.start(id+1, replication.Options{Init: id == 0})
	}
	c.inSync(3)
	if id := c.leader(); id != 1 {
		t.Errorf("node %d leads instead of the one with Init", id)
	}
	for range 3 {
		c.append(50)
		old := c.leader()
		stopped.Store(fmt.Sprint("node", old))
		c.stop(old)
		c.append(50)
		stopped.Store("")
		c.start(old, replication.Options{})
		c.inSync(3)
	}
	leader := c.nodes[c.leader()]
	end := leader.store.Replica().Ends().Written
	for _, e := range c.nodes {
		caughtUp(t, e, leader)
	}
	for _, e := range c.nodes {
		must(t, e.store.Dispatch(context.Background()))
		for off := range c.acks {
			pull(t, e.store, "orders", 0, off)
		}
		e.stop()
		sameLogs(t, e.dir, leader.dir, 0, end)
	}
}
