package replication_test

import (
	"errors"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/memlease"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

// A leader that cannot renew its lease continues on the promises of its followers. The leader counts a promise from
// the time at which it sent a frame, and the follower from the time at which that frame arrived. So the leader stops
// before the follower can lead.

// promiseCase is a pair with a lease, and the duration of its promises.
type promiseCase struct {
	ttl, followersDeadAfter, promise time.Duration
}

var promiseCases = map[string]promiseCase{
	"defaults":                   {defaultTTL, defaultDeadAfter, defaultDeadAfter},
	"follower with short limits": {defaultTTL, time.Second, time.Second},
	"short lease":                {2 * time.Second, defaultDeadAfter, 1900 * time.Millisecond},
}

// delay is that of both paths. It separates the departure of a frame from its arrival.
func (c promiseCase) delay() time.Duration { return c.promise / 10 }

func (c promiseCase) start(t *testing.T) (g *group, leader, follower *machine) {
	g = newGroup(t, groupOptions{size: 2, ttl: c.ttl})
	leader, follower = g.members[0], g.members[1]
	follower.options.DeadAfter = c.followersDeadAfter
	g.startAll()
	leader.setPaths(memnet.Fault{Delay: c.delay()}, follower)
	return g, leader, follower
}

// wantAcceptsFor fails the test if the member refuses messages at any time within a period.
func (m *machine) wantAcceptsFor(period time.Duration) {
	m.g.t.Helper()
	for began := time.Now(); time.Since(began) < period; time.Sleep(period / 200) {
		if s := m.node.Status(); !s.Accepts {
			m.g.t.Fatalf("%s refuses messages after %v: %s", m.name, time.Since(began), s.State)
		}
	}
}

func TestLeaderWithoutLeaseStopsBeforeThePromiseEnds(t *testing.T) {
	t.Parallel()
	for name, c := range promiseCases {
		t.Run(name, inBubble(func(t *testing.T) {
			g, leader, follower := c.start(t)
			g.leases.Stop()
			leader.wantAcceptsFor(c.ttl + c.promise) // heartbeats renew the promise
			stop := g.produce(c.promise/20, 10)
			leader.wantAcceptsFor(2 * c.promise) // and so do records
			stop()

			// The heartbeats of the follower still arrive, but they repeat an old promise.
			leader.setPath(follower, memnet.Fault{Cut: memnet.Silent})
			sent := follower.node.Status().Master.Heard.Add(-c.delay())
			leader.wantAcceptsFor(time.Until(sent.Add(c.promise * 90 / 100)))
			time.Sleep(time.Until(sent.Add(c.promise * 96 / 100))) // clocks can differ in speed
			refusesAppends(t, leader.store, replication.ErrLeaseLost)
		}))
	}
}

// The leader may not have noticed the end of the connection.
func TestFollowerLeadsOnlyWhenItsPromiseEnds(t *testing.T) {
	t.Parallel()
	for name, c := range promiseCases {
		t.Run(name, inBubble(func(t *testing.T) {
			g, leader, follower := c.start(t)
			leader.setLeaseFault(memlease.Fault{Unreachable: true})
			g.await("the end of the lease", func() bool { return g.leases.Cluster().Leader == nil })
			must(t, leader.send(10))
			leader.setPaths(memnet.Fault{Cut: memnet.Reset}, follower)
			leader.setPaths(memnet.Fault{Cut: memnet.Silent}, follower) // a refused connection would end the promise
			arrived := follower.node.Status().Master.Heard

			waitfor.Call(t, "a new leader", follower.node.Ready)
			if waited := time.Since(arrived); waited < c.promise*99/100 || waited > c.promise+time.Second {
				t.Errorf("the follower leads %v after a promise of %v", waited, c.promise)
			}
			if err := leader.send(10); !errors.Is(err, replication.ErrLeaseLost) && leader.node.IsMaster() {
				t.Errorf("the former leader: %v", err)
			}
			follower.wantConfirmed()
		}))
	}
}
