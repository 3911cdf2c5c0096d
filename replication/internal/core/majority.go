package core

import (
	"errors"
	"log/slog"
	"slices"
)

// An elected leader confirms a record although a minority of the in-sync set lacks it. doc.go has the proof. It holds
// only if each candidate asks for more than one vouching member, and release 0.7 does not. So a leader waits for the
// whole set until no member can run that release any more:
//
//  1. When the set has three members or more, and all slaves know majorities, the leader sets [State.Bound].
//  2. Each node that finds that mark in a report or a welcome saves it, too. Release 0.7 refuses to open such a store,
//     and a bound node refuses the connections of that release.
//  3. A set has spare members once the leader knows that all of its members are bound. No other node joins it.

// Majority tells how far a node is prepared for records that a minority lacks.
type Majority uint8

const (
	// Unaware nodes run release 0.7.
	Unaware Majority = iota
	// Aware nodes could still go back to it.
	Aware
	// Bound nodes have a store that it refuses.
	Bound
)

// ErrUnaware is the refusal of a node of release 0.7 by a bound one. Both nodes report it.
var ErrUnaware = errors.New("the group confirms messages by majority, which release 0.7 cannot do: " +
	"upgrade the node that runs it")

// Admit returns ErrUnaware if this node must neither answer another one nor let it follow.
func (s *State) Admit(other Majority) error {
	if s.Bound && other == Unaware {
		return ErrUnaware
	}
	return nil
}

// MaxSpare returns how many members of an in-sync set with a size may lack a confirmed record.
func MaxSpare(size int) int { return max(size-1, 0) / 2 }

// maxSpare is MaxSpare as this node knows it.
func (c *Core) maxSpare(set []Member) int {
	if c.config.Unaware {
		return 0
	}
	return MaxSpare(len(set))
}

// majority returns Report.Majority.
func (c *Core) majority() Majority {
	switch {
	case c.config.Unaware:
		return Unaware
	case c.state.Bound:
		return Bound
	}
	return Aware
}

// isBound reports whether this leader knows that a node is bound.
func (c *Core) isBound(m Member) bool {
	if m.is(c.self()) {
		return c.state.Bound
	}
	return slices.ContainsFunc(c.lead.bound, m.is)
}

// setOf returns an in-sync set as the append path of this leader counts it.
func (c *Core) setOf(members []Member) Set {
	set := Set{Slaves: slices.DeleteFunc(slices.Clone(members), c.self().is)}
	if !slices.ContainsFunc(members, func(m Member) bool { return !c.isBound(m) }) {
		set.Spare = c.maxSpare(members)
	}
	return set
}

// hearMajority takes step 2, and lets a leader note it for another node. A restored store may be unbound again.
func (c *Core) hearMajority(r *Report) {
	if r.Majority == Bound && c.majority() == Aware {
		c.state.Bound = true
		c.save()
	}
	if c.lead != nil && c.config.Elected && c.isMemberOrSlave(r.Member) {
		c.noteBound(r.Member, r.Majority == Bound)
	}
}

func (c *Core) noteBound(m Member, isBound bool) {
	if c.isBound(m) == isBound {
		return
	}
	l := c.lead
	l.bound = slices.DeleteFunc(l.bound, func(other Member) bool { return other.is(m) || !c.isMemberOrSlave(other) })
	if isBound {
		l.bound = append(l.bound, m)
	}
	c.require()
}

// advanceMajority takes step 1 at an elected leader, and sends its report to the slaves that it has welcomed before.
func (c *Core) advanceMajority() {
	if c.majority() == Aware && c.mayBind() {
		c.notice(slog.LevelInfo, "a majority of the in-sync set confirms messages from now on: "+
			"release 0.7 can no longer open this store or join the group")
		c.state.Bound = true
		c.save()
		c.surveyAnew(nil) // so that all slaves are told at once
	}
	if !c.state.Bound {
		return
	}
	for i := range c.seen.Slaves {
		s := &c.seen.Slaves[i]
		switch k := c.contactAt(s.Address); {
		case s.Held < 0 || c.isBound(s.Member):
		case s.Majority == Bound:
			c.noteBound(s.Member, true)
		case k != nil && s.Majority == Aware:
			c.ask(k, retryInterval)
		}
	}
}

// mayBind reports whether a majority would help, and no node that is in touch would be shut out.
func (c *Core) mayBind() bool {
	isAbsent := func(m Member) bool { return !c.holds(m, 0) }
	isUnaware := func(s Slave) bool { return s.Majority == Unaware }
	set := c.lead.stored
	return c.maxSpare(set) > 0 && !slices.ContainsFunc(set, isAbsent) && !slices.ContainsFunc(c.seen.Slaves, isUnaware)
}
