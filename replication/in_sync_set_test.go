package replication_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/memlease"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/replication"
)

// A member can be elected at any time, so a slow slave joins only once it has all acknowledged messages.
func TestSlaveJoinsWithAllAcknowledgedMessages(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newElected(t)
		leader := c.start(1, replication.Options{Init: true})
		c.append(2000)
		slave := c.start(2, replication.Options{Rate: 256 << 10})
		c.inSync(2)
		if has, want := parts.Of(slave.store).Ends().Written, parts.Of(leader.store).Ends().Written; has < want {
			t.Errorf("a member has the log up to %d, and it is acknowledged up to %d", has, want)
		}
	})
}

// The last slave leaves the set while an append waits for it. The message is not acknowledged.
func TestWaitingAppendNeedsMinimumOfSet(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newElected(t)
		leader := c.start(1, replication.Options{Init: true, Acks: 1})
		c.start(2, replication.Options{Acks: 1})
		c.append(1)
		c.stop(2)
		if _, err := leader.store.Append(t.Context(), storetest.Message("orders", 0, 1, 100)); err == nil {
			t.Error("a message is acknowledged that no slave has")
		}
		c.start(2, replication.Options{Acks: 1})
		c.append(1)
	})
}

// A node whose machine was restarted waits for the rest of the set, and a new node is no member. Both can be promoted.
func TestUncleanElection(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newElected(t)
		c.start(1, replication.Options{Init: true})
		rebooted := c.start(2, replication.Options{})
		c.inSync(2)
		c.append(1)
		err := rebooted.node.Promote(t.Context(), true)
		if c.leader() == 1 && !errors.Is(err, replication.ErrLeaseTaken) {
			t.Fatalf("a promotion beside a leader: %v", err)
		}
		c.stop(2)
		c.stop(1)
		reboot(t, rebooted.dir)
		for _, id := range []int{2, 3} {
			node := c.start(id, replication.Options{}).node
			if err := node.Promote(t.Context(), false); !errors.Is(err, replication.ErrIncomplete) {
				t.Fatalf("a promotion without force: %v", err)
			}
			must(t, node.Promote(t.Context(), true))
			if node.Status().Loss == "" {
				t.Error("no loss is reported")
			}
			c.append(1)
			c.stop(id)
		}
	})
}

// A slave may have promised not to take over just before its restart. That is void if its leader does not run.
func TestRestartedSlaveDoesNotWaitForALeaderThatHasEnded(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newElected(t)
		c.start(1, replication.Options{Init: true})
		c.start(2, replication.Options{})
		c.inSync(2)
		c.append(1)
		c.stop(2)
		c.stop(1)
		began := time.Now()
		slave := c.start(2, replication.Options{})
		must(t, slave.node.Promote(t.Context(), true))          // it may have left the set
		if waited := time.Since(began); waited >= time.Second { // DeadAfter
			t.Errorf("the slave leads after %v", waited)
		}
	})
}

// The master of a static pair becomes the first leader without Init, although its slave starts first.
func TestStaticMasterIsFirstLeader(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newElected(t)
		master := start(t, filepath.Join(c.dir, "node1"), masterOptions(replication.Options{}))
		master.fill(0, 10)
		slave := start(t, filepath.Join(c.dir, "node2"), slaveOf(master, "slave"))
		caughtUp(t, slave, master)
		slave.stop()
		master.stop()
		c.start(2, replication.Options{})
		master = c.start(1, replication.Options{})
		if id := c.leader(); id != 1 || master.node.Epoch() < 2 {
			t.Errorf("node %d leads, in epoch %d", id, master.node.Epoch())
		}
		c.inSync(2)
	})
}

// observed is a lease that counts how often a node reads the state, and can lose the answers to changes of the set.
type observed struct {
	replication.Lease
	watches atomic.Int64
	lost    atomic.Int64 // size of the last set whose answer was lost
	lose    atomic.Bool
}

func (l *observed) Watch(ctx context.Context, after int64) (replication.Cluster, error) {
	c, err := l.Lease.Watch(ctx, after)
	if err == nil {
		l.watches.Add(1)
	}
	return c, err
}

func (l *observed) SetInSync(ctx context.Context, t replication.Term, nodes []replication.Member) error {
	err := l.Lease.SetInSync(ctx, t, nodes)
	if err == nil && l.lose.Load() {
		l.lost.Store(int64(len(nodes)))
		return errors.New("the answer is lost")
	}
	return err
}

func (c *elected) startObserved(id int, o replication.Options) (*end, *observed) {
	l := &observed{}
	c.wrap = func(inner replication.Lease) replication.Lease { l.Lease = inner; return l }
	defer func() { c.wrap = nil }()
	return c.start(id, o), l
}

// startUnelected starts a node, and checks that it does not lead in two rounds of the election.
func (c *elected) startUnelected(id int, o replication.Options) *end {
	c.t.Helper()
	e, l := c.startObserved(id, o)
	decided := func(s replication.Status) bool { return s.Role == "master" || l.watches.Load() > 2 }
	if until(c.t, e, decided).Role == "master" {
		c.t.Fatalf("node %d leads", id)
	}
	return e
}

