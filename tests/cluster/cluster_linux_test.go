package cluster_test

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

const (
	clientPort  = 10911
	replicaPort = 10912
	namesPort   = 9876

	diskMegabytes = 96
	segmentSize   = 1 << 20
)

// node is a broker or an arbiter, on its own host and disk.
type node struct {
	*process
	disk  string // mount point
	image string // of the disk
	boot  string // file with the boot ID of the node's machine
}

func (n *node) address() string { return n.at(clientPort) }
func (n *node) dir() string     { return filepath.Join(n.disk, "store") }

// bootID is a file of the kernel, by which a process recognizes that the machine was restarted.
const bootID = "/proc/sys/kernel/random/boot_id"

// reboot changes the boot ID for the next start.
func (n *node) reboot() { must(n.t, os.WriteFile(n.boot, []byte(rand.Text()), 0o600)) }

// cluster is a group of brokers with one name, two name servers, and clients.
type cluster struct {
	t       testing.TB
	history *history
	nodes   []*node
	names   []*process // name servers
	clients []*client

	lease   string   // value of --lease; empty if roles come from the configuration
	etcd    *process // nil unless it has the lease
	voters  []*node  // the nodes and the arbiter, if they have the lease
	arbiter *node    // nil: there is none

	operator     *client      // always reaches all others
	numbers      atomic.Int64 // messages sent
	acknowledged atomic.Int64
	minBody      atomic.Int64 // bytes that are added to the random size of each new message
	stops        []func()     // of the workload
	checked      bool         // the history was checked
}

// newCluster starts the name servers, and prepares nodes. Each node gets the flags that the function returns; it can
// use the hosts of all nodes.
func newCluster(t testing.TB, size int, flags func(c *cluster, id int) []string) *cluster {
	t.Helper()
	if os.Getenv(envTool) == "" {
		if err := missing(); err != nil {
			t.Skip(err)
		}
		t.Skip("skipped by -short")
	}
	c := &cluster{t: t, history: newHistory()}
	var names []string
	for id := range 2 {
		n := newProcess(t, newHost(t, fmt.Sprint("name server ", id)), "/proc/self/exe")
		n.env = []string{envNames + "=" + n.at(namesPort)}
		must(t, n.start())
		c.names, names = append(c.names, n), append(names, n.at(namesPort))
	}
	for id := range size {
		c.nodes = append(c.nodes, c.newNode(fmt.Sprint("node ", id)))
	}
	for id, n := range c.nodes {
		n.args = append(n.args, "serve", "--disk-limits=0", "--dir", n.dir(), "--listen", n.address(),
			"--ha", n.at(replicaPort), "--namesrv", strings.Join(names, ";"), "--segment-size", fmt.Sprint(segmentSize))
		n.args = append(append(n.args, "--trusted-network"), flags(c, id)...)
	}
	c.operator = c.newClient("operator")
	t.Cleanup(func() {
		c.stopClients()
		if t.Failed() && !c.checked {
			t.Log(c.unfinished())
		}
		if t.Failed() {
			t.Log(c.report())
		}
		for _, k := range c.clients {
			k.close()
		}
	})
	return c
}

// newNode prepares a host with a disk. The caller adds the arguments of the tool.
func (c *cluster) newNode(name string) *node {
	t := c.t
	image, boot := filepath.Join(t.TempDir(), "image"), filepath.Join(t.TempDir(), "boot")
	disktest.Format(t, image, diskMegabytes)
	disk := disktest.Mount(t, image)
	p := newProcess(t, newHost(t, name), "unshare", "--mount", "--propagation", "slave",
		"sh", "-c", `mount --bind "$0" `+bootID+` && exec "$@"`, boot, os.Getenv(envTool))
	p.ended = func(err error) {
		text := fmt.Sprintf("%s ended by itself: %v", name, err)
		c.history.add(event{kind: fault, from: c.history.now(), node: name, text: text})
	}
	n := &node{p, disk, image, boot}
	n.reboot()
	return n
}

// machines returns the brokers and the arbiter.
func (c *cluster) machines() []*node {
	if c.arbiter != nil {
		return c.voters
	}
	return c.nodes
}

// nameOf returns the name of the node with an address.
func (c *cluster) nameOf(address string) string {
	for _, n := range c.nodes {
		if n.address() == address {
			return n.name
		}
	}
	return address
}

