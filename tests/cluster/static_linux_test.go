package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// static returns the flags of a master with id 0, and of slaves. Each node knows the others as its replicas.
func static(c *cluster, id int) []string {
	flags := []string{"--broker-id", fmt.Sprint(id), "--in-sync", "1"}
	for other, n := range c.nodes {
		if other != id {
			flags = append(flags, "--replica", n.at(replicaPort))
		}
	}
	return flags
}

// startStatic starts a cluster with its clients. Each node also gets the flags.
func startStatic(t *testing.T, size int, flags ...string) *cluster {
	t.Helper()
	c := newCluster(t, size, func(c *cluster, id int) []string { return append(static(c, id), flags...) })
	c.startNodes()
	c.startClients()
	c.accepts(100)
	return c
}

// promote makes a slave the master, as mqadmin updateBrokerConfig -k brokerId -v 0 does.
func (c *cluster) promote(n *node) error {
	k := c.operator.fork()
	defer k.close()
	c.history.fault("%s is promoted", n.name)
	k.limit = 20 * time.Second
	err := succeeds(k.call(n.address(), brokertest.Request(remoting.UpdateBrokerConfig, "brokerId=0\n")))
	c.history.fault("the promotion of %s returns: %v", n.name, err)
	return err
}

func TestMasterIsKilled(t *testing.T) {
	t.Parallel()
	c := startStatic(t, 2)
	for range 3 {
		c.accepts(500)
		c.during(c.down(c.nodes[0].process), time.Second)
	}
	c.finish()
}

func TestSavedProgressSurvivesKillOfAllNodes(t *testing.T) {
	t.Parallel()
	c := startStatic(t, 2)
	c.archiveSaved()
	master := c.down(c.nodes[0].process)
	c.begin(master)
	c.during(c.down(c.nodes[1].process), 0)
	c.end(master)
	c.finish()
}

// A master with a new disk is killed while it copies its slave, and starts again without a connection to it. New name
// servers do not know the slave either.
func TestInterruptedCopyOfMasterIsFinished(t *testing.T) {
	t.Parallel()
	c := startStatic(t, 2)
	master, slave := c.nodes[0], c.nodes[1]
	c.minBody.Store(segmentSize / 100) // a busy machine takes minutes to fill segments with small messages
	c.accepts(350)
	c.minBody.Store(0)
	slow := c.slow(slave.host, 500_000)
	c.begin(slow)
	c.replaceDisk(master)
	waitfor.Success(c.t, "a part of the log is copied", func() error {
		_, err := os.Stat(filepath.Join(master.dir(), "commitlog", fmt.Sprintf("%020d", segmentSize)))
		return err
	})
	alone := []disruption{c.apart(slave.host, master.host), c.apart(slave.host, c.names[0].host), c.apart(slave.host, c.names[1].host)}
	for _, d := range alone {
		c.begin(d)
	}
	for _, p := range []*process{c.names[0], c.names[1], master.process} {
		c.during(c.down(p), 0)
	}
	time.Sleep(2 * time.Second)
	for _, d := range append(alone, slow) {
		c.end(d)
	}
	c.finish()
}

// A master with a new disk starts while its slave is down, and one of two name servers accepts connections and never
// answers.
func TestMasterWithNewDiskWaitsForItsSlave(t *testing.T) {
	t.Parallel()
	c := startStatic(t, 2)
	silent, down := c.paused(c.names[0]), c.stopped(c.nodes[1].process)
	c.caughtUp()
	c.begin(silent)
	c.begin(down)
	c.nodes[0].kill()
	must(t, os.RemoveAll(c.nodes[0].dir()))
	c.history.fault("node 0 has a new disk")
	must(t, c.nodes[0].start())
	time.Sleep(2 * time.Second)
	c.end(down)
	c.accepts(1)
	c.end(silent)
	c.finish()
}

// Messages that only the master has are lost with its disk. No consumer has received them.
func TestConsumersReceiveConfirmedMessagesOnly(t *testing.T) {
	t.Parallel()
	c := startStatic(t, 2)
	c.caughtUp()
	silent := c.paused(c.nodes[1].process)
	c.begin(silent)
	time.Sleep(time.Second)
	c.nodes[0].kill()
	must(t, os.RemoveAll(c.nodes[0].dir()))
	c.history.fault("node 0 has a new disk")
	c.end(silent)
	must(t, c.nodes[0].start())
	c.finish()
}

// A slave is promoted while the master takes messages.
func TestPromotionLosesNothing(t *testing.T) {
	t.Parallel()
	c := startStatic(t, 2)
	for _, next := range []int{1, 0} {
		must(t, c.promote(c.nodes[next]))
		c.accepts(500)
	}
	c.finish()
}

