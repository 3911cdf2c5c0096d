package core

import (
	"log/slog"
	"slices"
)

// A node whose options name no number of slaves has a default:
//
//   - In static mode it is one slave, if the options list a replica.
//   - With a lease it follows the largest in-sync set that the group has had: see defaultFor. It must not fall with the
//     set, or two failures in a row would leave a single copy. So only a removal lowers it.
//
// The default becomes the number of the group like any other. It never replaces a number that an operator has set by
// SetAcks, and it gives way to one in the options of a leader.
//
// An elected leader raises the number within its epoch, and keeps the connections of its slaves. That is safe because
// an election relies on the size of the in-sync set, and not on the number. The slaves only have to learn it for the
// time after a fail-over, so the leader sends them its report.

// Source tells where the number of slaves in a [Policy] is from.
type Source uint8

const (
	// FromOperator is a SetAcks if Policy.Changed is set. Otherwise the source is unknown.
	FromOperator Source = iota
	FromOptions
	FromDefault
)

// isChosen reports whether an operator has set the number, so that no default applies.
func (p *Policy) isChosen() bool { return p.Changed && p.Source == FromOperator }

// defaultFor returns the default for an elected group with a number of nodes. Together with the leader, that many
// slaves outlast as many failures as voters on the same machines do.
func defaultFor(nodes int) int { return min((nodes-1)/2, 2) }

// defaultAcks returns the number that the default of this node asks for now, or 0 if its options name one.
func (c *Core) defaultAcks() int {
	var set []Member // none while a leader that has compared its log again has the union of two sets
	switch a, l := c.attempt, c.lead; {
	case !c.config.DefaultAcks:
		return 0
	case !c.config.Elected:
		return c.staticDefault()
	case a != nil && !a.again:
		set = a.members
	case l != nil && l.possible == nil:
		set = l.stored
	}
	members := 0
	for _, m := range set {
		if !c.state.Removals.has(m.Name, m.Address) {
			members++
		}
	}
	return defaultFor(max(members, c.listedNodes()))
}

// staticDefault returns 1 if the options list a replica. All nodes may share one list, which then has this one, too.
func (c *Core) staticDefault() int {
	if slices.ContainsFunc(c.config.Replicas, func(address string) bool {
		return address != c.config.Address && c.state.Names[address] != c.config.Name
	}) {
		return 1
	}
	return 0
}

// defaultWithout returns the default for the known nodes of an elected group, except for one of them.
func (c *Core) defaultWithout(node Removed) int {
	nodes := 1
	for name, address := range c.state.Slaves {
		if !c.state.Removals.has(name, address) && !node.is(Member{Name: name, Address: address}) {
			nodes++
		}
	}
	return defaultFor(nodes)
}

// replacedDefault returns Status.ReplacedDefault.
func (c *Core) replacedDefault() int {
	switch {
	case !c.state.Policy.isChosen():
		return 0
	case c.config.Elected:
		return c.defaultWithout(Removed{})
	}
	return c.staticDefault()
}

// followsSize reports whether the number of a policy depends on the size of the group at this node.
func (c *Core) followsSize(p *Policy) bool {
	return c.config.Elected && c.config.DefaultAcks && p.Source == FromDefault
}

// keptAcks returns how much of the group's number an epoch of this node has to keep.
func (c *Core) keptAcks(group *Policy) int {
	a, normal := c.attempt, group.number().normal()
	hasShrunk := c.removal != nil && c.removal.isSaved
	wasStatic := a != nil && a.replaces && !a.forced
	switch {
	case group.Source == FromDefault && !c.config.DefaultAcks && !group.Changed:
		return 0 // after a change, the options may be the older of the two
	case c.followsSize(group) && (hasShrunk || wasStatic):
		return min(normal, c.defaultWithout(Removed{}))
	}
	return normal
}

// sourceOf returns the source of a number that follows that of the group, unless it is from a SetAcks.
func (c *Core) sourceOf(next number, group *Policy) Source {
	switch {
	case group.isChosen() && next.normal() == group.number().normal():
		return FromOperator
	case c.config.DefaultAcks && (group.Source == FromDefault || next.normal() <= c.defaultAcks()):
		return FromDefault
	}
	return FromOptions
}

// advanceDefault adapts the number of an elected leader to the size of its group. It reports whether the leader begins
// another epoch, which a lower number needs.
func (c *Core) advanceDefault() (renumbers bool) {
	p := &c.state.Policy
	if !c.config.DefaultAcks || p.isChosen() {
		return false
	}
	switch normal, due, next := p.number().normal(), c.defaultAcks(), c.nextAcks(); {
	case next.normal() < normal:
		c.renumber(false)
		return true
	case due > normal:
		c.notice(slog.LevelInfo, "the in-sync set has grown: more slaves must have a message from now on",
			slog.Int("from", normal), slog.Int("in-sync", next.normal()))
		p.Acks, p.Restore, p.Source = next.acks, next.restore, FromDefault
		c.require()
		c.save()
		c.surveyAnew(nil) // so that all slaves are told at once
	case due == normal && p.Source != FromDefault: // it has the number from a node that saves no source
		p.Source = FromDefault
		c.save()
	}
	c.spreadDefault()
	return false
}

// spreadDefault sends the report of a leader to the slaves that may have been welcomed with a lower number.
func (c *Core) spreadDefault() {
	p := &c.state.Policy
	if p.Source != FromDefault || p.number().normal() == 0 {
		return
	}
	for i := range c.contacts {
		k := &c.contacts[i]
		// A welcome that is still on its way would replace the number again.
		isWelcomed := slices.ContainsFunc(c.seen.Slaves, func(s Slave) bool { return k.is(s.Member) && s.Held >= 0 })
		if isWelcomed && (k.report == nil || k.report.number().normal() < p.number().normal()) {
			c.ask(k, idleInterval)
		}
	}
}

// learnDefault saves the default that the leader of this follower has reached since its welcome.
func (c *Core) learnDefault(r *Report) {
	p := &c.state.Policy
	isLeader := r.Role == Leader && r.Log.Epochs.Last().Is(c.state.Epochs.Last())
	if c.role == Follower && isLeader && r.AcksSource == FromDefault && r.isAbove(p) {
		p.Acks, p.Restore, p.Source = r.Acks, r.Restore, FromDefault
		c.save()
	}
}
