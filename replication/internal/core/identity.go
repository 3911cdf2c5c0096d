package core

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"
	"strings"
)

// The identity of a node belongs to its store. Names and addresses only label it: the default of a name is an address
// or a host, so both can change with each start, and can pass from one node to another.
//
// The ID alone does not identify a store, because a copy has it, too. So each node decides at its start whether its
// files are the ones that it had. If they are, it reports its former names as aliases, and the others apply what they
// know of those names to it. A copy gets no alias, and under another name it gets a new ID.

// Alias is a former name of a store.
type Alias struct {
	// Name is empty if the state of the store has no name. It is then none of the names in Not.
	Name string   `json:"name,omitempty"`
	Not  []string `json:"not,omitempty"`
	// Sure is set if the store has stayed in one mounted file system. Otherwise it may be the clone of a volume whose
	// original has gone on under that name, so it answers for the name, but proves nothing.
	Sure bool `json:"sure,omitempty"`
}

// MaxAliases are remembered. A node needs more than one if it moves again before the others have seen it.
const MaxAliases = 8

func (a Alias) fits(name string) bool {
	return a.Name == name || a.Name == "" && !slices.Contains(a.Not, name)
}

// identify records the name and the address of this start in the state. It must precede [State.open].
func (c *Core) identify() {
	s, m := &c.state, c.config.Machine
	former, mayBeCopy := Member{Name: s.Name, Address: s.Address}, c.mayBeCopy()
	if former.Name == "" && s.Leader == (Member{}) { // it has not followed since its last take-over
		former.Name = s.Stood.Owner
	}
	s.Name, s.Address = c.config.Name, c.config.Address
	isRenamed := former.Name != "" && former.Name != s.Name
	switch {
	case s.Files == "" || m.Files == "":
		s.Aliases = nil
	case s.Files != m.Files || strings.HasPrefix(s.Doubt, CopiedFiles):
		s.Aliases = nil
		if isRenamed {
			s.ID = c.newID()
		}
	case isRenamed:
		s.addAlias(Alias{Name: former.Name, Sure: s.Opened == m.Mount && m.Mount != ""})
	case former.Name == "" && len(s.Epochs) > 0 && s.Doubt == "":
		s.addAlias(Alias{Not: append(slices.Sorted(maps.Keys(s.Slaves)), s.Leader.Name)})
	}
	s.displace(former)
	if mayBeCopy {
		c.dropAddresses()
	}
	c.vacated = s.FormerNames()
}

// FormerNames returns the aliases whose names are known.
func (s *State) FormerNames() (names []string) {
	for _, a := range s.Aliases {
		if a.Name != "" {
			names = append(names, a.Name)
		}
	}
	return names
}

func (s *State) addAlias(latest Alias) {
	all := []Alias{latest}
	for _, a := range s.Aliases {
		if a.Name != s.Name && len(all) < MaxAliases {
			a.Sure = a.Sure && latest.Sure
			all = append(all, a)
		}
	}
	s.Aliases = all
}

// displace keeps a node in the state whose name or address this one has taken. That node may still have confirmed
// records. Until it reports its new place, it is remembered in the former place of this one. That holds for
// a copy, too, which would otherwise take its original for itself, and not wait for it.
func (s *State) displace(former Member) {
	name := func(known string) string {
		if known == s.Name {
			return cmp.Or(former.Name, known)
		}
		return known
	}
	address := func(known string) string {
		if known == s.Address && known != "" {
			return cmp.Or(former.Address, known)
		}
		return known
	}
	s.relabel(name, address)
	s.Master, s.Former = address(s.Master), address(s.Former)
}

// relabel replaces the names and the addresses of the other nodes.
func (s *State) relabel(name, address func(string) string) {
	s.Leader.Name, s.Leader.Address = name(s.Leader.Name), address(s.Leader.Address)
	s.FormerName = name(s.FormerName)
	s.Slaves, s.Names = mapped(s.Slaves, name, address), mapped(s.Names, address, name)
}