// Init was left in the configuration, and etcd has lost its data. The node may be stale, so an operator has to decide.
func TestLeftoverInitDoesNotElect(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newElected(t)
		c.start(1, replication.Options{Init: true})
		c.append(1)
		c.stop(1)
		c.etcd.Restore(memlease.Data{})
		must(t, c.startUnelected(1, replication.Options{Init: true}).node.Promote(t.Context(), true))
		c.append(1)
	})
}

// Until the lease has confirmed a change of the set, both the old and the new set may be in force.
func TestAcknowledgementNeedsOldAndNewSet(t *testing.T) {
	t.Parallel()
	for name, joining := range map[string]bool{"new set": true, "old set": false} {
		t.Run(name, inBubble(func(t *testing.T) {
			c := newElected(t)
			leader, l := c.startObserved(1, replication.Options{Init: true, AckTimeout: 100 * time.Millisecond})
			c.append(1)
			l.lose.Store(joining)
			c.start(2, replication.Options{})
			c.inSync(2)
			epoch := leader.node.Epoch()
			l.lose.Store(true)
			c.stop(2)
			until(t, leader, func(s replication.Status) bool { return l.lost.Load() == 1 || s.Epoch != epoch })
			_, err := leader.store.Append(t.Context(), storetest.Message("orders", 0, 1, 100))
			if err == nil && leader.node.Epoch() == epoch {
				t.Error("a message is acknowledged without a possible member")
			}
			l.lose.Store(false)
			c.append(1)
		}))
	}
}

// bystander is the lease of a node that never becomes the leader.
type bystander struct{ replication.Lease }

func (bystander) Acquire(context.Context, replication.Candidate) (replication.Term, error) {
	return replication.Term{}, replication.ErrLeaseTaken
}

func (c *elected) startBystander(id int, o replication.Options) {
	c.wrap = func(l replication.Lease) replication.Lease { return bystander{l} }
	c.start(id, o)
	c.wrap = nil
}

// Two of three members have lost acknowledged messages. The next leader copies them from the third one. If its machine
// was restarted, it waits for that member.
func TestMemberComparesWithWholeSet(t *testing.T) {
	t.Parallel()
	for name, rebooted := range map[string]bool{"power cut": true, "restored snapshot": false} {
		t.Run(name, inBubble(func(t *testing.T) {
			c := newElected(t)
			first := c.start(1, replication.Options{Init: true})
			c.append(1)
			c.stop(1)
			snapshot := t.TempDir()
			must(t, os.CopyFS(snapshot, os.DirFS(first.dir)))
			first = c.start(1, replication.Options{})
			c.startBystander(2, replication.Options{})
			c.startBystander(3, replication.Options{})
			c.append(10)
			c.inSync(3)
			want, second := first.node.Status().Written, c.nodes[2]
			for id := range 3 {
				c.stop(id + 1)
			}
			must(t, errors.Join(os.RemoveAll(second.dir), os.RemoveAll(first.dir)))
			must(t, os.CopyFS(first.dir, os.DirFS(snapshot)))
			c.startBystander(2, replication.Options{})
			if rebooted {
				reboot(t, first.dir)
				c.startUnelected(1, replication.Options{})
				c.startBystander(3, replication.Options{})
			} else {
				// The node leads without a member that is silent for so long.
				o := replication.Options{DeadAfter: 5 * time.Second}
				c.startBystander(3, o)
				c.start(1, o)
			}
			if has := c.nodes[c.leader()].node.Status().Written; has != want {
				t.Errorf("the leader has the log up to %d, and it was acknowledged up to %d", has, want)
			}
		}))
	}
}

// A closed node has released the lease, so its store must not acknowledge messages on its own.
func TestClosedLeaderAcknowledgesNothing(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newElected(t)
		leader := c.start(1, replication.Options{Init: true})
		c.append(1)
		must(t, leader.node.Close())
		if _, err := leader.store.Append(t.Context(), storetest.Message("orders", 0, 1, 100)); err == nil {
			t.Error("a message is acknowledged without the lease")
		}
		refusesAppends(t, leader.store, warmlog.ErrRole, replication.ErrClosed)
		storetest.Whole(t, leader.store, "orders", 0, c.acks)
	})
}

// A member that waits for the end of its promise follows a new leader at once. That happens when etcd returns after an
// outage and revokes the lease: acknowledgements wait for the member.
func TestCandidateFollowsDuringItsPromise(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newElected(t)
		c.start(1, replication.Options{Init: true})
		c.startBystander(2, replication.Options{})
		c.inSync(2)
		c.stop(1)
		c.stop(2)
		slave, l := c.startObserved(2, replication.Options{DeadAfter: time.Hour})
		until(t, slave, func(replication.Status) bool { return l.watches.Load() > 0 })
		c.start(1, replication.Options{})
		until(t, slave, func(s replication.Status) bool { return s.State == "follows" })
	})
}