// A slave is promoted while its master is paused. The old master follows it afterwards.
func TestPausedMasterDoesNotContinue(t *testing.T) {
	t.Parallel()
	c := startStatic(t, 3)
	paused := c.paused(c.nodes[0].process)
	c.begin(paused)
	must(t, c.promote(c.nodes[1]))
	c.accepts(100)
	c.end(paused)
	c.finish()
}

// The master is killed. A slave that lacks acknowledged messages is promoted only if it gets them from the other slave.
func TestShorterSlaveIsCompletedBeforePromotion(t *testing.T) {
	t.Parallel()
	c := startStatic(t, 3)
	c.caughtUp()
	master, full, short := c.nodes[0], c.nodes[1], c.nodes[2]
	behind, down, alone := c.apart(master.host, short.host), c.down(master.process), c.apart(full.host, short.host)
	c.begin(behind)
	c.accepts(500)
	c.begin(down)
	c.begin(alone)
	if err := c.promote(short); err == nil {
		t.Error("a slave was promoted that cannot know whether it has all messages")
	}
	c.end(alone)
	must(t, c.promote(short))
	c.end(behind)
	c.end(down)
	c.finish()
}

// The master gets the messages back that were not on its disk.
func TestMasterLosesPower(t *testing.T) {
	t.Parallel()
	c := startStatic(t, 2, "--written")
	for range 3 {
		c.accepts(500)
		c.cutPower(c.nodes[0])
	}
	c.finish()
}

// The master loses its tables of topics and groups.
func TestMasterWithoutConfigKeepsTopics(t *testing.T) {
	t.Parallel()
	c := startStatic(t, 2)
	c.caughtUp()
	c.nodes[0].kill()
	must(t, os.RemoveAll(filepath.Join(c.nodes[0].dir(), "config")))
	c.history.fault("the config directory of node 0 is lost")
	must(t, c.nodes[0].start())
	c.finish()
}

// The master gets an old copy of its disk, from before the topic was created.
func TestOldCopyOfMasterIsCompleted(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2, static)
	must(t, c.nodes[0].start())
	must(t, c.nodes[1].start())
	waitfor.Success(c.t, "both nodes run", c.whole)
	c.nodes[0].kill() // a running node renames files during the copy
	snapshot := t.TempDir()
	must(t, os.CopyFS(snapshot, os.DirFS(c.nodes[0].dir())))
	c.startNodes()
	c.startClients()
	c.accepts(500)
	c.caughtUp()
	c.nodes[0].kill()
	must(t, os.RemoveAll(c.nodes[0].dir()))
	must(t, os.CopyFS(c.nodes[0].dir(), os.DirFS(snapshot)))
	c.history.fault("node 0 has an old copy of its disk")
	must(t, c.nodes[0].start())
	c.finish()
}

// One of two name servers accepts connections and never answers.
func TestSilentNameServerDelaysNoTopic(t *testing.T) {
	t.Parallel()
	c := startStatic(t, 2)
	silent := c.paused(c.names[1])
	c.begin(silent)
	c.operator.limit = time.Minute
	const topics = 9
	var delayed []time.Duration
	for i := range topics {
		began := time.Now()
		a, err := c.operator.call(c.nodes[0].address(), brokertest.Send(fmt.Sprint("New", i), 0, "x", "d", 1))
		if took := time.Since(began); took > timeout/2 {
			delayed = append(delayed, took)
		} else {
			must(t, succeeds(a, err))
		}
	}
	if len(delayed) > topics/2 { // a busy machine delays some
		t.Errorf("the first messages of topics took %v", delayed)
	}
	c.end(silent)
	c.finish()
}

// Random faults can overlap on one node.
func TestFaultsOfOneNodeOverlap(t *testing.T) {
	t.Parallel()
	c := startStatic(t, 2)
	n, other := c.nodes[1], c.nodes[0].host
	for _, two := range [][2]disruption{
		{c.paused(n.process), c.stopped(n.process)},
		{c.slow(n.host, 100_000), c.slow(n.host, 200_000)},
		{c.deaf(n.host, other), c.apart(n.host, other)},
	} {
		c.begin(two[0])
		c.begin(two[1])
		c.end(two[0])
		c.end(two[1])
	}
	c.finish()
}

func TestStaticClusterUnderRandomFaults(t *testing.T) {
	t.Parallel()
	randomFaults(t, 8, func(t *testing.T) *cluster {
		c := newCluster(t, 2, static)
		c.startNodes()
		return c
	})
}
