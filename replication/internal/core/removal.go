package core

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
)

// A take-over counts each silent node as one that may have confirmed records. A leader forgets a slave after
// [ForgetAfter], but never a configured replica. A removal ends the count at once, for both. Two rules keep that safe:
//
//   - The leader removes a node only when as many other slaves as a record needs have the whole log. So the node has no
//     confirmed record that a take-over would miss.
//   - In static mode, a removed node that returns follows only when all others have learnt of its return. Otherwise it
//     would confirm records while a slave that does not count it can be promoted. For the same reason its own
//     promotion needs an answer from each node.
//
// The list travels in each report and each welcome, and each node saves the latest one.
//
// A running node would return with its next connection. So the list also names the run in which it was last heard, and
// only a later run returns. The leader ends the connection of such a node before it applies the first rule.

// Removals lists the nodes that an operator has removed from the group. A list is replaced, and never changed.
type Removals struct {
	// Term is the number of the term whose leader has the list, and Changes counts the changes. They order two lists.
	Term    int64     `json:"term,omitempty"`
	Changes int64     `json:"changes,omitempty"`
	Nodes   []Removed `json:"nodes,omitempty"`
}

// Removed is a node that was removed.
type Removed struct {
	Name      string   `json:"name,omitempty"` // empty: it has never answered
	Addresses []string `json:"addresses,omitempty"`
	// Run is the Config.Run in which it stays out; empty: it returns with its next connection.
	Run string `json:"run,omitempty"`
	// Returns is set once it has connected again. It counts from then on, but does not follow yet.
	Returns bool `json:"returns,omitempty"`
}

// is reports whether a node has the name or one of the addresses.
func (r Removed) is(m Member) bool {
	return r.Name == m.Name && m.Name != "" || slices.Contains(r.Addresses, m.Address)
}

// label returns the name, or else the address.
func (r Removed) label() string {
	if r.Name == "" && len(r.Addresses) > 0 {
		return r.Addresses[0]
	}
	return r.Name
}

func (r *Removals) after(other *Removals) bool {
	return cmp.Or(cmp.Compare(r.Term, other.Term), cmp.Compare(r.Changes, other.Changes)) > 0
}

// has reports whether a node does not count. An address decides only if a name is unknown.
func (r *Removals) has(name, address string) bool {
	return slices.ContainsFunc(r.Nodes, func(one Removed) bool {
		if one.Name != "" && name != "" {
			return one.Name == name && !one.Returns
		}
		return slices.Contains(one.Addresses, address) && !one.Returns
	})
}

// Bars reports whether the node with a Config.Run was removed during that run.
func (r *Removals) Bars(run string) bool {
	return run != "" && slices.ContainsFunc(r.Nodes, func(one Removed) bool { return one.Run == run })
}

// LabelAt returns the label of the removed node that had an address, or nothing.
func (r *Removals) LabelAt(address string) string {
	for _, one := range r.Nodes {
		if slices.Contains(one.Addresses, address) {
			return one.label()
		}
	}
	return ""
}

// Labels returns the names of the nodes, and the addresses of those without a name.
func (r *Removals) Labels() (all []string) {
	for _, one := range r.Nodes {
		all = append(all, one.label())
	}
	slices.Sort(all)
	return all
}

// isRemoved reports whether a contact is neither asked nor counted.
func (c *Core) isRemoved(k *contact) bool {
	return !k.required && k.report == nil && c.state.Removals.has(k.name, k.address)
}

// isAlone reports whether the group has no other node, as far as this one knows.
func (c *Core) isAlone() bool {
	return !slices.ContainsFunc(c.contacts, func(k contact) bool { return !c.isRemoved(&k) })
}

// learnRemovals saves the list of another node if it is a later one. An empty list can only replace one that is not.
func (c *Core) learnRemovals(theirs Removals) {
	wasOut := c.isOut()
	if s := &c.state; theirs.after(&s.Removals) && theirs.Changes+s.Removals.Changes > 0 {
		s.Removals = theirs
		c.save()
	}
	// A node can also be in again, if the next leader has never learnt of the removal.
	if c.isOut() != wasOut {
		c.stepDown(ErrRemoved)
		c.follow(c.link.address)
	}
}

