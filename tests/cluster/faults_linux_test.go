package cluster_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// disruption is a fault that can be removed.
type disruption struct {
	text       string
	begin, end func()
}

// during adds a disruption for a time.
func (c *cluster) during(d disruption, length time.Duration) {
	c.begin(d)
	time.Sleep(length)
	c.end(d)
}

func (c *cluster) begin(d disruption) {
	c.history.fault("%s", d.text)
	d.begin()
}

func (c *cluster) end(d disruption) {
	d.end()
	c.history.fault("no more: %s", d.text)
}

// down kills a process.
func (c *cluster) down(p *process) disruption {
	return disruption{p.name + " is killed", p.kill, func() { must(c.t, p.start()) }}
}

// stopped ends a process with SIGTERM.
func (c *cluster) stopped(p *process) disruption {
	return disruption{p.name + " is stopped", p.stop, func() { must(c.t, p.start()) }}
}

// paused stops a process with SIGSTOP: it accepts connections, and never answers.
func (c *cluster) paused(p *process) disruption {
	return disruption{p.name + " is paused", func() { p.signal(syscall.SIGSTOP) }, func() { p.signal(syscall.SIGCONT) }}
}

// deaf drops the packets from one host to another one.
func (c *cluster) deaf(from, to *host) disruption {
	return disruption{fmt.Sprintf("%s does not reach %s", from.name, to.name),
		func() { must(c.t, from.block(to)) }, func() { must(c.t, from.unblock(to)) }}
}

// apart drops the packets between two hosts.
func (c *cluster) apart(a, b *host) disruption {
	one, other := c.deaf(a, b), c.deaf(b, a)
	return disruption{fmt.Sprintf("%s and %s do not reach each other", a.name, b.name),
		func() { one.begin(); other.begin() }, func() { one.end(); other.end() }}
}

// muted cuts voters off from the other voters and from all users of the lease. Their brokers stay connected.
func (c *cluster) muted(voters ...*node) disruption {
	var names []string
	for _, n := range voters {
		names = append(names, n.name)
	}
	rules := func(verb string) func() {
		return func() {
			for _, n := range voters {
				must(c.t, n.dropPort(verb, voterPort))
			}
		}
	}
	return disruption{"the voter is cut off at " + strings.Join(names, ", "), rules("add"), rules("del")}
}

// slow limits what a host can send.
func (c *cluster) slow(h *host, rate int) disruption {
	return disruption{fmt.Sprintf("%s sends %d bytes/s", h.name, rate),
		func() { must(c.t, h.limit(rate)) }, func() { must(c.t, h.limit(0)) }}
}

// full leaves no space on the disk of a node.
func (c *cluster) full(n *node) disruption {
	var filler string
	return disruption{"the disk of " + n.name + " is full", func() { filler = disktest.Fill(c.t, n.disk) }, func() { disktest.Free(c.t, filler) }}
}

// frozen blocks writes to the disk of a node. Until it ends, the node cannot be killed.
func (c *cluster) frozen(n *node) disruption {
	freeze := func(option string) func() {
		return func() {
			if out, err := exec.Command("fsfreeze", option, n.disk).CombinedOutput(); err != nil {
				c.t.Fatalf("fsfreeze: %v: %s", err, out)
			}
		}
	}
	return disruption{"the disk of " + n.name + " does not write", freeze("-f"), freeze("-u")}
}

// replaceDisk gives a node an empty disk, once the cluster has settled.
func (c *cluster) replaceDisk(n *node) {
	c.t.Helper()
	c.settle()
	n.kill()
	must(c.t, os.RemoveAll(n.dir()))
	c.history.fault("%s has a new disk", n.name)
	must(c.t, n.start())
}

// cutPower takes from a node what was not synced to its disk, once the cluster has settled.
func (c *cluster) cutPower(n *node) {
	c.t.Helper()
	c.settle()
	n.kill()
	disktest.CutPower(c.t, n.disk, n.image)
	n.reboot()
	c.history.fault("%s has lost power", n.name)
	must(c.t, n.start())
}

// chance chooses faults.
type chance struct {
	*cluster
	*rand.Rand
	hosts    []*host // of the clients and services, which can lose the connection with nodes
	services []*process
	restart  *atomic.Bool // restarts the consumer
}

// maxFault is the longest duration of a fault. It is longer than the timeouts of connections and leases.
const maxFault = 12 * time.Second

func (r *chance) node() *node { return r.machines()[r.IntN(len(r.machines()))] }

