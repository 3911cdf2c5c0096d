package cluster_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/etcdtest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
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
	c.etcd = newProcess(c.t, h, program, "--name", "test", "--data-dir", filepath.Join(c.t.TempDir(), "etcd"),
		"--log-level", "error",
		"--listen-client-urls", client, "--advertise-client-urls", client,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "test="+peer,
		"--heartbeat-interval", "50", "--election-timeout", "500", "--unsafe-no-fsync")
	must(c.t, c.etcd.start())
	c.lease = "etcd://" + h.at(etcdPort)
}

// withEtcd returns the flags of nodes that elect their leader with etcd.
func withEtcd(c *cluster, id int) []string {
	if c.etcd == nil {
		c.startEtcd()
	}
	return c.leaseFlags(id)
}

// etcdctl repeats a command until etcd has answered it.
func (c *cluster) etcdctl(args ...string) {
	c.t.Helper()
	waitfor.Success(c.t, "etcdctl", func() error {
		_, err := c.run("etcdctl", append([]string{"--endpoints", c.etcd.at(etcdPort)}, args...)...)
		return err
	})
}

// saveEtcd returns the path of a new snapshot.
func (c *cluster) saveEtcd() string {
	c.t.Helper()
	path := filepath.Join(c.t.TempDir(), "snapshot.db")
	c.etcdctl("snapshot", "save", path)
	return path
}

// replaceEtcd restarts etcd with the data of a snapshot; empty: without data.
func (c *cluster) replaceEtcd(snapshot string) {
	c.t.Helper()
	value := func(flag string) string { return c.etcd.args[slices.Index(c.etcd.args, flag)+1] }
	c.etcd.kill()
	must(c.t, os.RemoveAll(value("--data-dir")))
	c.history.fault("etcd has lost its data")
	if snapshot != "" {
		args := []string{"snapshot", "restore", snapshot}
		for _, flag := range []string{"--name", "--data-dir", "--initial-cluster", "--initial-advertise-peer-urls"} {
			args = append(args, flag, value(flag))
		}
		_, err := c.run(etcdtest.RestoreProgram(), args...)
		must(c.t, err)
		c.history.fault("etcd is restored")
	}
	must(c.t, c.etcd.start())
}

// startForRestore starts a cluster with its clients, and returns when all nodes are in sync.
func startForRestore(t *testing.T) *cluster {
	t.Helper()
	if _, err := exec.LookPath("etcdctl"); err != nil {
		t.Skip("needs etcdctl in PATH: Debian's package is etcd-client")
	}
	c := newCluster(t, 3, func(c *cluster, id int) []string {
		return append(withEtcd(c, id), "--dead-after", "3s", "--lease-ttl", "3s")
	})
	c.startNodes()
	c.startClients()
	c.inSync(3)
	return c
}

// The tests of this file follow the steps for restoring etcd in the help of "warmlog cluster".

func TestRunningBrokersCorrectARestoredEtcd(t *testing.T) {
	t.Parallel()
	c := startForRestore(t)
	snapshot := c.saveEtcd()

	// The snapshot has the present lease, and a set with a node that lacks messages.
	behind := c.leaveBehind(c.follower())
	c.replaceEtcd(snapshot)
	c.inSync(2)
	c.accepts(100)
	c.end(behind)
	c.inSync(3)

	// The snapshot has an earlier epoch, and the lease of its leader.
	c.end(c.leaveBehind(c.leads()))
	c.inSync(3)
	epoch := c.highestEpoch()
	c.replaceEtcd(snapshot)
	waitfor.AtLeast(t, "the epoch", epoch+1, c.highestEpoch)
	c.finish()
}

// highestEpoch returns the highest epoch of all nodes that answer.
func (c *cluster) highestEpoch() (epoch int64) {
	for _, n := range c.nodes {
		if s, err := c.operator.state(n.address()); err == nil {
			epoch = max(epoch, s.epoch)
		}
	}
	return epoch
}

func TestForcedPromotionAfterLossOfEtcdLosesNothing(t *testing.T) {
	t.Parallel()
	c := startForRestore(t)
	snapshot := c.saveEtcd()

	// All brokers are stopped. The snapshot names a leader that lacks an epoch, and the operator promotes that one.
	former := c.leads()
	c.leaveBehind(former)
	for _, n := range c.nodes {
		n.kill()
	}
	c.replaceEtcd(snapshot)
	c.etcdctl("del", "--prefix", "/warmlog/DefaultCluster/broker-a/")
	for _, n := range c.nodes {
		must(t, n.start())
	}
	c.force(former)
	c.inSync(3)
	c.accepts(100)

	// The brokers run, and etcd is empty.
	next := c.follower()
	c.replaceEtcd("")
	c.force(next)
	c.inSync(3)
	c.finish()
}

// The operator does not delete the keys, and the first broker that starts lacks messages. If the snapshot names it as
// the last leader, it is elected, but cannot acknowledge alone. Otherwise it finds no second member that vouches. In
// both cases it has to copy from the others when they return.
func TestStaleSetOfARestoredEtcdLosesNoConfirmedMessage(t *testing.T) {
	t.Parallel()
	choices := map[string]func(*cluster) *node{"same": (*cluster).follower, "earlier": (*cluster).leads}
	for name, choose := range choices {
		t.Run(name+" epoch", func(t *testing.T) {
			t.Parallel()
			c := startForRestore(t)
			snapshot := c.saveEtcd()
			first := choose(c)
			behind := c.leaveBehind(first)
			for _, n := range c.nodes {
				n.kill()
			}
			c.replaceEtcd(snapshot)
			c.end(behind)
			if name == "earlier" {
				waitfor.AtLeast(t, "the epoch of the node that lacks messages", 2, c.highestEpoch)
			} else {
				waitfor.Text(t, "its search for other members", "another node has not been compared", first.log.String)
			}
			for _, n := range c.nodes {
				must(t, n.start())
			}
			c.finish()
		})
	}
}