// ErrRemoved is the reason why a node neither follows nor takes over.
var ErrRemoved = fmt.Errorf("%w: the node is removed from its group, and stays out until it is restarted", ErrRefused)

// isOut reports whether this node was removed while it ran.
func (c *Core) isOut() bool { return c.state.Removals.Bars(c.config.Run) }

// runOf returns the run in which another node was last heard, or nothing. Release 0.8 tells none.
func (c *Core) runOf(name string) string {
	if i := slices.IndexFunc(c.met, func(i identity) bool { return i.Name == name }); i >= 0 {
		return c.met[i].run
	}
	return ""
}

// departing returns the run of the node that must not connect while its removal is under way, or nothing.
func (c *Core) departing() string {
	if r := c.removal; r != nil && r.dropped != longAgo {
		return r.node.Run
	}
	return ""
}

// setRemoved changes the list at the leader. Earlier answers of the other nodes tell nothing about the new one.
func (c *Core) setRemoved(nodes []Removed) {
	r := &c.state.Removals
	r.Changes, r.Nodes = r.Changes+1, nodes[max(0, len(nodes)-c.config.MaxSlaves):]
	c.save()
	c.surveyAnew(nil)
}

// mayBe reports whether m may be a removed node. Another known node that has moved to its address is not.
func (c *Core) mayBe(node Removed, m Member) bool {
	_, isKnown := c.state.Slaves[m.Name]
	return node.is(m) && (!isKnown || node.Name == "" || node.Name == m.Name)
}

func (c *Core) isConnected(node Removed) bool {
	return slices.ContainsFunc(c.seen.Slaves, func(s Slave) bool { return c.mayBe(node, s.Member) })
}

// isReturning reports whether this node was removed, so that other nodes may not count it.
func (c *Core) isReturning() bool {
	return slices.ContainsFunc(c.state.Removals.Nodes, func(node Removed) bool { return node.is(c.self()) })
}

// removal is a running [Remove].
type removal struct {
	node  Removed
	lead  *leadership
	since Time
	mark  int64 // the end of the log when the node was first found disconnected; -1: it is connected
	// ifSilent is as in the request. dropped is when the leader has last ended the connection of the node.
	ifSilent bool
	dropped  Time
	// isSaved is set once the list has the node. witnesses are the slaves that were connected then.
	isSaved   bool
	witnesses []Member
}

func (e Remove) apply(c *Core) {
	c.removal = nil
	node, isKnown := c.describe(e.Node)
	isSelf := node.Name == c.config.Name || e.Node == c.config.Name || e.Node == c.config.Address && e.Node != ""
	switch {
	case c.lead == nil || !c.lead.open:
		c.finishRemoval(fmt.Errorf("%w: only a master that has finished its start knows which nodes have the "+
			"confirmed messages", ErrNotRemovable))
	case isSelf:
		c.finishRemoval(fmt.Errorf("%w: it is the master; let another node lead first", ErrNotRemovable))
	case !isKnown:
		c.finishRemoval(fmt.Errorf("%w; the other nodes are: %s", ErrUnknownNode, c.describeOthers()))
	default:
		c.removal = &removal{node: node, lead: c.lead, since: c.now, mark: -1, ifSilent: e.IfSilent, dropped: longAgo}
	}
}

