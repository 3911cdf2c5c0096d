package replication_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/memlease"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

// elected is a cluster whose leader is elected with a lease in memory.
type elected struct {
	t         *testing.T
	etcd      *memlease.Server
	lease     replication.Lease // of the test
	dir       string
	addresses map[int]string
	nodes     map[int]*end
	store     warmlog.Options
	acks      int64
	wrap      func(replication.Lease) replication.Lease // changes the lease of nodes that start
	ttl       time.Duration                             // of their lease
}

// shortTTL is for tests that wait for a renewal or the end of a lease.
const shortTTL = 2 * time.Second

func newElected(t *testing.T) *elected {
	c := &elected{t: t, etcd: memlease.NewServer(), dir: t.TempDir(), nodes: map[int]*end{}, store: storeOptions}
	c.addresses, c.ttl = map[int]string{1: ownAddress(), 2: ownAddress(), 3: ownAddress()}, time.Minute
	c.lease = c.openLease()
	return c
}

func (c *elected) openLease() replication.Lease { return c.etcd.Client(c.ttl) }

func (c *elected) start(id int, o replication.Options) *end {
	o.Cluster, o.Name, o.Listen = "test", fmt.Sprint("node", id), c.addresses[id]
	o.Lease, o.DeadAfter = c.openLease(), cmp.Or(o.DeadAfter, time.Second)
	if c.wrap != nil {
		o.Lease = c.wrap(o.Lease)
	}
	dir := filepath.Join(c.dir, o.Name)
	c.nodes[id] = startOn(c.t, dir, openWith(c.t, dir, c.store), o)
	return c.nodes[id]
}

func (c *elected) stop(id int) {
	c.nodes[id].stop()
	delete(c.nodes, id)
}

// leader waits for a leader among the running nodes that accepts messages.
func (c *elected) leader() (id int) {
	c.t.Helper()
	waitfor.State(c.t, "a leader", func() (all []status, found bool) {
		for candidate, e := range c.nodes {
			s := e.node.Status()
			if s.Role == "master" && s.State == "accepts messages" {
				id = candidate
				return nil, true
			}
			all = append(all, status(s))
		}
		return all, false
	})
	return id
}

// append appends messages until n more are acknowledged, by any leader.
func (c *elected) append(n int) {
	c.t.Helper()
	for range n {
		waitfor.Success(c.t, "an acknowledgement", func() error {
			m := storetest.Message("orders", 0, c.acks, 100)
			at, err := c.nodes[c.leader()].store.Append(context.Background(), m)
			// After ErrNotHeld the message is in the log, and the next acknowledgement covers it.
			if errors.Is(err, replication.ErrNotHeld) {
				c.acks = at.QueueOffset + 1
			}
			return err
		})
		c.acks++
	}
}

// inSync waits until the in-sync set has a size.
func (c *elected) inSync(n int) {
	c.t.Helper()
	waitfor.Call(c.t, fmt.Sprintf("%d nodes in sync", n), func(ctx context.Context) error {
		for s := (replication.Cluster{}); len(s.InSync) != n; {
			next, err := c.lease.Watch(ctx, s.Revision)
			if err != nil {
				return fmt.Errorf("%v are in sync: %w", s.InSync, err)
			}
			s = next
		}
		return nil
	})
}

// Without etcd the leader continues as long as all others promise not to take over. A leader without others stops
// before its lease ends.
func TestLeaderWithoutEtcd(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newElected(t)
		c.ttl = shortTTL
		const promise = 15 * time.Second
		c.start(1, replication.Options{Init: true, DeadAfter: promise})
		c.start(2, replication.Options{DeadAfter: promise})
		c.inSync(2)
		c.append(1)
		c.etcd.Stop()
		for began := time.Now(); time.Since(began) < 2*shortTTL; time.Sleep(10 * time.Millisecond) {
			c.append(1)
		}
		c.stop(2)
		waitfor.Success(t, "the end of the term", func() error {
			_, err := c.nodes[1].store.Append(context.Background(), storetest.Message("orders", 0, 0, 10))
			if err == nil {
				t.Fatal("a message is acknowledged without the in-sync set")
			}
			lost := errors.Is(err, replication.ErrLeaseLost) || errors.Is(err, replication.ErrStarting)
			if lost || !c.nodes[1].node.IsMaster() {
				return nil
			}
			return err
		})
		c.etcd.Restart()
		c.start(2, replication.Options{DeadAfter: promise})
		c.append(1)
	})
}

// After their machines were restarted, nodes compare their logs with the leader's. Then each can become the leader
// again.
func TestRestartedMachinesCanLead(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newElected(t)
		for id := range 3 {
			c.start(id+1, replication.Options{Init: id == 0})
		}
		c.inSync(3)
		c.append(10)
		for _, id := range []int{2, 3} {
			c.nodes[id].stop()
			reboot(t, c.nodes[id].dir)
			c.start(id, replication.Options{})
			until(t, c.nodes[id], func(s replication.Status) bool { return s.Master.Connected && s.State == "follows" })
		}
		c.inSync(3)
		c.stop(1)
		c.append(10)
	})
}

// A leader whose disk is full hands over to a node that can accept messages.
func TestLeaderWithFullDiskHandsOver(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newElected(t)
		full := storeOptions
		full.Retention.RefuseAbove = 1 // percent of the disk, which is always fuller
		c.store, c.ttl = full, shortTTL
		c.start(1, replication.Options{Init: true})
		c.inSync(1)
		c.store = storeOptions
		c.start(2, replication.Options{})
		c.append(10)
		if id := c.leader(); id != 2 {
			t.Errorf("node %d leads", id)
		}
	})
}

// The files of the leader were copied to make a new slave. It joins the in-sync set with an identity of its own.
func TestCopiedStoreJoinsInSyncSet(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newElected(t)
		c.start(1, replication.Options{Init: true})
		c.append(10)
		c.nodes[1].stop()
		must(t, os.CopyFS(filepath.Join(c.dir, "node2"), os.DirFS(filepath.Join(c.dir, "node1"))))
		c.start(1, replication.Options{})
		c.leader()
		c.start(2, replication.Options{})
		c.inSync(2)
		c.append(10)
	})
}

// A node without Init never becomes the first leader of a new cluster.
func TestFirstLeaderIsConfigured(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newElected(t)
		c.startUnelected(2, replication.Options{})
		if s, err := c.lease.Watch(t.Context(), 0); err != nil || s.Leader != nil || s.Epoch != 0 {
			t.Errorf("%+v, %v", s, err)
		}
		c.start(1, replication.Options{Init: true})
		if id := c.leader(); id != 1 {
			t.Errorf("node %d leads", id)
		}
	})
}

// A leader whose disk hangs loses its lease, although it reaches etcd and its slave.
func TestLeaderWithHangingDiskHandsOver(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newElected(t)
		c.ttl = shortTTL
		leader := c.start(1, replication.Options{Init: true})
		slave := c.start(2, replication.Options{})
		c.inSync(2)
		defer leader.node.BlockStateWrites()()
		awaitReady(t, slave)
	})
}

// late is a lease whose terms are nearly over when the node gets them.
type late struct{ replication.Lease }

func (l late) Acquire(ctx context.Context, c replication.Candidate) (replication.Term, error) {
	t, err := l.Lease.Acquire(ctx, c)
	t.Until = time.Now()
	return t, err
}

func TestLeaderRenewsAfterSlowElection(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newElected(t)
		c.wrap = func(l replication.Lease) replication.Lease { return late{l} }
		c.start(1, replication.Options{Init: true})
		c.append(1)
	})
}
