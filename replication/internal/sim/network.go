package sim

import (
	"errors"
	"slices"
	"time"

	"github.com/warmlog/warmlog/replication/internal/core"
)

var (
	errReset   = errors.New("connection reset")
	errTimeout = errors.New("no answer")
)

// delay returns the time that a message between two nodes takes.
func (w *world) delay(from, to *node) time.Duration {
	if from.slow || to.slow {
		return w.between(100*time.Millisecond, 400*time.Millisecond)
	}
	return w.between(time.Millisecond, 20*time.Millisecond)
}

// send calls a function when a message has arrived, unless the link is cut.
func (w *world) send(from, to *node, arrive func()) {
	w.after(w.delay(from, to), func() {
		if !w.cut[from.index][to.index] {
			arrive()
		}
	})
}

// call runs a function in the process of another node. It gets a function for each answer, which runs in this process.
// If none arrives in time, failed is called instead.
func (p *process) call(address string, failed func(error), serve func(server *process, answer func(func()))) {
	w, to, done := p.w, p.w.nodeAt(address), false
	if p.checkDial(address); core.IsDropped(address) {
		w.after(0, func() { p.run(func() { failed(core.ErrDropped) }) })
		return
	}
	answer := func(f func()) {
		w.send(to, p.node, func() {
			p.run(func() {
				if !done {
					done = true
					f()
				}
			})
		})
	}
	w.after(p.options.deadAfter, func() {
		if !done {
			done = true
			p.run(func() { failed(errTimeout) })
		}
	})
	if to == nil {
		return
	}
	w.send(p.node, to, func() {
		if server := to.process; server != nil && to.acceptsAt(address) {
			server.run(func() { serve(server, answer) })
		} else {
			w.oracle.deposed = w.oracle.deposed || to.process != nil
			answer(func() { failed(core.ErrDown) })
		}
	})
}

// acceptsAt reports whether a connection to an address reaches the node.
func (n *node) acceptsAt(address string) bool { return n.address == address && !n.unreachable }

// ask exchanges reports with another node.
func (p *process) ask(address string, survey int) {
	ours := p.core.Report()
	failed := func(err error) { _ = p.step(core.Answered{Address: address, Survey: survey, Err: err}) }
	p.call(address, failed, func(server *process, answer func(func())) {
		if _ = server.step(core.Heard{Report: ours}); !server.isAlive() {
			answer(func() { failed(errReset) })
			return
		}
		theirs := server.core.Report()
		answer(func() { _ = p.step(core.Answered{Address: address, Survey: survey, Report: theirs}) })
	})
}

// offer is a welcome with the disk of its sender.
type offer struct {
	core.Welcomed
	disk
}

// offerTo returns where the log of another node continues.
func (p *process) offerTo(
	theirs *core.History, place func(ours, theirs *core.History) (int64, bool, error),
) (offer, error) {
	ours := core.History{Epochs: p.state.Epochs, Min: p.min, End: p.end()}
	theirs.Epochs = ours.EpochsOf(theirs)
	shared, startsOver, err := place(&ours, theirs)
	from := shared
	if startsOver {
		from = ours.Min
	}
	return offer{disk: p.disk, Welcomed: core.Welcomed{
		Name: p.name, Address: p.address, Epochs: ours.Epochs, Keep: shared, From: from, End: ours.End,
		Term: p.state.Term, Policy: p.state.Policy, Flush: p.options.ackFlushed || p.options.flushed,
		StartOver: startsOver, Removals: p.state.Removals,
	}}, err
}

// accept compares the common part of both logs, and lets the core decide on an offer.
func (p *process) accept(o *offer, compared int64) error {
	if o.StartOver {
		return p.startOver(o)
	}
	if !slices.Equal(p.log[:compared], o.log[:compared]) {
		if p.w.checkFork(p.node, o); p.differs(&o.disk, compared) {
			return core.ErrDiverged
		}
		// The logs differ only where one of them has expired, which no node can see.
		p.changeDisk(func() { p.log = slices.Concat(o.log[:compared], p.log[compared:]) })
	}
	return p.step(o.Welcomed)
}

