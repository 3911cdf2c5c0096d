package sim

import (
	"errors"
	"slices"
	"time"

	"github.com/warmlog/warmlog/replication/internal/core"
)

// process is one run of a node. It drives a core as package replication does.
type process struct {
	*node
	core     *core.Core
	seen     core.Observed
	asks     []core.Ask
	position int64 // of its reader
	began    core.Time
	// mayLowerTo is the lowest number of acks that the operator has asked this process for.
	mayLowerTo int
	// successor is the log for which this one starts over, or nil.
	successor *disk

	paused  bool
	backlog []func() // of a paused process
	leaving bool
	// crashIn is the number of actions after which the process is killed; 0: never.
	crashIn int

	// role counts the calls of Follow and Stand. What an earlier role has begun has ended.
	role  int
	leads bool
	follower
	master

	revision    int64 // of the last state of the lease that was sent to the process
	watching    bool  // it is on its way
	promoting   bool
	promoted    *error    // the result of the last promotion; nil: it runs
	forcedSince core.Time // when the operator has last asked for a take-over
}

var errDisk = errors.New("the disk has failed")

func (p *process) isAlive() bool { return p.process == p }

// run calls a function in the process: now, when it is resumed, or never.
func (p *process) run(f func()) {
	switch {
	case !p.isAlive():
	case p.paused:
		p.backlog = append(p.backlog, f)
	default:
		f()
	}
}

// after calls a function after a time, unless the role has changed.
func (p *process) after(d time.Duration, f func()) {
	role := p.role
	p.w.after(d, func() {
		p.run(func() {
			if p.role == role {
				f()
			}
		})
	})
}

func (p *process) tick() {
	var again func()
	look := func() {
		if p.w.chance(4) {
			p.durable = p.end()
		}
		if p.w.expires && p.w.chance(4<<p.index) {
			p.expireSome()
		}
		p.checkConnections()
		p.watchLease()
		p.settle()
		p.w.after(tickInterval, again)
	}
	again = func() { p.run(look) }
	p.settle()
	p.w.after(p.w.between(0, tickInterval), again)
}

// kill ends the process at once. Its kernel closes the connections if the machine goes on.
func (p *process) kill(closes bool) {
	if closes {
		p.closeConnections()
	}
	p.process, p.disturbed = nil, p.w.now
}

// step delivers an event. It returns the refusal or the failure that follows from it.
func (p *process) step(e core.Event) error {
	p.settle()
	if !p.isAlive() {
		return errReset
	}
	if p.w.trace != nil {
		p.w.logf(p.node, "<- %T %+v", e, e)
	}
	err := p.execute(p.core.Step(p.w.now, e))
	if p.settle(); !p.isAlive() {
		return errReset
	}
	return err
}

// settle lets the core observe the node until it has nothing more to do.
func (p *process) settle() {
	const maxRounds = 100
	for round := 0; p.isAlive(); round++ {
		p.observe()
		actions := p.core.Step(p.w.now, &p.seen)
		if round == maxRounds {
			p.w.fail(Liveness, "the core of %s does not come to rest", p.name)
		}
		if len(actions) == 0 || round == maxRounds || p.execute(actions) != nil {
			break
		}
	}
	for _, a := range p.asks {
		if p.isAlive() {
			p.ask(a.Address, a.Survey)
		}
	}
	p.asks = p.asks[:0]
}

func (p *process) observe() {
	p.read()
	p.seen = core.Observed{
		Min: p.min, End: p.end(), Whole: p.whole(p.end()), Visible: p.visible, Full: p.full || p.broken,
		Linked: p.link != nil && p.link.placed, Promised: p.promised, Slaves: p.appendSlaves(p.seen.Slaves[:0]),
	}
	if p.broken {
		p.seen.Failed = errDisk
	}
}

// execute executes the actions of one step. The process can die between any two.
func (p *process) execute(actions []core.Action) (err error) {
	p.w.totals.Steps++
	var failure error
	for _, a := range actions {
		if p.mayCrash(); !p.isAlive() {
			return errReset
		}
		if p.w.ambush.awaited != 0 {
			p.w.noteTransition(p.node, transitionOf(a))
		}
		if p.w.trace != nil {
			p.w.logf(p.node, "   %T %+v", a, a)
		}
		switch a := a.(type) {
		case core.Change:
			if failure == nil {
				failure = p.change(a)
			}
		case core.Refuse:
			err = a.Err
		default:
			p.begin(a)
		}
	}
	if failure != nil && p.isAlive() {
		_ = p.execute(p.core.Step(p.w.now, core.Failed{State: p.state, Err: failure}))
		return failure
	}
	return err
}