// describe returns the node with a name or an address.
func (c *Core) describe(label string) (node Removed, isKnown bool) {
	var all []Member
	for i := range c.contacts {
		all = append(all, Member{Name: c.contacts[i].name, Address: c.contacts[i].address})
	}
	for _, s := range c.seen.Slaves {
		all = append(all, s.Member)
	}
	for _, one := range c.state.Removals.Nodes {
		all = append(all, Member{Name: one.Name})
		for _, address := range one.Addresses {
			all = append(all, Member{Name: one.Name, Address: address})
		}
	}
	if address, ok := c.state.Slaves[label]; ok {
		all = append(all, Member{Name: label, Address: address}) // another node may answer at that address now
	}
	i := slices.IndexFunc(all, func(m Member) bool { return m.Name == label })
	if i < 0 {
		i = slices.IndexFunc(all, func(m Member) bool { return m.Address == label })
	}
	if i < 0 || label == "" {
		return node, false
	}
	node.Name = all[i].Name
	for _, m := range all {
		isSame := m == all[i] || m.Name == node.Name && m.Name != ""
		isTaken := m.Address == c.config.Address || slices.ContainsFunc(c.seen.Slaves, func(s Slave) bool {
			return s.Address == m.Address && s.Name != node.Name
		})
		if isSame && m.Address != "" && (!isTaken || node.Name == "") && !slices.Contains(node.Addresses, m.Address) {
			node.Addresses = append(node.Addresses, m.Address)
		}
	}
	return node, true
}

func (c *Core) describeOthers() string {
	var all []string
	for i := range c.contacts {
		if k := &c.contacts[i]; c.represents(i) {
			all = append(all, fmt.Sprintf("%q", cmp.Or(k.name, k.address)))
		}
	}
	return cmp.Or(strings.Join(all, ", "), "none")
}

func (c *Core) finishRemoval(err error) {
	c.removal = nil
	c.do(Done{Request: ToRemove, Err: err})
}

// advanceRemoval takes the next step of a removal.
func (c *Core) advanceRemoval() {
	r := c.removal
	if r.lead != c.lead {
		c.finishRemoval(errors.New("the node is no longer the master: repeat the removal at the next one"))
		return
	}
	var awaited error
	if r.isSaved {
		if awaited = c.spreadRemoval(); awaited == nil {
			c.finishRemoval(nil)
		}
	} else {
		awaited = c.saveRemoval()
	}
	limit := 2 * c.config.DeadAfter
	if errors.Is(awaited, ErrNotRemovable) {
		limit = idleInterval // the node may just have been stopped
	}
	if awaited != nil && c.now-r.since >= limit {
		c.finishRemoval(awaited)
	}
}

// saveRemoval adds the node to the list, or returns why it cannot yet.
func (c *Core) saveRemoval() error {
	r, s := c.removal, &c.state
	if !r.ifSilent {
		r.node.Run = c.runOf(r.node.Name)
	}
	if c.isConnected(r.node) {
		r.mark = -1
	} else if r.mark < 0 {
		r.mark = c.seen.End
	}
	var slaves []Member
	holders := 0
	for _, slave := range c.seen.Slaves {
		if c.mayBe(r.node, slave.Member) {
			continue
		}
		slaves = append(slaves, slave.Member)
		if slave.Held >= r.mark {
			holders++
		}
	}
	acks := s.Policy.Acks
	if c.followsSize(&s.Policy) {
		acks = min(acks, c.defaultWithout(r.node))
	}
	switch {
	case r.mark < 0 && r.node.Run == "": // it could not be kept out
		return fmt.Errorf("%w: it is connected; stop it first", ErrNotRemovable)
	case len(slaves) < acks:
		return fmt.Errorf("%w: a message needs %d slaves, and only %d others are connected: start another one, "+
			"or lower the number with Node.SetAcks", ErrNotRemovable, acks, len(slaves))
	case r.mark < 0:
		if c.now-r.dropped >= patience {
			r.dropped = c.now
			c.do(Disconnect{Name: r.node.Name})
		}
		return errors.New("it is still connected: stop it, and repeat the removal")
	case holders < acks:
		return fmt.Errorf("it may have confirmed messages that only %d of %d other slaves have: "+
			"repeat the removal when they have caught up", holders, acks)
	}
	c.notice(slog.LevelWarn, "a node is removed from the group", slog.String("removed", r.node.label()))
	if r.node.is(Member{Name: s.FormerName, Address: s.Former}) {
		s.Former = ""
	}
	for _, m := range c.lead.stored {
		if m.Name == r.node.Name {
			c.lead.progressOf(m).leave(c.now)
		}
	}
	r.isSaved, r.witnesses = true, slaves
	isOld := func(one Removed) bool { return one.label() == r.node.label() }
	if i := slices.IndexFunc(s.Removals.Nodes, isOld); i >= 0 { // an earlier leader may have heard the node
		r.node.Run = cmp.Or(r.node.Run, s.Removals.Nodes[i].Run)
	}
	c.setRemoved(append(slices.DeleteFunc(slices.Clone(s.Removals.Nodes), isOld), r.node))
	return nil
}

