package sim

import (
	"time"

	"github.com/warmlog/warmlog/replication/internal/core"
)

// follower is the state of a process as a slave.
type follower struct {
	named    string // the address of the last Follow
	turn     int    // chooses between that and the configured one
	link     *connection
	promised core.Time
}

// configuredMaster returns the address of the master in the options.
func (p *process) configuredMaster() string {
	if p.w.elected || p.index == 0 {
		return ""
	}
	return p.w.nodes[0].name
}

func (p *process) follow(address string) {
	p.named, p.turn = address, 0
	p.after(0, func() { p.connect("") })
}

// connect connects to the master, or to the node that a refusal has named.
func (p *process) connect(address string) {
	if configured := p.configuredMaster(); address == "" {
		if address = p.named; configured != "" && (address == "" || p.turn%2 == 1) {
			address = configured
		}
	}
	to := p.w.nodeAt(address)
	role := p.role
	if p.settle(); to == nil || !p.isAlive() || p.role != role {
		return
	}
	c := &connection{w: p.w, slave: p, to: to, hello: p.core.Report(), down: stream{heard: p.w.now}}
	p.link = c
	c.carry(&c.up, func() {
		if c.master = to.process; c.master != nil && c.master != p {
			c.master.run(func() { c.master.greet(c) })
		} else {
			c.toSlave(func() { p.reconnect("") })
		}
	})
}

func (p *process) disconnect() {
	if c := p.link; c != nil {
		p.link = nil
		c.toMaster(func() { c.master.drop(c, nil) })
	}
}

// reconnect ends the connection, and tries again.
func (p *process) reconnect(redirect string) {
	if p.link == nil || !p.link.placed {
		p.turn++
	}
	p.disconnect()
	p.after(p.w.between(50*time.Millisecond, 400*time.Millisecond), func() { p.connect(redirect) })
}

// refusal is the end of a connection by a node that is not the master.
type refusal struct {
	report  core.Report
	follows string
}

func (p *process) refused(r *refusal) {
	if r == nil || p.w.elected {
		p.reconnect("")
	} else {
		p.reconnect(r.follows)
	}
	if r != nil {
		_ = p.step(core.Heard{Report: r.report})
	}
}

func (p *process) welcomed(c *connection, o *offer) {
	if err := p.accept(o, o.From); err != nil {
		if p.link == c && p.isAlive() {
			p.reconnect("")
		}
		return
	}
	c.placed, c.shown = true, core.Never
	if o.Policy.Confirms {
		c.shown = o.Policy.Shown
	}
	p.acknowledge(c, 0)
}

// receive stores records of the master. clock is the time at which it has sent them.
func (p *process) receive(c *connection, records []record, visible int64, clock core.Time) {
	if p.broken {
		p.reconnect("")
		return
	}
	p.promised = p.w.now + c.promise
	before := p.visible
	p.limit = visible
	p.append(records)
	if p.visible > max(before, c.shown) {
		p.told = p.visible
	}
	if p.state.Incomplete > 0 && p.end() >= p.state.Incomplete {
		p.settle()
	}
	if p.isAlive() && p.link == c {
		p.acknowledge(c, clock)
	}
}

func (p *process) acknowledge(c *connection, clock core.Time) {
	if p.w.ackFlushed {
		p.durable = p.end()
	}
	held := p.end()
	c.toMaster(func() { c.master.acknowledged(c, held, clock) })
}
