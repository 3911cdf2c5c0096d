package sim

import (
	"cmp"
	"slices"

	"github.com/warmlog/warmlog/replication/internal/core"
)

// master is the state of a process that leads or is about to.
type master struct {
	serves, open bool
	refuses      bool // it hands over
	slaves       []*connection
	listed       map[string]string // the last list of slaves that it has shared
	buffer       []core.Slave

	quorum core.Quorum
	until  core.Time // see core.Quorum.ValidUntil
	// rejoinBy is the time until which it accepts messages without the slaves that it has disconnected.
	rejoinBy core.Time
	// from is where the records of this leadership begin, and answered where those begin whose producers wait.
	from, answered int64
}

// greet handles the hello of a slave.
func (p *process) greet(c *connection) {
	if p.step(core.Heard{Report: c.hello}) != nil {
		p.drop(c, nil)
		return
	}
	if p.w.elected && p.isClone(c.hello.Member) {
		p.w.oracle.estranged = p.w.oracle.estranged || p.w.oracle.renamed
		c.toSlave(func() {
			c.slave.reconnect("")
			_ = c.slave.step(core.Cloned{})
		})
		return
	}
	removals := p.core.Report().Removals
	if !p.leads || removals.Bars(c.hello.Run) || c.hello.Run == p.core.Status().Departing {
		p.drop(c, &refusal{report: p.core.Report(), follows: cmp.Or(p.named, p.configured)})
		return
	}
	if i := slices.IndexFunc(p.slaves, func(old *connection) bool { return old.slave.node == c.slave.node }); i >= 0 {
		p.drop(p.slaves[i], nil)
	}
	c.Slave, c.up.heard = core.Slave{Member: c.hello.Member, Held: -1, Since: p.w.now}, p.w.now
	p.slaves, p.w.bearers[c.Member] = append(p.slaves, c), c.slave.node
	p.until = p.quorum.ValidUntil(p.appendSlaves(nil)) // the promise of a replaced connection no longer counts
	p.admit(c)
}

// isClone reports whether another node has the identity of this one, or of one of its slaves.
func (p *process) isClone(m core.Member) bool {
	return m.ID == p.state.ID || slices.ContainsFunc(p.slaves, func(c *connection) bool {
		return c.ID == m.ID && c.Name != m.Name
	})
}

// drop ends the connection of a slave.
func (p *process) drop(c *connection, r *refusal) {
	p.slaves = slices.DeleteFunc(p.slaves, func(one *connection) bool { return one == c })
	c.toSlave(func() { c.slave.refused(r) })
}

func (p *process) serve() {
	p.serves, p.leads = true, true // a master that starts alone has not stood
	for _, c := range p.slaves {
		p.after(0, func() { p.admit(c) })
	}
}

// admit tells a slave where its log continues, once the master serves.
func (p *process) admit(c *connection) {
	if !p.serves || c.welcomed || !slices.Contains(p.slaves, c) {
		return
	}
	err := p.step(core.Joining{Report: c.hello})
	if !p.isAlive() || !slices.Contains(p.slaves, c) {
		return
	}
	o, misplaced := p.offerTo(&c.hello.Log, (*core.History).Place)
	if err != nil || misplaced != nil {
		p.w.logf(p.node, "refuses %s: %v, %v", c.Name, err, misplaced)
		p.drop(c, nil)
		return
	}
	c.welcomed, c.sent, c.promise = true, o.From, min(p.quorum.Promise, c.slave.options.deadAfter)
	c.toSlave(func() { c.slave.welcomed(c, &o) })
}

// feed sends a slave the next records, or a heartbeat.
func (p *process) feed(c *connection) {
	if c.Held < 0 {
		c.toSlave(func() {})
		return
	}
	to := p.end()
	if c.slave.slow || p.w.chance(8) {
		to = min(to, c.sent+1)
	}
	if c.slave.slow && (c.sent > c.Held || p.w.chance(2)) {
		to = c.sent
	}
	if c.sent < p.min || to > c.sent && p.takeCorruption() {
		p.drop(c, nil)
		return
	}
	records, visible, clock := p.log[c.sent:to], p.visible, p.w.now
	c.sent = to
	c.toSlave(func() { c.slave.receive(c, records, visible, clock) })
}

func (p *process) acknowledged(c *connection, held int64, clock core.Time) {
	first := c.Held < 0
	c.Held, c.Echo = held, max(c.Echo, clock)
	if clock > 0 && c.promise > 0 {
		c.Promised = clock + c.promise*19/20
	}
	p.count()
	if c.sent < p.end() && !c.slave.slow {
		p.feed(c)
	}
	if first || p.core.Interval() < tickInterval/10 {
		p.settle()
	}
	if first && p.isAlive() && p.listed != nil {
		p.list(c, p.listed)
	}
}

func (p *process) share(slaves map[string]string) {
	p.listed = slaves
	for _, c := range p.slaves {
		if c.Held >= 0 {
			p.list(c, slaves)
		}
	}
}

func (p *process) list(c *connection, slaves map[string]string) {
	c.toSlave(func() { _ = c.slave.step(core.Listed{Slaves: slaves}) })
}

func (p *process) appendSlaves(all []core.Slave) []core.Slave {
	for _, c := range p.slaves {
		c.Heard = c.up.heard
		all = append(all, c.Slave)
	}
	return all
}

func (p *process) waitsForSlaves() bool { return p.quorum.Acks > 0 || p.w.elected }

func (p *process) openLog() {
	p.open, p.from, p.answered, p.durable = true, p.end(), p.end(), p.end()
	if p.waitsForSlaves() {
		p.setLimit(p.state.Policy.Shown)
	} else {
		p.setLimit(core.Never)
	}
}

// count answers the producers whose records are confirmed.
func (p *process) count() {
	p.buffer = p.appendSlaves(p.buffer[:0])
	p.until = p.quorum.ValidUntil(p.buffer)
	p.w.checkUnreplaced(p, p.quorum.Unreplaced(p.buffer))
	confirmed := p.whole(p.quorum.Confirmed(p.buffer))
	if !p.waitsForSlaves() {
		confirmed = p.end()
	}
	if !p.open || confirmed < p.answered || confirmed == p.answered && p.visible >= confirmed {
		return
	}
	if p.options.flushed {
		p.durable = max(p.durable, confirmed)
	}
	if confirmed > p.answered {
		p.w.acknowledge(p, p.answered, confirmed)
	}
	p.answered = confirmed
	if p.waitsForSlaves() {
		p.setLimit(confirmed)
		p.told = confirmed
	}
	p.read()
}

// admits reports whether the node accepts a message now.
func (p *process) admits() bool {
	if !p.open || p.refuses || p.full || p.broken {
		return false
	}
	if p.w.elected {
		return p.w.now < p.until && p.quorum.Live >= p.quorum.Acks
	}
	following := 0
	for _, c := range p.slaves {
		if c.Held >= 0 {
			following++
		}
	}
	return following >= p.quorum.Acks || p.w.now < p.rejoinBy
}

// produce offers a batch to each node.
func (w *world) produce() {
	for _, n := range w.nodes {
		p := n.process
		if p == nil || p.paused || !p.admits() {
			continue
		}
		w.reach(byPromises, w.elected && w.now >= p.quorum.Until)
		durable := n.durable
		if w.chance(4) {
			n.append([]record{{id: w.unique(), continues: true}})
		}
		n.append([]record{{id: w.unique(), at: w.now}})
		n.durable = durable // a flushed master sends its records while it syncs them
		p.count()
		for i := len(p.slaves) - 1; i >= 0; i-- {
			p.feed(p.slaves[i])
		}
	}
}