func mapped(old map[string]string, key, value func(string) string) map[string]string {
	if len(old) == 0 {
		return old
	}
	next := make(map[string]string, len(old))
	for _, k := range slices.Sorted(maps.Keys(old)) {
		next[key(k)] = value(old[k])
	}
	return next
}

// dropAliases is called when the in-sync set has this node under its name. A member with a former name is another store
// from then on.
func (c *Core) dropAliases() {
	if len(c.state.Aliases) > 0 && c.resume == 0 && slices.ContainsFunc(c.election.cluster.InSync, c.self().is) {
		c.state.Aliases = nil
		c.save()
	}
}

// identity is what a report tells about the store of its node.
type identity struct {
	Member
	aliases []Alias
	run     string
	heard   Time
	// isExtra is set if the store has a former name, was new to this node, and has replaced no known name so far.
	isExtra bool
}

func (r *Report) identity() identity {
	return identity{Member: r.Member, aliases: r.Aliases, run: r.Run}
}

func (c *Core) identity() identity { return identity{Member: c.self(), aliases: c.state.Aliases} }

// standsFor reports whether a store is a member of an in-sync set, and whether its evidence counts for that member.
func (i identity) standsFor(m Member, set []Member) (isMember, isSure bool) {
	if i.ID != m.ID || i.Name == m.Name {
		return i.is(m), i.is(m)
	}
	for _, a := range i.aliases {
		// The only member of a set has led, so even a state without a name has it in its term.
		if a.fits(m.Name) && (a.Name != "" || len(set) > 1) {
			return true, a.Sure
		}
	}
	return false, false
}

// indexIn returns the index of the member of an in-sync set that a store stands for, or -1.
func (i identity) indexIn(set []Member) int {
	return slices.IndexFunc(set, func(m Member) bool {
		isMember, _ := i.standsFor(m, set)
		return isMember
	})
}

// identities returns that of this node, and those that it has met.
func (c *Core) identities() []identity { return append([]identity{c.identity()}, c.met...) }

// located returns the members of a set with the names and addresses that they have reported in this run. It keeps the
// former place of a store that may be a clone, because the original may answer there.
func (c *Core) located(set []Member) []Member {
	all := c.screened(set)
	for _, other := range c.identities() {
		i := other.indexIn(set)
		if i < 0 || other.Address == "" {
			continue
		}
		if _, isSure := other.standsFor(set[i], set); isSure {
			all[i] = other.Member
		} else {
			all = append(all, other.Member)
		}
	}
	return all
}

// isRenamed reports whether the store of a member has been heard of under another name after a time.
func (c *Core) isRenamed(m Member, after Time) bool {
	return slices.ContainsFunc(c.met, func(i identity) bool {
		fits := slices.ContainsFunc(i.aliases, func(a Alias) bool { return a.fits(m.Name) })
		return fits && i.ID == m.ID && i.Name != m.Name && i.heard > after
	})
}

// mayBeClone reports whether the store of a report has a former name that its original may still have.
func (r *Report) mayBeClone() bool {
	return slices.ContainsFunc(r.Aliases, func(a Alias) bool { return a.Name != "" && !a.Sure })
}

// confirmAliases is for a node of a static group that has the whole log. The other nodes no longer count on a store
// with its former name.
func (s *State) confirmAliases() {
	s.Aliases = slices.Clone(s.Aliases)
	for i := range s.Aliases {
		s.Aliases[i].Sure = true
	}
}

