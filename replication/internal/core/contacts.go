package core

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
)

// contact is an address of another node, and the result of the last request to it.
type contact struct {
	address    string // empty: the node cannot be asked
	name       string // empty: unknown
	configured bool   // it is in Config.Replicas
	required   bool   // it counts even if it was removed: it runs, may lead, or is in the in-sync set

	asking   bool
	asked    Time // when the last request began or ended; 0: there was none
	tried    bool // a request has ended in this round
	report   *Report
	answered Time // when report or err has arrived
	err      error

	copied   bool // this node has what it needs from there
	failures int  // of copies
	promised bool // it has followed this node, which has resigned
	stray    Time // see noteStray; 0: it is not astray
}

func (k *contact) is(m Member) bool { return k.name == m.Name }

// isOf is like is, but lets the address decide while the name of the contact is unknown.
func (k *contact) isOf(m Member) bool { return k.is(m) || k.name == "" && k.address == m.Address }

// isSlave reports whether the node of a contact is connected to this leader.
func (c *Core) isSlave(k *contact) bool {
	return slices.ContainsFunc(c.seen.Slaves, func(s Slave) bool { return k.is(s.Member) })
}

// listContacts begins a new round with all nodes that this one knows, and some more.
func (c *Core) listContacts(more []Member) {
	s, old := &c.state, c.contacts
	c.contacts = nil
	add := func(address, name string, configured bool) *contact {
		i := slices.IndexFunc(c.contacts, func(k contact) bool { return k.address == address })
		if i < 0 || address == "" {
			asking := slices.ContainsFunc(old, func(k contact) bool { return k.address == address && k.asking })
			c.contacts = append(c.contacts, contact{address: address, configured: configured, asking: asking})
			i = len(c.contacts) - 1
		}
		k := &c.contacts[i]
		// A node may have moved from one configured address to another. Only its answers at both show that they are one
		// node. Otherwise the node that has its former address would not count.
		isTwin := k.configured && !configured && slices.ContainsFunc(c.contacts, func(o contact) bool {
			return o.configured && o.name == name
		})
		if k.name == "" && !isTwin {
			k.name = name
		}
		return k
	}
	for _, address := range c.config.Replicas {
		add(address, s.Names[address], true)
	}
	if s.Former != "" {
		add(s.Former, s.FormerName, false)
	}
	for _, m := range more {
		if m.Name != c.config.Name {
			add(m.Address, m.Name, false).required = true
		}
	}
	if len(s.Slaves) > 0 {
		for _, name := range slices.Sorted(maps.Keys(s.Slaves)) {
			add(s.Slaves[name], name, false)
		}
	}
}

// surveyAnew is listContacts for a promotion, which asks each node again. The operator may just have repaired the
// network, so the result of a request that is still running does not count.
func (c *Core) surveyAnew(more []Member) {
	c.survey++
	c.contacts = nil
	c.listContacts(more)
}

// addContact lets the running take-over count a node that it has not known.
func (c *Core) addContact(m Member) {
	known := slices.ContainsFunc(c.contacts, func(k contact) bool {
		return k.address == m.Address || k.name == m.Name && k.err == nil
	})
	if !known && m.Address != "" && len(c.contacts) < 2*c.config.MaxSlaves {
		c.contacts = append(c.contacts, contact{address: m.Address, name: m.Name})
	}
}

// hasAnswered reports whether the node of a contact has answered in this round, at any of its addresses.
func (c *Core) hasAnswered(k *contact) bool {
	return slices.ContainsFunc(c.contacts, func(o contact) bool { return o.report != nil && k.isSameNode(&o) })
}

func (c *Core) contactAt(address string) *contact {
	for i := range c.contacts {
		if c.contacts[i].address == address {
			return &c.contacts[i]
		}
	}
	return nil
}

// ask exchanges reports with a node, unless a request is running or has ended within an interval.
func (c *Core) ask(k *contact, interval Time) {
	if k.address == "" || c.isRemoved(k) {
		k.tried = true
		return
	}
	if k.asking || k.asked != 0 && c.now-k.asked < interval {
		return
	}
	k.asking, k.asked = true, c.now
	c.do(Ask{Address: k.address, Survey: c.survey})
}

func (a Answered) apply(c *Core) {
	if log := c.history(); a.Err == nil && !log.isForeignTo(&a.Report.Log) {
		c.meet(&a.Report) // before the contact gets its name
	}
	if k := c.contactAt(a.Address); k != nil && a.Survey == c.survey {
		k.asking = false
		c.record(k, &a)
		c.checkRefusal(k)
		// A slave that has moved sends only one hello, maybe while its former address was still being asked.
		i := slices.IndexFunc(c.met, func(i identity) bool { return k.is(i.Member) })
		if i >= 0 && a.Err != nil && c.attempt != nil {
			c.addContact(c.met[i].Member)
		}
	}
	if a.Err == nil {
		c.hear(&a.Report)
	}
}

// errForeign is a refusal, so that a promotion needs force: either log may be that of the group.
var errForeign = fmt.Errorf("%w by this node: its log has no epoch in common with this one", ErrRefused)

// record stores the answer of a contact.
func (c *Core) record(k *contact, a *Answered) {
	r, log := &a.Report, c.history()
	err := a.Err
	switch {
	case err != nil:
	case log.isForeignTo(&r.Log) && !log.isEmpty() && !r.Log.isEmpty():
		err = errForeign
	case c.attempt != nil && c.attempt.fenced && c.state.Term.After(r.Term) && !k.tried && k.asked == 0:
		return // the request is from before the fence, and is repeated
	}
	if a.Err == nil {
		c.learnName(k, r.Member.Name)
	}
	if err != nil && c.attempt != nil && k.err == nil {
		c.notice(slog.LevelInfo, "another node has not been compared with this log",
			slog.String("address", k.address), slog.Any("error", err))
	}
	k.asked, k.tried, k.err, k.report = c.now, true, err, r
	k.answered = c.now
	if err != nil {
		k.report = nil
	}
}

// learnName records which node has answered at the address of a contact.
func (c *Core) learnName(k *contact, name string) {
	// The node that was expected here must still count. If this one was expected elsewhere, they have changed places.
	// Even if none was expected here, an unknown node may now have the other one of two configured addresses.
	expected, isStale := k.name, k.configured && c.state.Names[k.address] != name
	for i := range c.contacts {
		other := &c.contacts[i]
		hasMoved := expected != name && (expected != "" || k.configured && other.configured)
		if hasMoved && other.name == name && other.report == nil {
			other.name, isStale = expected, isStale || other.configured
		}
	}
	if k.name = name; !isStale {
		return
	}
	names := map[string]string{}
	for _, other := range c.contacts {
		if other.configured && other.name != "" && (other.address == k.address || c.state.Names[other.address] != "") {
			names[other.address] = other.name
		}
	}
	c.state.Names = names
	c.save()
}
