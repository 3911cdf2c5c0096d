package core

import (
	"slices"
)

// Status is the state of a core, as others may see it.
type Status struct {
	Role Role
	// Master is set for a leader, and for a candidate that is the master by its configuration or has led in its term.
	Master bool
	// Waiting is why such a node accepts no messages yet, or what a follower waits for before it takes over.
	Waiting string
	// InSync are the names of an elected leader and of the members that keep up, in ascending order.
	InSync []string
	Loss   string // what a forced promotion or an election may have lost: see loss.go
	// Unelected is why the node has not become the leader while the lease is vacant, or nil.
	Unelected error
	// Lease is the epoch of the lease that the node has, or 0. Vacant is set while no other node is known to have it.
	Lease  int64
	Vacant bool
	// Acks is the number of slaves that the node waits for as the leader, or would. Restore is as in [Policy].
	Acks, Restore int
	// ReplacedDefault is the default for a group like this one while a SetAcks has replaced it, and otherwise 0.
	ReplacedDefault int
	// LacksSuccessor is set at an elected leader that no other node could replace now.
	LacksSuccessor bool
	// KnowsOthers is set if the options or the state name another node that was not removed.
	KnowsOthers bool
	// Departing is the Config.Run of a node that must not follow, because this leader is removing it.
	Departing string
}

// Status returns the current status.
func (c *Core) Status() Status {
	next := c.nextAcks()
	s := Status{Role: c.role, Master: c.IsMaster(), Loss: c.loss, Acks: next.acks, Restore: next.restore}
	switch a, l := c.attempt, c.lead; {
	case c.resume != 0:
		s.Waiting = "it cannot change its role or save its state"
	case a != nil && a.grant == byLease && c.role == Follower && c.seen.Linked &&
		c.state.Term.Number > c.election.cluster.Epoch:
		// It follows a later leader than the lease has shown it, and its election only waits for the lease to answer.
	case a != nil && a.copying != "":
		s.Waiting = "it copies what it lacks from " + a.copying
	case a != nil && a.obstacle != none:
		s.Waiting = c.explainObstacle()
	case a != nil:
		s.Waiting = "it compares its log with those of the other nodes"
	case l != nil && l.handOver != nil:
		s.Waiting = "it hands over to another member"
	case l != nil && !l.open:
		s.Waiting = "the in-sync set does not have the whole log yet"
	}
	s.LacksSuccessor, s.ReplacedDefault, s.Departing = c.lacksSuccessor(), c.replacedDefault(), c.departing()
	s.KnowsOthers = slices.ContainsFunc(c.contacts, func(k contact) bool {
		return k.name != c.config.Name && !c.state.Removals.has(k.name, k.address)
	})
	s.Lease, s.Vacant = c.election.lease.Epoch, c.isVacant()
	if s.Vacant {
		s.Unelected = c.election.problem
	}
	if c.lead != nil && c.config.Elected {
		for _, m := range c.lead.stored {
			if m.is(c.self()) || c.keepsUp(m) {
				s.InSync = append(s.InSync, m.Name)
			}
		}
		slices.Sort(s.InSync)
	}
	return s
}

// IsMaster returns Status().Master.
func (c *Core) IsMaster() bool {
	a := c.attempt
	return c.role == Leader || c.role == Candidate && (a.grant == byConfiguration || a.again) ||
		c.resume != 0 && c.isMaster()
}
