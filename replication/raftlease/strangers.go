package raftlease

import (
	"errors"
	"fmt"
	"slices"
)

// Two groups can have the same secret and the same name, as when one template deploys both. An address can then pass
// from one to the other, because a machine is reused or a DNS record is stale. The first group goes on calling it, and
// would take the voter there for its member with a new disk. Only the lists tell the two apart, so there are two rules:
//
//   - A voter refuses the calls of another group, unless its own list leads to that group: see admits. The caller then
//     counts the address as silent, also if it runs release 0.8. So it gives that voter no seat, does not wait for it
//     to heal, and leaves it out of a recovery.
//   - A process ignores the voters of another group that answer it: see screen. It neither joins that group nor uses
//     its lease, however many voters that group has.
//
// A group is the same for as long as it has the same origin, which healing and a recovery keep.

// lineage is the origin of the group that a voter belongs to, or has belonged to. A new voter has none.
type lineage struct {
	origin string
	copied bool // the voter knows the origin only from copied files, so it may be part of a staging system
}

// lineage takes a copy at the address of its original for that member, as after the restore of a backup. The copy
// itself does not, because its address alone may have passed to a staging system.
func (c *card) lineage() lineage {
	if c.Group.isZero() {
		return lineage{c.Past.Group.Origin, c.Copied && !c.isAtHome()}
	}
	return lineage{origin: c.Group.Origin}
}

// covers reports whether a voter with this lineage is of one group with another. A copy can say that only of copies.
func (l lineage) covers(other lineage) bool {
	return l.origin == other.origin && (!l.copied || other.copied)
}

// observer is the voter of this process. The zero value stands for a process without one.
type observer struct {
	id voterID
	lineage
}

func (s *saved) observer() observer {
	if s.Group.isZero() {
		return observer{s.ID, lineage{s.Former.Group.Origin, s.Former.Copied}}
	}
	return observer{s.ID, lineage{origin: s.Group.Origin}}
}

// origin returns that of the group in which a voter has last answered, or nothing.
func (s sighting) origin() string {
	if s.card == nil {
		return ""
	}
	return s.card.Group.Origin
}

var errStranger = errors.New("has another group of voters, by its state or its list")

func strangerError(address string) error {
	return fmt.Errorf("the voter at %s %w: correct the address, or if that voter is meant for this group, "+
		"empty its directory and give it the list of this group", address, errStranger)
}

func (s sighting) isStranger() bool { return errors.Is(s.err, errStranger) }

// admits reports whether this voter answers the one with a card, which is nil for a process without a voter.
func (v *voter) admits(caller *card) bool {
	if caller == nil || caller.lineage().origin == "" {
		return true // it may be new in this group
	}
	own, theirs := v.storage.get().observer(), caller.lineage()
	switch {
	case own.covers(theirs):
		return true
	case own.origin == "": // not screened, so that an operator can add it whatever else its list has
		return v.book.sightings().leadsTo(theirs, own.id)
	}
	// Voters of two groups that list each other must both answer, or one that has founded a group by mistake would
	// never notice.
	return slices.Contains(v.o.Voters, caller.Address) || v.book.look().leadsTo(theirs, own.id)
}

// leadsTo reports whether a voter other than own has answered for a lineage at an address of the list.
func (v view) leadsTo(l lineage, own voterID) bool {
	return slices.ContainsFunc(v, func(s sighting) bool {
		return s.listed && s.card != nil && s.card.ID != own && s.card.lineage().covers(l)
	})
}

// screen turns the voters of other groups into addresses that have never answered. It keeps the observer's own group,
// and those with the highest claim. Several have that if a new group has begun on empty disks at the same addresses.
func (v view) screen(o observer) view {
	isForeign := func(s sighting) bool { return s.origin() != "" && !o.covers(s.card.lineage()) }
	if !slices.ContainsFunc(v, isForeign) {
		return v
	}
	claims, highest := map[string]int{}, 1
	for _, s := range v {
		if _, isKnown := claims[s.origin()]; !isKnown && s.origin() != "" {
			claims[s.origin()] = v.claimOf(s.origin(), o)
			highest = max(highest, claims[s.origin()])
		}
	}
	for i, s := range v {
		if isForeign(s) && claims[s.origin()] < highest {
			v[i].card = nil
			if s.answers() {
				v[i].err = strangerError(s.address)
			}
		}
	}
	return v
}

// claimOf returns how many addresses of the list belong to the group with an origin, or 0 if the observer must not take
// that group for its own.
func (v view) claimOf(origin string, o observer) (shared int) {
	all := slices.DeleteFunc(slices.Clone(v), func(s sighting) bool { return s.origin() != origin }).newest().Members
	list := slices.DeleteFunc(slices.Clone(v), func(s sighting) bool { return !s.listed })
	for _, s := range list {
		if s.origin() == origin || slices.ContainsFunc(all, func(m member) bool { return m.Address == s.address }) {
			shared++
		}
	}
	hasSeat := slices.ContainsFunc(all, func(m member) bool {
		s := v.at(m.Address)
		return m.ID == o.id || s.answers() && s.card.ID == o.id
	})
	switch {
	case 2*shared <= len(list) && !list.isComplete(): // the first answer may be from the one address that is wrong
		return 0
	case o.id == "" || o.covers(lineage{origin: origin}):
		return shared
	case !v.leadsTo(lineage{origin: origin}, o.id):
		return 0
	case hasSeat || origin == o.origin:
		return shared
	case o.origin != "" || len(all) == 0:
		return 0
	case 2*shared > min(len(all), len(list)-1): // it is to be added: it lists most members, or mostly members
		return shared
	}
	return 0
}

// hasOnlyCopies reports whether the voters know their group only from copies, and list none of its absent members.
func (v view) hasOnlyCopies() bool {
	hasState := func(s sighting) bool { return s.origin() != "" || s.card.lineage().origin != "" && !s.card.Copied }
	isAwaited := func(m member) bool { return v.at(m.Address).listed && !v.at(m.Address).answers() }
	return !slices.ContainsFunc(v.running(), hasState) && !slices.ContainsFunc(v.newest().Members, isAwaited)
}

// Origin returns the ID of the group of voters that this process uses, or nothing while it knows of none. Nodes compare
// it, and refuse those of another group. It stays the same when the voters begin again.
func (l *Lease) Origin() string {
	origin := l.book.look().group().Origin
	l.mu.Lock()
	defer l.mu.Unlock()
	if origin != "" {
		l.origin = origin
	}
	return l.origin
}
