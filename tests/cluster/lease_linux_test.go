package cluster_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

const etcdPort = 2379

// startEtcd starts an etcd with one member on its own host, as a service of the cluster.
func (c *cluster) startEtcd() {
	c.t.Helper()
	program, err := exec.LookPath("etcd")
	if err != nil {
		c.t.Skip("needs etcd in PATH: Debian's package is etcd-server")
	}
	h := newHost(c.t, "etcd")
	client, peer := "http://"+h.at(etcdPort), "http://"+h.at(etcdPort+1)
	c.etcd = newProcess(c.t, h, program, "--name", "test", "--data-dir", filepath.Join(c.t.TempDir(), "etcd"), "--log-level", "error",
		"--listen-client-urls", client, "--advertise-client-urls", client,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "test="+peer,
		"--heartbeat-interval", "50", "--election-timeout", "500", "--unsafe-no-fsync")
	must(c.t, c.etcd.start())
}

// leased returns the flags of nodes that elect their leader.
func leased(c *cluster, id int) []string {
	if c.etcd == nil {
		c.startEtcd()
	}
	flags := []string{"--broker-id", fmt.Sprint(id + 1), "--in-sync", "1", "--lease", "etcd://" + c.etcd.at(etcdPort)}
	if id == 0 {
		flags = append(flags, "--init")
	}
	return flags
}

func startLeased(t *testing.T) *cluster {
	t.Helper()
	c := newCluster(t, 3, leased)
	c.startNodes()
	c.startClients()
	c.accepts(100)
	return c
}

// Another node leads after the leader was killed, and after it was paused for longer than its lease.
func TestAnotherNodeLeads(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(c *cluster, p *process) disruption{"killed": (*cluster).down, "paused": (*cluster).paused} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startLeased(t)
			d := fault(c, c.leads().process)
			c.begin(d)
			c.accepts(500)
			c.end(d)
			c.finish()
		})
	}
}

// The leader continues without etcd as long as all other nodes acknowledge its epoch.
func TestLeaderContinuesWithoutEtcd(t *testing.T) {
	t.Parallel()
	c := startLeased(t)
	d := c.paused(c.etcd)
	c.begin(d)
	time.Sleep(maxFault)
	c.accepts(500)
	c.end(d)
	c.finish()
}

// A leader that does not reach etcd and the other nodes stops, also if clients still reach it.
func TestIsolatedLeaderStops(t *testing.T) {
	t.Parallel()
	c := startLeased(t)
	leader := c.leads()
	alone := []disruption{c.apart(leader.host, c.etcd.host)}
	for _, n := range c.nodes {
		if n != leader {
			alone = append(alone, c.apart(leader.host, n.host))
		}
	}
	for _, d := range alone {
		c.begin(d)
	}
	c.accepts(500)
	for _, d := range alone {
		c.end(d)
	}
	c.finish()
}

func TestLeasedClusterUnderRandomFaults(t *testing.T) {
	t.Parallel()
	randomFaults(t, 8, func(t *testing.T) *cluster {
		c := newCluster(t, 3, leased)
		c.startNodes()
		return c
	})
}
