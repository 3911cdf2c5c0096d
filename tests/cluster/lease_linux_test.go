package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/long"
)

// setup is a kind of cluster that elects its leader, with default timeouts.
type setup struct {
	name  string
	size  int // number of brokers
	flags func(c *cluster, id int) []string
	ttl   time.Duration // the default of its lease
}

var (
	threeWithEtcd   = setup{"etcd", 3, withEtcd, 2 * time.Second}
	threeVoters     = setup{"voters", 3, withVoter, 1500 * time.Millisecond}
	pairWithArbiter = setup{"arbiter", 2, withVoter, 1500 * time.Millisecond}

	voterSetups = []setup{threeVoters, pairWithArbiter}
	allSetups   = []setup{threeWithEtcd, threeVoters, pairWithArbiter}
)

// leaseFlags returns the flags that all leases have in common. A pair has no --in-sync, with which it could not
// continue after the loss of a broker.
func (c *cluster) leaseFlags(id int) []string {
	flags := []string{"--broker-id", fmt.Sprint(id + 1), "--lease", c.lease}
	if len(c.nodes) > 2 {
		flags = append(flags, "--in-sync", "1")
	}
	if id == 0 {
		flags = append(flags, "--init")
	}
	return flags
}

// startNodes starts a cluster without its clients.
func (s setup) startNodes(t testing.TB) *cluster {
	t.Helper()
	c := newCluster(t, s.size, s.flags)
	c.startNodes()
	c.settle()
	return c
}

// start starts a cluster with its clients.
func (s setup) start(t *testing.T) *cluster {
	t.Helper()
	c := s.startNodes(t)
	c.startClients()
	c.accepts(100)
	return c
}

// each runs a test for several setups at the same time.
func each(t *testing.T, setups []setup, test func(t *testing.T, s setup)) {
	t.Parallel()
	for _, s := range setups {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			test(t, s)
		})
	}
}

// fullOnly leaves one setup of a test to ./check --full, because it adds little to the others.
func (s setup) fullOnly(t *testing.T, rare setup) {
	t.Helper()
	if s.name == rare.name {
		long.Full(t)
	}
}

// survives checks that messages are acknowledged during disruptions.
func (c *cluster) survives(all ...disruption) {
	c.t.Helper()
	for _, d := range all {
		c.begin(d)
	}
	c.accepts(200)
	for _, d := range all {
		c.end(d)
	}
}

// Another node leads after the leader was killed, and after it was paused for longer than its lease.
func TestAnotherNodeLeads(t *testing.T) {
	each(t, allSetups, func(t *testing.T, s setup) {
		c := s.start(t)
		c.survives(c.down(c.settledMaster().process))
		c.survives(c.paused(c.settledMaster().process))
		c.finish()
	})
}

// The leader continues without its lease as long as all other nodes acknowledge its epoch.
func TestLeaderContinuesWithoutLease(t *testing.T) {
	each(t, allSetups, func(t *testing.T, s setup) {
		s.fullOnly(t, pairWithArbiter)
		c := s.start(t)
		d := c.muted(c.voters...)
		if c.etcd != nil {
			d = c.paused(c.etcd)
		}
		c.begin(d)
		time.Sleep(s.ttl + 2*time.Second)
		c.accepts(500)
		c.end(d)
		c.finish()
	})
}

// A leader that does not reach the lease and the other nodes stops, also if clients still reach it. Its voter was the
// voters' leader, and must not renew the term by itself.
func TestIsolatedLeaderStops(t *testing.T) {
	each(t, allSetups, func(t *testing.T, s setup) {
		c := s.start(t)
		var alone []disruption
		leader := c.leads()
		if c.etcd != nil {
			alone = append(alone, c.apart(leader.host, c.etcd.host))
		} else {
			leader = c.settledMaster()
		}
		for _, n := range c.machines() {
			if n != leader {
				alone = append(alone, c.apart(leader.host, n.host))
			}
		}
		c.survives(alone...)
		c.finish()
	})
}

func TestLeasedClusterUnderRandomFaults(t *testing.T) {
	each(t, allSetups, func(t *testing.T, s setup) {
		randomFaults(t, 8, func(t *testing.T) *cluster { return s.startNodes(t) })
	})
}
