package core

import "slices"

// A lease without an in-sync set is that of a new group, or it has lost its state. A node cannot tell which, because
// its own disk may be lost, too. If an empty node led at once, the others would have to give up their messages.
//
// So a first leader takes the steps of any take-over, with all nodes that it knows: each of them must answer, and it
// copies the best of their logs. Only if all logs are empty does it begin a new one.

// mayFound reports whether the node may lead although the lease has no in-sync set. A node with a log needs the list of
// all nodes for that, because its own state may be too old to know them.
func (c *Core) mayFound() bool {
	return c.config.Init && (len(c.state.Epochs) == 0 || len(c.config.Peers) > 0)
}

// resumesFounding reports whether a member may be a first leader whose take-over has failed. Such a node has made
// itself the only member when it took the lease, but has not led. Its log proves nothing, so it takes all steps again.
func (c *Core) resumesFounding() bool {
	cluster := &c.election.cluster
	return c.mayFound() && len(cluster.InSync) == 1 && cluster.Epoch != c.state.Led.Number
}

// LacksSet reports whether the lease has no in-sync set that a leader has stored, as far as the node knows. Only then
// does it need Observed.Neighbours.
func (c *Core) LacksSet() bool { return len(c.election.cluster.InSync) == 0 || c.resumesFounding() }

// addPeers lets the take-over of a first leader count all nodes that the options and the voters name.
func (c *Core) addPeers() {
	for _, address := range slices.Concat(c.config.Peers, c.seen.Neighbours) {
		if address != c.config.Address && c.contactAt(address) == nil {
			c.contacts = append(c.contacts, contact{address: address})
		}
		if k := c.contactAt(address); k != nil && len(c.attempt.members) == 0 {
			c.overrideRemoval(k)
		}
	}
}

// overrideRemoval lets a first leader wait for a listed node that its state has as removed. That node may have returned
// since, and may have the only log that is left: a slave learns of a return only when it next connects to a master.
//
// Once the node has answered, the removal is dropped. So it also counts for the default number of slaves, and when the
// founding is resumed. A resumed founding overrides no further removal, because the last node of a group that has
// removed all others looks the same after a failed election.
func (c *Core) overrideRemoval(k *contact) {
	r := &c.state.Removals
	if c.isRemoved(k) {
		k.required, k.tried = true, false
	}
	if k.report == nil {
		return
	}
	rest := slices.DeleteFunc(slices.Clone(r.Nodes), func(node Removed) bool { return node.is(k.report.Member) })
	if len(rest) < len(r.Nodes) {
		r.Changes, r.Nodes = r.Changes+1, rest
		c.save()
	}
}

// listedNodes returns the size of the group by Config.Peers. The first leader is the only member of its in-sync set,
// and would otherwise acknowledge messages alone until the others have joined.
func (c *Core) listedNodes() int {
	nodes := 1
	for _, address := range c.config.Peers {
		if address != c.config.Address && !c.state.Removals.has("", address) {
			nodes++
		}
	}
	return nodes
}