// mayCrash is a place where the process can die.
func (p *process) mayCrash() {
	if p.crashIn--; p.crashIn == 0 {
		p.w.crash(p)
	}
}

func (p *process) change(c core.Change) error {
	switch c := c.(type) {
	case core.Follow:
		p.changeRole(false)
		p.follow(c.Address)
	case core.Stand:
		p.changeRole(true)
	case core.Serve:
		p.serve()
	case core.Open:
		p.openLog()
	case core.Pause:
		p.refuses = true
	case core.Require:
		if c.Reconnect {
			p.reconnectSlaves()
		}
		p.quorum = c.Quorum
		p.count()
	default:
		return p.write(c)
	}
	return nil
}

// write executes a change of the disk.
func (p *process) write(c core.Change) error {
	if p.broken {
		return errDisk
	}
	switch c := c.(type) {
	case core.Truncate:
		p.w.checkReport(p, c)
		p.truncate(c.To)
	case core.Clear:
		p.w.forgetExpired(p.node)
		p.truncate(0)
	case core.Sync:
		p.durable = p.end()
	case core.Save:
		old := p.state
		p.w.checkTerm(p, c.State.Term)
		p.state = c.State
		p.suspect = p.suspect && c.State.Doubt != ""
		if c.State.Own != old.Own {
			p.w.excuseUnknownAcks(p, old.Policy.Acks)
			p.w.checkPromotion(p)
			p.w.noteEpoch(p)
		}
		p.w.reach(reclaimed, c.State.Promoted && !old.Promoted && c.State.Led != c.State.Term)
	}
	return nil
}

func (p *process) truncate(to int64) {
	before := p.disk
	p.w.checkTruncation(p, to)
	p.cut(to)
	if p.durable = to; p.successor != nil {
		p.w.noteLoss(p.node, &before)
	}
}

func (p *process) changeRole(leads bool) {
	p.closeConnections()
	if p.open {
		p.durable = p.end()
	}
	if leads {
		p.limit = p.visible
	}
	p.role++
	p.leads, p.master = leads, master{}
}

// begin begins an action that does not change this node.
func (p *process) begin(a core.Action) {
	switch a := a.(type) {
	case core.Ask:
		p.asks = append(p.asks, a)
	case core.Copy:
		p.after(0, func() { p.copyFrom(a.Address, a.Log) })
	case core.Disconnect:
		if i := slices.IndexFunc(p.slaves, func(c *connection) bool { return c.Name == a.Name }); i >= 0 {
			p.drop(p.slaves[i], nil)
		}
	case core.Share:
		p.share(a.Slaves)
	case core.Done:
		p.finish(a)
	case core.Notice:
	default:
		p.callLease(a)
	}
}

func (p *process) finish(d core.Done) {
	switch d.Request {
	case core.ToPromote:
		p.promoted = &d.Err
	case core.ToRemove:
		p.w.reach(removedNode, d.Err == nil)
	case core.ToLeave:
		p.w.after(0, func() { p.run(p.close) })
	}
}

// stop begins a planned stop.
func (p *process) stop() {
	if !p.leaving {
		p.leaving, p.disturbed = true, p.w.now
		_ = p.step(core.Leave{})
	}
}

func (p *process) close() {
	p.closeConnections()
	if !p.broken {
		p.durable = p.end()
		_ = p.execute(p.core.Step(p.w.now, core.Closed{}))
	}
	p.kill(true)
}

// promote asks the node to take over, unless it is doing that.
func (p *process) promote(force bool) {
	if p.promoting && p.promoted == nil {
		return
	}
	p.w.oracle.forced = p.w.oracle.forced || force
	p.promoting, p.promoted, p.forcedSince = true, nil, p.w.now
	_ = p.step(core.Promote{Force: force, Master: p.configured})
}

// demote tells the node to follow another one, unless a lease chooses the master.
func (p *process) demote(master *node) {
	if !p.w.elected && master != p.node {
		p.w.reach(demoted, p.open)
		p.configured, p.w.oracle.demoted = master.address, true
		_ = p.step(core.Demote{})
	}
}

func (p *process) resume() {
	backlog := p.backlog
	p.paused, p.backlog, p.disturbed = false, nil, p.w.now
	for _, f := range backlog {
		p.run(f)
	}
}
