package cluster_test

import (
	"sync"
	"testing"
	"time"
)

// hasty adds short timeouts to the flags of nodes.
func hasty(flags func(*cluster, int) []string, more ...string) func(*cluster, int) []string {
	return func(c *cluster, id int) []string {
		return append(append(flags(c, id), "--dead-after", "3s"), more...)
	}
}

var hastyLeased = hasty(leased, "--lease-ttl", "3s")

// follower returns a node that does not lead.
func (c *cluster) follower() *node {
	if n := c.nodes[0]; n != c.leads() {
		return n
	}
	return c.nodes[1]
}

// BenchmarkOutage reports the longest time without an acknowledged message, for three brokers with --in-sync 1,
// --lease-ttl 3s and --dead-after 3s. The producers try all brokers at once, so the time that a client needs to find
// the new leader is not included.
func BenchmarkOutage(b *testing.B) {
	for _, event := range []struct {
		name  string
		flags func(*cluster, int) []string
		fault func(*cluster) disruption
	}{
		{"leader stopped", hastyLeased, func(c *cluster) disruption { return c.stopped(c.leads().process) }},
		{"follower stopped", hastyLeased, func(c *cluster) disruption { return c.stopped(c.follower().process) }},
		{"promotion", hasty(static), func(c *cluster) disruption {
			n := c.follower()
			return disruption{"a promotion", func() { must(c.t, c.promote(n)) }, func() {}}
		}},
		{"leader killed", hastyLeased, func(c *cluster) disruption { return c.down(c.leads().process) }},
		{"leader hung", hastyLeased, func(c *cluster) disruption { return c.paused(c.leads().process) }},
		{"follower hung", hastyLeased, func(c *cluster) disruption { return c.paused(c.follower().process) }},
	} {
		b.Run(event.name, func(b *testing.B) {
			c := newCluster(b, 3, event.flags)
			c.startNodes()
			pauses := c.startProbes()
			var longest, sum time.Duration
			for b.Loop() {
				c.caughtUp()
				if c.etcd != nil {
					c.inSync(len(c.nodes))
				}
				c.accepts(100)
				d := event.fault(c)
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
		})
	}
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