// report returns the faults, and the last log lines of each node. Of nodes that end by themselves it has the first times.
func (c *cluster) report() string {
	var text strings.Builder
	text.WriteString("schedule:\n")
	repeated := map[string]int{}
	for _, e := range c.history.all() {
		if e.kind != fault {
			continue
		}
		if repeated[e.node]++; e.node == "" || repeated[e.node] <= maxPerPromise {
			fmt.Fprintln(&text, &e)
		}
	}
	for _, n := range c.machines() {
		fmt.Fprintf(&text, "log of %s:\n%s", n.name, n.log.LastLines(8))
	}
	return text.String()
}

// startNodes starts all nodes, and creates the topics.
func (c *cluster) startNodes() {
	c.t.Helper()
	for _, n := range c.machines() {
		must(c.t, n.start())
	}
	waitfor.Success(c.t, "the topics are created", func() error {
		leader, err := c.leader()
		if err == nil {
			err = succeeds(c.operator.call(leader.address(), brokertest.CreateTopic(topic, queues)))
		}
		if err == nil {
			err = c.operator.archive(leader.address())
		}
		return err
	})
	c.caughtUp()
}

// leader returns the only node that leads.
func (c *cluster) leader() (leader *node, err error) {
	for _, n := range c.nodes {
		s, err := c.operator.state(n.address())
		switch {
		case err != nil:
			return nil, fmt.Errorf("%s: %w", n.name, err)
		case s.leads && leader != nil:
			return nil, fmt.Errorf("%s and %s lead", leader.name, n.name)
		case s.leads:
			leader = n
		}
	}
	if leader == nil {
		return nil, fmt.Errorf("no node leads")
	}
	return leader, nil
}

// leads waits until one node leads.
func (c *cluster) leads() (leader *node) {
	c.t.Helper()
	waitfor.Success(c.t, "a node leads", func() (err error) {
		leader, err = c.leader()
		return err
	})
	return leader
}

// whole returns why the nodes are not equal: one is down, not exactly one leads, or their logs have different ends.
func (c *cluster) whole() error {
	if _, err := c.leader(); err != nil {
		return err
	}
	end := int64(-1)
	for _, n := range c.nodes {
		s, err := c.operator.state(n.address())
		if err != nil {
			return fmt.Errorf("%s: %w", n.name, err)
		}
		if end >= 0 && s.end != end {
			return fmt.Errorf("the log of %s ends at %d, that of %s at %d", n.name, s.end, c.nodes[0].name, end)
		}
		end = s.end
	}
	return nil
}

// caughtUp waits until all nodes have the messages that the leader has now, and the archive.
func (c *cluster) caughtUp() {
	c.t.Helper()
	goal := int64(-1)
	waitfor.Success(c.t, "all nodes have caught up", func() error {
		leader, err := c.leader()
		if err != nil {
			return err
		}
		for _, n := range append([]*node{leader}, c.nodes...) {
			s, err := c.operator.state(n.address())
			if err != nil {
				return fmt.Errorf("%s: %w", n.name, err)
			}
			if goal < 0 {
				goal = s.end
			}
			if s.end < goal {
				return fmt.Errorf("the log of %s ends at %d, not at %d", n.name, s.end, goal)
			}
			if err := c.operator.archived(n.address()); err != nil {
				return fmt.Errorf("%s: %w", n.name, err)
			}
		}
		return nil
	})
}

// settle waits until the cluster can lose any one disk: all nodes have caught up, are in the in-sync set, and vote.
func (c *cluster) settle() {
	c.t.Helper()
	c.caughtUp()
	if c.lease != "" {
		c.inSync(len(c.nodes))
	}
	if c.voters != nil {
		c.allVote()
	}
}

// archiveSaved waits until all nodes have the progress of the archive in their files. Until then it is lost if all
// nodes are killed, and no client commits it again.
func (c *cluster) archiveSaved() {
	c.t.Helper()
	for _, n := range c.nodes {
		waitfor.Success(c.t, n.name+" has saved the archive", func() error {
			offsets, _, err := tables.LoadOffsets(filepath.Join(n.dir(), "config", "consumerOffset.json"))
			if err != nil {
				return err
			}
			if len(offsets.Table[tables.KeyOf(archiveTopic, archiveGroup)]) == 0 {
				return fmt.Errorf("the file has no progress of %s", archiveGroup)
			}
			return nil
		})
	}
}

// background runs a part of the workload until stopClients.
func (c *cluster) background(do func(stopped func() bool)) {
	var stop atomic.Bool
	var done sync.WaitGroup
	done.Go(func() { do(stop.Load) })
	c.stops = append(c.stops, func() {
		stop.Store(true)
		done.Wait()
	})
}

func (c *cluster) stopClients() {
	for _, stop := range slices.Backward(c.stops) {
		stop()
	}
	c.stops = nil
}
