package core

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"
)

// handOver is the planned end of a leadership. The store refuses new messages, and those that it has accepted get a
// moment to be confirmed.
type handOver struct{ since Time }

// maxHandOverWait is that moment for a [HandOver]. Work queues wait as long for a slave before they go on without it.
const maxHandOverWait = time.Second

// departure is the planned end of a node.
type departure struct {
	since Time
	done  bool
}

var errUnrelieved = errors.New("no other member has taken over")

func (HandOver) apply(c *Core) {
	e := &c.election
	isRunning := e.handedOver
	e.handedOver = true
	switch {
	case c.lead == nil && e.unrelieved: // an earlier request has only made it resign, so it may lead again
		if !isRunning {
			c.finishHandOver(errUnrelieved)
		}
	case !c.config.Elected || c.lead == nil:
		c.finishHandOver(nil)
	case !slices.ContainsFunc(c.lead.stored, c.canSucceed):
		c.finishHandOver(errors.New("no other member of the in-sync set can take over"))
	default:
		e.unrelieved = true
		c.startHandOver()
	}
}

func (c *Core) finishHandOver(err error) {
	if c.election.handedOver {
		c.election.handedOver = false
		c.do(Done{Request: ToHandOver, Err: err})
	}
}

// canSucceed reports whether a member of the in-sync set is another node that follows and keeps up.
func (c *Core) canSucceed(m Member) bool { return findSlave(c.seen.Slaves, m) != nil && c.keepsUp(m) }

func (c *Core) startHandOver() {
	if c.lead.handOver == nil {
		c.lead.handOver = &handOver{since: c.now}
		c.do(Pause{})
	}
}

// advanceHandOver resigns when a hand-over has waited for the last acknowledgements. It also lets a leader go that
// refuses producers, if another member might not.
func (c *Core) advanceHandOver() {
	l, e := c.lead, &c.election
	if h := l.handOver; h != nil {
		limit := patience
		if e.handedOver {
			limit = maxHandOverWait
		}
		isConfirmed := c.seen.Visible >= c.seen.End && !c.seen.Buffered
		if isConfirmed || !l.open || c.now-h.since >= limit {
			c.resign(nil)
			e.abstain(c.now + 2*hesitation)
		}
		return
	}
	if l.live >= c.state.Policy.Acks {
		l.supported = c.now
	}
	// A new leader only assumes that its members are live.
	if l.open && l.live >= c.state.Policy.Acks && len(c.seen.Slaves) >= c.state.Policy.Acks {
		e.isolations = 0
	}
	switch {
	case c.now < e.yieldAgain:
	case c.now-l.supported >= c.config.DeadAfter/2:
		c.checkIsolation()
	case c.seen.Full:
		c.lookForSpace()
	}
}

// maxYieldInterval limits the time between two attempts of an isolated leader to let others lead.
const maxYieldInterval = 5 * time.Minute

// checkIsolation gives up the lease of a leader with too few members, if the other nodes may confirm records under
// another one. Silent nodes may reach each other and the lease. A node that answers but does not connect cannot reach
// this one, which could still be its slave. If none takes over, this node leads again, and tries less often.
func (c *Core) checkIsolation() {
	l, e := c.lead, &c.election
	nodes, hasSuccessor, canFollow := len(c.seen.Slaves), false, false
	members := c.located(l.stored) // the set keeps the former name of a member until that connects
	for i := range c.contacts {
		k := &c.contacts[i]
		c.noteStray(k)
		if c.isSlave(k) {
			continue
		}
		c.ask(k, idleInterval)
		switch {
		case k.err != nil && !errors.Is(k.err, ErrDown) && k.asked > l.supported:
			nodes++
			hasSuccessor = hasSuccessor || slices.ContainsFunc(members, k.is)
		case k.stray != 0 && k.answered-k.stray >= c.config.DeadAfter/2: // a node that has just started needs a moment
			nodes++
			if slices.ContainsFunc(members, k.report.Member.is) {
				hasSuccessor, canFollow = true, true
			}
		}
	}
	if canFollow {
		nodes++
	}
	if hasSuccessor && nodes > c.state.Policy.Acks {
		e.yieldAgain = c.now + min(maxYieldInterval, c.config.DeadAfter<<min(e.isolations, 8))
		e.isolations++
		c.resign(fmt.Errorf("too few members reach this node at %q: they get a chance to elect another leader",
			c.config.Address))
	}
}

// noteStray updates since when a node answers, could store records, and still does not connect to this leader.
func (c *Core) noteStray(k *contact) {
	r, supported := k.report, c.lead.supported
	isFit := r != nil && !r.Full && !r.Stuck && !r.Leaving && r.Member.Name != c.config.Name
	switch {
	case !isFit || k.answered <= supported || c.isSlave(k):
		k.stray = 0
	case k.stray <= supported:
		k.stray = k.answered
	}
}

// lookForSpace begins a hand-over if the store of another member accepts producers. If all are full, the leader stays:
// only a leader lets consumers and operators free space.
func (c *Core) lookForSpace() {
	l, e := c.lead, &c.election
	for i := range c.contacts {
		k := &c.contacts[i]
		r := k.report
		hasSpace := r != nil && !r.Full && r.Term == c.state.Term && c.now-k.asked < idleInterval
		if hasSpace && slices.ContainsFunc(l.stored, func(m Member) bool { return k.is(m) && c.canSucceed(m) }) {
			c.notice(slog.LevelWarn, "the store refuses messages: another member takes over",
				slog.String("member", k.name))
			e.yieldAgain = c.now + 2*c.grace()
			c.startHandOver()
			return
		}
		c.ask(k, idleInterval)
	}
}

func (Leave) apply(c *Core) {
	c.leaving = &departure{since: c.now}
	c.finishPromotion(ErrClosed)
	c.finishHandOver(ErrClosed)
	if !c.config.Elected {
		return
	}
	switch {
	case c.lead != nil:
		c.startHandOver()
	case c.attempt != nil:
		c.abandon(ErrClosed)
		c.contacts = nil
	case c.seen.Linked: // the leader need not wait for this member
		c.contacts = []contact{{address: c.link.accepted}}
		c.ask(&c.contacts[0], 0)
	default:
		c.tellFormerFollowers()
	}
}

// tellFormerFollowers is for a node that leaves right after a hand-over. Its successor cannot begin until it knows that
// its promise has ended, and would then wait for this member.
func (c *Core) tellFormerFollowers() {
	c.contacts = slices.DeleteFunc(c.contacts, func(k contact) bool { return !k.promised })
	c.survey++ // an earlier request has an earlier report
	for i := range c.contacts {
		c.contacts[i].asking = false
		c.ask(&c.contacts[i], 0)
	}
}

// advanceDeparture ends a Leave when the lease is released and the other nodes are told, or when that takes too long.
func (c *Core) advanceDeparture() {
	d, e := c.leaving, &c.election
	waited := c.now - d.since
	hasLease := e.lease.Epoch != 0 || e.acquiring || e.releasing
	telling := c.config.Elected && slices.ContainsFunc(c.contacts, func(k contact) bool { return k.asking })
	if d.done || hasLease && waited < c.config.DeadAfter+patience || telling && waited < idleInterval {
		return
	}
	d.done = true
	c.do(Done{Request: ToLeave})
}
