package core

import "slices"

// isSuccessor reports whether a member of the in-sync set could vouch in an election if this leader stopped now.
//
// The set alone does not show that. It keeps a member that has restarted quickly, maybe without the end of its log, and
// one that Acks needs. It also still has a member whose removal is on its way to the lease.
func (c *Core) isSuccessor(m Member) bool {
	l, s := c.lead, findSlave(c.seen.Slaves, m)
	if l.change != nil && !slices.ContainsFunc(l.change.members, m.is) {
		return false
	}
	return s != nil && c.keepsUp(m) && s.Held >= c.state.Epochs.Last().Start && l.caughtUp(m) >= s.Since
}

// lacksSuccessor returns Status.LacksSuccessor.
func (c *Core) lacksSuccessor() bool {
	if !c.config.Elected || c.lead == nil {
		return false
	}
	set := c.lead.stored
	return len(set)-1-len(c.lagging()) <= MaxSpare(len(set))
}

// lagging returns Report.Lagging.
func (c *Core) lagging() (names []string) {
	if c.lead == nil {
		return nil
	}
	for _, m := range c.lead.stored {
		if !m.is(c.self()) && !c.isSuccessor(m) {
			names = append(names, m.Name)
		}
	}
	return names
}
