package cluster_test

import (
	"math/rand/v2"
	"sync"
	"testing"
	"time"
)

// follower returns a node that does not lead.
func (c *cluster) follower() *node {
	if n := c.nodes[0]; n != c.leads() {
		return n
	}
	return c.nodes[1]
}

// An outage is a fault, and the process that it hits.
type outage struct {
	name   string
	fault  func(*cluster, *process) disruption
	victim func(*cluster) *node
}

var outages = []outage{
	{"master stopped", (*cluster).stopped, (*cluster).settledMaster},
	{"master killed", (*cluster).down, (*cluster).settledMaster},
	{"master hung", (*cluster).paused, (*cluster).settledMaster},
	{"slave stopped", (*cluster).stopped, (*cluster).follower},
	{"slave killed", (*cluster).down, (*cluster).follower},
	{"slave hung", (*cluster).paused, (*cluster).follower},
}

// BenchmarkOutage reports the longest time without an acknowledged message, with default timeouts. The producers try
// all brokers at once, so the time that a client needs to find the new master is not included.
//
// The rows "etcd" and "voters" have three brokers with --in-sync 1, and "arbiter" has two. In each round a broker is
// stopped by SIGTERM, killed, or hung by SIGSTOP. The voter of the master leads the voters, so they must elect first
// when the fault hits that broker. In "static/promotion" an operator promotes a slave beside a running master.
func BenchmarkOutage(b *testing.B) {
	for _, s := range allSetups {
		for _, o := range outages {
			b.Run(s.name+"/"+o.name, func(b *testing.B) {
				c := s.startNodes(b)
				c.measurePauses(b, func() disruption { return o.fault(c, o.victim(c).process) })
			})
		}
	}
	b.Run("static/promotion", func(b *testing.B) {
		c := newCluster(b, 3, static)
		c.startNodes()
		c.measurePauses(b, func() disruption {
			n := c.follower()
			return disruption{"a promotion", func() { must(b, c.promote(n)) }, func() {}}
		})
	})
}

// measurePauses applies a disruption to the settled cluster in each round of a benchmark.
func (c *cluster) measurePauses(b *testing.B, next func() disruption) {
	pauses := c.startProbes()
	var longest, sum time.Duration
	for b.Loop() {
		c.settle()
		d := next()
		c.accepts(100)
		time.Sleep(rand.N(2 * time.Second)) // the pause depends on the time since the last renewal
		pauses.take()
		c.begin(d)
		c.accepts(200)
		pause := pauses.take()
		longest, sum = max(longest, pause), sum+pause
		c.end(d)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(longest.Seconds(), "s-longest")
	b.ReportMetric(sum.Seconds()/float64(b.N), "s-mean")
}

// pauses measures the time between acknowledgements.
type pauses struct {
	mu      sync.Mutex
	last    time.Time     // guarded by mu
	longest time.Duration // guarded by mu
}

func (p *pauses) acknowledged() {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	p.longest, p.last = max(p.longest, now.Sub(p.last)), now
}

// take returns the longest pause since its last call.
func (p *pauses) take() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	longest := p.longest
	p.longest = 0
	return longest
}

// startProbes starts a producer for each node. It gives up early, because a follower may forward to a hung leader.
func (c *cluster) startProbes() *pauses {
	p := &pauses{last: time.Now()}
	for _, n := range c.nodes {
		k := c.operator.fork()
		k.limit = 100 * time.Millisecond
		c.background(func(stopped func() bool) {
			defer k.close()
			for ; !stopped(); time.Sleep(sendPause) {
				if k.send(n.address(), int(c.numbers.Add(1)), 0, 100).outcome == acknowledged {
					p.acknowledged()
					c.acknowledged.Add(1)
				}
			}
		})
	}
	return p
}