// disruption chooses a fault that can overlap with others.
func (r *chance) disruption() disruption {
	n := r.node()
	switch r.IntN(8) {
	case 0, 1:
		return r.down(n.process)
	case 2:
		return r.stopped(n.process)
	case 3:
		return r.paused(n.process)
	case 4:
		return r.paused(r.services[r.IntN(len(r.services))])
	case 5:
		return r.slow(n.host, 50_000+r.IntN(500_000))
	case 6:
		return r.full(n)
	default:
		others := r.hosts
		for _, other := range r.machines() {
			if other != n {
				others = append(others[:len(others):len(others)], other.host, other.host) // more often than others
			}
		}
		other := others[r.IntN(len(others))]
		switch r.IntN(4) {
		case 0:
			return r.deaf(n.host, other)
		case 1:
			return r.deaf(other, n.host)
		default:
			return r.apart(n.host, other)
		}
	}
}

// length chooses the duration of a fault. Most are short.
func (r *chance) length() time.Duration {
	f := r.Float64()
	return time.Duration(f * f * f * float64(maxFault)).Round(time.Millisecond)
}

// saved waits until all nodes have the same data on their disks. Brokers save progress every 5 s.
func (r *chance) saved() {
	r.caughtUp()
	time.Sleep(6 * time.Second)
	r.archiveSaved() // a busy machine takes longer
}

// run applies random faults. Each begins before the end of the previous one, or when messages are accepted again.
func (r *chance) run(steps int) {
	var last []disruption // at most one
	var promote *node     // whose promotion has failed
	faults := 0           // since messages were accepted last
	end := func() {
		for _, d := range last {
			r.end(d)
		}
		last = nil
	}
	recovered := func() {
		end()
		if n := promote; n != nil { // the former master may have stopped for it
			waitfor.Success(r.t, "the promotion succeeds", func() error { return r.promote(n) })
			promote = nil
		}
		r.accepts(200)
		faults = 0
	}
	r.archiveSaved() // overlapping faults can kill all nodes
	for range steps {
		if r.IntN(3) == 0 {
			r.history.fault("the consumer restarts")
			r.restart.Store(true)
		}
		overlap := r.IntN(3) == 0
		switch r.IntN(12) {
		case 0:
			recovered()
			r.during(r.frozen(r.node()), r.length())
			continue
		case 1:
			recovered()
			r.saved()
			leader, n := r.leads(), r.node()
			r.replaceDisk(n)
			faults++
			if r.lease == "" && n == leader && n != r.nodes[0] { // it was promoted, and does not know that any more
				waitfor.Success(r.t, "another node is promoted", func() error { return r.promote(r.nodes[0]) })
			}
		case 2:
			recovered()
			r.saved()
			r.cutPower(r.node())
			faults++
		case 3, 4:
			if r.lease == "" {
				// A promotion is safe during one fault. With two, the slave may have lost data that only its unreachable master
				// has, or a restarted master may show messages that its unreachable slave lacks.
				if overlap = false; faults > 1 {
					recovered()
				}
				if n := r.node(); r.promote(n) != nil {
					promote = n
				}
			}
		}
		next := r.disruption()
		if !overlap || len(last) > 0 && next.text == last[0].text {
			recovered()
		}
		r.begin(next)
		faults++
		time.Sleep(r.length())
		end()
		last = []disruption{next}
	}
	recovered()
}

// defaultSeed chooses short faults for all kinds of cluster. They include a kill of each node, a frozen disk, a power
// cut and lost packets.
const defaultSeed = 5948

// randomOf returns the random numbers of a round, and logs their seed. Seeds count up from WARMLOG_CRASH_SEED or
// defaultSeed.
func randomOf(t *testing.T, round int) *rand.Rand {
	t.Helper()
	seed, err := strconv.ParseUint(os.Getenv("WARMLOG_CRASH_SEED"), 10, 64)
	if err != nil {
		seed = defaultSeed
	}
	seed += uint64(round)
	t.Logf("seed %d", seed)
	return rand.New(rand.NewPCG(seed, 0))
}

// randomFaults runs rounds of random faults. Each has its own cluster and seed.
func randomFaults(t *testing.T, steps int, start func(t *testing.T) *cluster) {
	for round := range storetest.Rounds(1) {
		t.Run(fmt.Sprint(round), func(t *testing.T) {
			random := randomOf(t, round)
			c := start(t)
			producer, consumer, restart := c.startClients()
			r := &chance{cluster: c, Rand: random, hosts: []*host{producer.host, consumer.host}, services: c.names, restart: restart}
			if c.etcd != nil {
				r.services = append(r.services[:len(r.services):len(r.services)], c.etcd)
			}
			for _, s := range r.services {
				r.hosts = append(r.hosts, s.host)
			}
			r.run(steps)
			c.finish()
		})
	}
}
