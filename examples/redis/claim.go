package main

import (
	"slices"

	"github.com/warmlog/warmlog/group"
)

// maxClaim limits the entries of one command, each of which takes claimCost bytes.
const maxClaim, claimCost = 10_000, 1 << 10

// claim collects the entries that a consumer takes from others.
type claim struct {
	subscription
	group.ClaimOptions // SameAttempt is JUSTID
	minIdle            int64
	first              int64 // the offset at which the stream begins
	idle               []group.Lease
	gone               []id
}

// newClaim parses key group consumer min-idle.
func (c *client) newClaim() *claim {
	c.args.atLeast(5)
	m := &claim{subscription: c.subscription(c.args.text(), c.args.text())}
	m.Holder, m.minIdle = c.args.consumer(), c.args.amount("min-idle-time")
	m.first, _ = c.bounds(m.topic)
	return m
}

func (m *claim) consider(l group.Lease) {
	if l.Offset < m.first {
		m.gone = append(m.gone, m.idAt(l.Offset))
	} else if m.c.idle(l) >= m.minIdle {
		m.idle = append(m.idle, l)
	}
}

// take claims the idle entries, and acknowledges those that were trimmed.
func (m *claim) take() []group.Lease {
	if len(m.idle) > 0 {
		m.meet(m.Holder)
	}
	m.acknowledge(m.gone)
	return must(m.Claim(m.c.ctx, m.ClaimOptions, m.idle...))
}

func (m *claim) reply(claimed []group.Lease) {
	m.c.array(len(claimed))
	for _, l := range claimed {
		if m.c.spill(); m.SameAttempt {
			m.c.id(m.idAt(l.Offset))
		} else {
			m.repeat(l.Offset)
		}
	}
}

// XCLAIM key group consumer min-idle id ... [JUSTID]
func (c *client) xclaim() {
	m := c.newClaim()
	m.mustExist()
	var ids []id
	for len(c.args) > 0 && !c.args.beginsWithLetter() {
		ids = append(ids, c.args.id())
	}
	m.SameAttempt = c.args.has("JUSTID")
	c.args.end()
	require(len(ids) <= maxClaim, "ERR XCLAIM takes at most 10,000 IDs")
	defer c.borrow(len(ids) * claimCost)()
	var claimed []group.Lease
	for _, given := range ids {
		if !m.names(given) {
			continue
		}
		isGiven := func(l group.Lease) bool { return uint64(l.Offset) == given.seq }
		if slices.ContainsFunc(m.idle, isGiven) { // Redis claims it again
			claimed, m.idle = append(claimed, m.take()...), nil
		}
		for l, err := range m.Pending(c.ctx, m.topic, 0, int64(given.seq)) {
			if isGiven(must(l, err)) {
				m.consider(l)
			}
			break
		}
	}
	m.reply(append(claimed, m.take()...))
}

// XAUTOCLAIM key group consumer min-idle start [COUNT count] [JUSTID]
func (c *client) xautoclaim() {
	m, start, count := c.newClaim(), c.args.start(), 100
	if m.SameAttempt = c.args.has("JUSTID"); c.args.has("COUNT") {
		count = int(min(c.args.amount("COUNT"), maxClaim))
	}
	m.SameAttempt = m.SameAttempt || c.args.has("JUSTID")
	c.args.end()
	require(count > 0, "ERR COUNT must be > 0")
	defer c.borrow(count * claimCost)()
	var cursor id
	tries := 10 * count // Redis looks at so many entries
	for l := range m.pending(start, nil) {
		if tries--; tries < 0 || len(m.idle)+len(m.gone) == count {
			cursor = m.idAt(l.Offset)
			break
		}
		m.consider(l)
	}
	claimed := m.take()
	c.array(3)
	c.id(cursor)
	m.reply(claimed)
	c.array(len(m.gone))
	for _, i := range m.gone {
		c.id(i)
	}
}