// copyFrom executes a Copy. The records arrive in two parts, so that it can be interrupted.
func (p *process) copyFrom(source string, wantsLog bool) {
	role, ours := p.role, p.core.Report()
	finish := func(result core.Copied) {
		if result.Address = source; p.role == role {
			_ = p.step(result)
		}
	}
	failed := func(err error) { finish(core.Copied{Err: err}) }
	p.call(source, failed, func(server *process, answer func(func())) {
		o, compared, err := server.supply(ours, wantsLog)
		theirs := server.core.Report()
		answer(func() {
			if p.role != role {
				return
			}
			if err == nil {
				err = p.accept(&o, compared)
			}
			if err != nil || o.From == o.End {
				finish(core.Copied{Report: &theirs, Err: err})
				return
			}
			p.limit = o.visible
			p.append(o.log[o.From : (o.From+o.End)/2])
			p.call(source, failed, func(same *process, answer func(func())) {
				interrupted := same != server || same.takeCorruption()
				answer(func() {
					if interrupted || p.broken {
						failed(errReset)
					} else if p.role == role {
						p.append(o.log[p.end():o.End])
						finish(core.Copied{Report: &theirs})
					}
				})
			})
		})
	})
}

// supply answers a Copy. It also returns the end of the part that both logs must have in common.
func (p *process) supply(theirs core.Report, wantsLog bool) (o offer, compared int64, err error) {
	if _ = p.step(core.Heard{Report: theirs}); p.serves || !p.isAlive() {
		return o, 0, core.ErrRefused
	}
	log := &theirs.Log
	o, err = p.offerTo(log, (*core.History).Supply)
	o.Copy, compared = true, o.From
	if !wantsLog {
		o.StartOver = false
		o.Epochs, o.Keep, o.From, o.End = log.Epochs, log.End, log.End, log.End
		return o, max(0, min(p.state.Epochs.Shared(log.Epochs, log.End), p.end())), nil
	}
	return o, compared, err
}

// takeCorruption reports whether a transfer meets a corrupt record. The next one finds it repaired or passed on.
func (n *node) takeCorruption() bool {
	corrupt := n.corrupt
	n.corrupt = false
	return corrupt
}

// connection is that of a slave with its master. Its messages keep their order. After a loss it stays silent.
type connection struct {
	w      *world
	slave  *process
	to     *node
	master *process // nil: the hello has not arrived
	hello  core.Report

	up, down  stream
	heartbeat time.Duration // the longest time between two messages

	// At the slave.
	placed bool
	flush  bool  // see core.Welcomed
	shown  int64 // see core.Policy; core.Never if the master confirms nothing
	// At the master.
	core.Slave
	welcomed bool
	sent     int64
	promise  core.Time
}

// stream is one direction of a connection.
type stream struct {
	free  core.Time // when the last message arrives
	sent  core.Time
	heard core.Time
	lost  bool
}

// carry calls a function when a message has arrived.
func (c *connection) carry(s *stream, arrive func()) {
	w := c.w
	s.sent, s.free = w.now, max(s.free, w.now+w.delay(c.slave.node, c.to))
	w.after(s.free-w.now, func() {
		if s.lost = s.lost || w.cut[c.slave.index][c.to.index]; !s.lost {
			arrive()
		}
	})
}

// toSlave calls a function in the slave, if it still has the connection.
func (c *connection) toSlave(f func()) {
	receive := func() {
		if c.slave.link == c {
			c.down.heard = c.w.now
			f()
		}
	}
	c.carry(&c.down, func() { c.slave.run(receive) })
}

// toMaster calls a function in the master, if it still has the connection.
func (c *connection) toMaster(f func()) {
	receive := func() {
		if slices.Contains(c.master.slaves, c) {
			c.up.heard = c.w.now
			f()
		}
	}
	c.carry(&c.up, func() {
		if c.master != nil {
			c.master.run(receive)
		}
	})
}

func (p *process) closeConnections() {
	p.disconnect()
	p.dropSlaves()
}

func (p *process) dropSlaves() {
	for len(p.slaves) > 0 {
		p.drop(p.slaves[0], nil)
	}
}

// checkConnections sends heartbeats, and ends connections that have been silent for too long.
func (p *process) checkConnections() {
	now := p.w.now
	if c := p.link; c != nil && now-c.down.heard > p.options.deadAfter {
		p.reconnect("")
	} else if c != nil && now-c.up.sent >= c.heartbeat {
		c.toMaster(func() {})
	}
	for i := len(p.slaves) - 1; i >= 0; i-- {
		switch c := p.slaves[i]; {
		case now-c.up.heard > p.options.deadAfter:
			p.drop(c, nil)
		case now-c.down.sent >= c.heartbeat:
			p.feed(c)
		}
	}
}