// meet notes the identity in a report. If the node has a new name, it takes the place of its former one.
func (c *Core) meet(r *Report) {
	other := r.identity()
	if other.Name == "" || other.Name == c.config.Name || c.resume != 0 {
		return
	}
	if i := slices.IndexFunc(c.met, func(i identity) bool { return i.Name == other.Name }); i >= 0 {
		other.isExtra = c.met[i].isExtra && c.met[i].ID == other.ID && len(other.aliases) > 0
		c.met = slices.Delete(c.met, i, i+1)
	} else if len(c.met) > 2*c.config.MaxSlaves {
		c.met = slices.Delete(c.met, 0, 1)
	}
	other.heard = c.now
	c.met = append(c.met, other)
	if len(other.aliases) == 0 {
		return
	}
	for _, a := range other.aliases {
		if a.Name != "" && !slices.Contains(c.vacated, a.Name) && len(c.vacated) < 2*c.config.MaxSlaves {
			c.vacated = append(c.vacated, a.Name)
		}
	}
	// A name that is known already needs no place. Its former bearer then stays remembered under the alias.
	if !slices.Contains(c.knownNames(), other.Name) {
		c.place(&c.met[len(c.met)-1])
	}
	// The name that is left over for a store may show only in a report that arrives after its own.
	for i := range c.met {
		if c.met[i].isExtra {
			c.place(&c.met[i])
		}
	}
}

// place lets a renamed store replace a known name, if one is free.
func (c *Core) place(store *identity) {
	former := c.formerName(*store, c.knownNames())
	store.isExtra = former == "" && store.aliases[0].Name != ""
	if former != "" {
		c.rename(former, store.Member)
	}
}

// knownNames returns the names of the other nodes, in ascending order.
func (c *Core) knownNames() []string {
	s := &c.state
	names := slices.AppendSeq(slices.Collect(maps.Keys(s.Slaves)), maps.Values(s.Names))
	names = append(names, s.Leader.Name)
	for i := range c.contacts {
		names = append(names, c.contacts[i].name)
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool {
		return name == "" || name == c.config.Name
	})
}

// formerName returns which of the known names a renamed store replaces, or nothing. If its own alias has passed to
// another store, that one has left a name over. A take-over only counts the nodes, so any such name will do.
func (c *Core) formerName(other identity, known []string) string {
	all := c.identities()
	free := slices.DeleteFunc(slices.Clone(known), func(name string) bool {
		return name == other.Name ||
			slices.ContainsFunc(all, func(i identity) bool { return i.Name == name && i.ID != other.ID })
	})
	for _, a := range other.aliases {
		fitting := slices.DeleteFunc(slices.Clone(free), func(name string) bool { return !a.fits(name) })
		if len(fitting) == 1 {
			return fitting[0]
		}
	}
	for _, name := range c.vacated {
		if slices.Contains(free, name) && other.aliases[0].Name != "" {
			return name
		}
	}
	return ""
}

// rename applies what this node knows of a former name to the node that had it.
func (c *Core) rename(former string, m Member) {
	c.notice(slog.LevelInfo, "another node has a new name", slog.String("from", former), slog.String("to", m.Name))
	s := &c.state
	name := func(known string) string {
		if known == former {
			return m.Name
		}
		return known
	}
	s.relabel(name, func(address string) string { return address })
	if _, isSlave := s.Slaves[m.Name]; isSlave {
		s.Slaves[m.Name] = cmp.Or(m.Address, s.Slaves[m.Name]) // relabel has made the map
	}
	for i := range c.contacts {
		c.contacts[i].name = name(c.contacts[i].name)
	}
	if c.attempt != nil && m.Address != "" && c.contactAt(m.Address) == nil {
		c.contacts = append(c.contacts, contact{address: m.Address, name: m.Name})
	}
	c.link.promise.to = name(c.link.promise.to)
	c.save()
	if c.lead != nil {
		c.lead.shared = false
		c.listContacts(nil)
	}
}

// ownsTerm reports whether the node of a report was granted a term. The owner of a term is a name at that time, so a
// store with an alias goes by its saved state. Any other may have lost that state, and goes by its name.
func (r *Report) ownsTerm(t Term) bool {
	if len(r.Aliases) > 0 {
		return r.Stood == t
	}
	return t.Owner == r.Member.Name
}

// isNamedBy reports whether another node takes this one for the owner of its term.
func (c *Core) isNamedBy(r *Report) bool {
	return len(c.state.Aliases) == 0 && cmp.Or(r.Leader, r.Term.Owner) == c.config.Name
}