// spreadRemoval tells the slaves. It returns what the removal still waits for, or nil.
func (c *Core) spreadRemoval() (awaited error) {
	r := c.removal
	if slices.ContainsFunc(c.lead.possibleMembers(), func(m Member) bool { return m.Name == r.node.Name }) {
		awaited = errors.New("it is removed, but still in the in-sync set of the lease: repeat the removal")
	}
	if !c.lead.open {
		awaited = errors.New("it is removed, but the master does not accept messages again yet")
	}
	for i := range c.contacts {
		if k := &c.contacts[i]; slices.ContainsFunc(r.witnesses, k.is) && !c.hasAnswered(k) {
			c.ask(k, retryInterval)
			awaited = fmt.Errorf("it is removed, but the slave %q has not confirmed that: repeat the removal", k.name)
		}
	}
	return awaited
}

// advanceReturns takes the nodes off the list that have connected again.
func (c *Core) advanceReturns() {
	nodes := c.state.Removals.Nodes
	for i, node := range nodes {
		isBack := node.is(c.self()) || slices.ContainsFunc(c.seen.Slaves, func(s Slave) bool {
			return c.mayBe(node, s.Member) && !c.state.Removals.Bars(c.runOf(s.Name))
		})
		switch {
		case isBack && !node.Returns:
			nodes = slices.Clone(nodes)
			nodes[i].Returns = true
			c.setRemoved(nodes)
			return
		case node.Returns && (c.config.Elected || c.tellOfReturn(node) == nil):
			c.notice(slog.LevelInfo, "a removed node is back in the group", slog.String("returned", node.label()))
			c.setRemoved(slices.Delete(slices.Clone(nodes), i, i+1))
			c.tellSlaves()
			return
		}
	}
}

// tellSlaves sends the list of an elected leader to its slaves. They would otherwise learn of a return only with their
// next connection. If the voters lost the in-sync set before, a candidate would not wait for the returned node.
func (c *Core) tellSlaves() {
	for i := range c.contacts {
		if k := &c.contacts[i]; c.config.Elected && c.isSlave(k) {
			c.ask(k, retryInterval)
		}
	}
}

// tellOfReturn asks the nodes that may not count a returning one. It returns the first of them, or nil.
func (c *Core) tellOfReturn(node Removed) (untold *contact) {
	for i := range c.contacts {
		k := &c.contacts[i]
		if !c.represents(i) || c.mayBe(node, Member{Name: k.name, Address: k.address}) {
			continue
		}
		if k.report == nil || slices.ContainsFunc(k.report.Removals.Nodes, func(one Removed) bool {
			return one.label() == node.label() && !one.Returns
		}) {
			c.ask(k, retryInterval)
			untold = cmp.Or(untold, k)
		}
	}
	return untold
}

// admitReturn returns why a node that was removed must not follow yet, or nil.
func (c *Core) admitReturn(m Member) error {
	for _, node := range c.state.Removals.Nodes {
		if !c.mayBe(node, m) {
			continue
		}
		if k := c.tellOfReturn(node); k != nil && node.Returns {
			return fmt.Errorf("it was removed from the group, and follows again once all nodes know of its return: "+
				"start %q, or remove that node, too", cmp.Or(k.name, k.address))
		}
		return errors.New("it was removed from the group, and the master first announces its return")
	}
	return nil
}
