package core

import (
	"maps"
	"slices"
)

// The master of a pair has no other slave that could show that it was not replaced. If the machine of its slave is
// lost, admitReset would therefore refuse the new one until the operator uses force. But an operator who has replaced
// the only address in Config.Replicas has already declared the old node lost.
//
// So a node remembers its partners: the nodes that it has listed as the only other one. That tells a replaced address
// from a first one, and from a list that was shortened. Only admitReset uses this. A take-over still counts a former
// partner, which may have confirmed records.

// notePartners adds the only configured replica to the partners, and drops those that are no longer known. It must
// precede the first answer of that replica, which replaces State.Names.
func (c *Core) notePartners() {
	s := &c.state
	if len(c.config.Replicas) != 1 {
		return
	}
	former := s.Partners
	if len(former) == 0 && len(s.Names) == 1 { // the state was saved without partners
		former = slices.Collect(maps.Keys(s.Names))
	}
	s.Partners = nil
	for _, k := range c.contacts {
		// A slave can report another address than the one by which it was listed.
		leadsToIt := func(address string) bool {
			return k.address == address || k.name != "" && k.name == s.Names[address]
		}
		if k.configured || slices.ContainsFunc(former, leadsToIt) {
			s.Partners = append(s.Partners, k.address)
		}
	}
}

// dropFormerPartners is for a leader with several slaves. A former partner among them is the third node of the group.
func (c *Core) dropFormerPartners() {
	if s := &c.state; len(c.seen.Slaves) > 1 && len(s.Partners) > 1 {
		s.Partners = s.Partners[:1] // the latest one, because the configured contact is listed first
		c.save()
	}
}

// replacesPartner reports whether a node is the only configured replica, has never been a slave of this group, and all
// other known nodes have had its place before.
func (c *Core) replacesPartner(m Member) bool {
	s := &c.state
	hasFollowed := s.Slaves[m.Name] != "" || slices.Contains(slices.Collect(maps.Values(s.Slaves)), m.Address)
	if len(c.config.Replicas) != 1 || hasFollowed {
		return false
	}
	return !slices.ContainsFunc(c.contacts, func(k contact) bool {
		if k.configured {
			return !k.isOf(m)
		}
		return !c.isRemoved(&k) && !slices.Contains(s.Partners, k.address)
	})
}
